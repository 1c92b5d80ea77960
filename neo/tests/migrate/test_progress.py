"""What neomigrate shows while it copies."""
import io
import pty
import termios
import time
from contextlib import closing

import pytest
import ZODB
from ZODB.blob import Blob

from ...cli.progress import Blobs, Progress
from ...client.importing.imports import batches
from ...copying.transfers.history import HistoryCopy
from ...history.records import Past
from .endpoints import file_source, file_target

MB = 10 ** 6


def pasts(*sizes):
    return [Past(i, ' ', b'', b'', b'', [(i, bytes(size), None)]) for i, size in enumerate(sizes)]


def test_batches():
    assert list(batches([])) == []
    small = pasts(*[10] * 2500)
    assert [len(batch) for batch in batches(small)] == [1000, 1000, 500]
    mixed = pasts(10, 600_000, 600_000, 5_000_000, 10, 10)
    assert [[p.tid for p in batch] for batch in batches(mixed)] == [[0, 1], [2], [3], [4, 5]]


class Clock:
    now = 0.0

    def __call__(self):
        return self.now


def test_progress_in_a_log():
    stream, clock = io.StringIO(), Clock()
    progress = Progress(stream, clock)
    progress.start('copying', 20_000_000, 120_000_000, True)
    for clock.now in range(1, 25):
        progress.update(20_000_000 + 2_000_000 * clock.now, 10 * clock.now)
    progress.end(120_000_000, 500)
    first, second, last = stream.getvalue().splitlines()
    assert first == 'copying   33.3%  40.0 of 120.0 MB  2.0 MB/s  100 transactions  40 s left'
    assert '50.0%' in second
    assert last.endswith('500 transactions  in 24 s')


def test_progress_on_a_terminal():
    stream, clock = io.StringIO(), Clock()
    progress = Progress(stream, clock, terminal=True)
    progress.start('copying', 0, None, False)
    for clock.now in (0.1, 0.15, 0.4):
        progress.update(5, 5)
    progress.clear()
    progress.end(7, 7)
    shown = stream.getvalue().split('\r')
    assert [line.strip() for line in shown if line.strip()] == [
        'copying  5 transactions  50/s  in 0 s', 'copying  5 transactions  12/s  in 0 s',
        'copying  7 transactions  18/s  in 0 s']
    assert shown[-1].endswith('\n')


@pytest.mark.parametrize('in_bytes, blobs, expected', [
    (True, Blobs(0, 200 * MB), ' 50.0%  100.0 of 200.0 MB  10.0 MB/s  97 transactions  9 s left'),
    (True, Blobs(0, None), ' 97.0%  100.0 MB  10.0 MB/s  97 transactions  0 s left'),
    (True, Blobs(0, 99 * MB), ' 97.0%  100.0 MB  10.0 MB/s  97 transactions  0 s left'),
    (False, Blobs(0, 200 * MB),
     ' 50.0%  97 of 100 transactions  100.0 of 200.0 MB of blobs  10 s left'),
    (False, Blobs(0, None), ' 97.0%  97 of 100 transactions  100.0 MB of blobs  0 s left'),
])
def test_blobs_count(in_bytes, blobs, expected):
    stream, clock = io.StringIO(), Clock()
    progress = Progress(stream, clock)
    progress.start('copying', 0, 100, in_bytes, blobs)
    clock.now = 10
    progress.add_blobs(100 * MB)
    progress.update(97, 97)
    assert stream.getvalue() == 'copying  %s\n' % expected


def test_a_step_ends_complete_although_it_has_not_needed_all_blob_files():
    stream = io.StringIO()
    progress = Progress(stream, Clock())
    progress.start('copying', 0, 100, True, Blobs(0, 10 * MB))
    progress.add_blobs(MB)
    progress.end(100, 2)
    assert stream.getvalue().startswith('copying  100.0%  1.0 of 1.0 MB')


class Lines(Progress):
    """Shows every update."""

    def __init__(self):
        super().__init__(io.StringIO())
        self.lines = []

    def _is_due(self, now):
        return True

    def show(self, text):
        self.lines.append(text)


def test_a_file_is_copied_with_the_sizes_of_its_blobs(tmp_path):
    path, blobs = str(tmp_path / 'Data.fs'), str(tmp_path / 'blobs')

    def upload_and_copy():
        with closing(ZODB.DB(path, blob_dir=blobs)) as db:
            for _ in range(2):
                with db.transaction() as connection:
                    connection.root.file = Blob(bytes(2 * MB))
        source, progress = file_source(path, blobs), Lines()
        source.survey_history(time.time())
        with closing(file_target(path + '.copy', blobs + '.copy')) as copy:
            HistoryCopy(source, copy, progress, tail=1).run(quick=True)
        return {' '.join(line.split()[2:5]) for line in progress.lines if 'copying' in line}

    assert upload_and_copy() == {'0.0 of 4.0', '2.0 of 4.0', '4.0 of 4.0'}
    assert upload_and_copy() == {'6.0 of 8.0', '8.0 of 8.0'}


def test_a_line_that_is_longer_than_the_terminal():
    """It would be written again and again, one below the other."""
    master, slave = pty.openpty()
    with open(slave, 'w') as stream, open(master, 'rb', buffering=0) as screen:
        termios.tcsetwinsize(slave, (24, 40))
        progress = Progress(stream, Clock())
        progress.start('copying', 0, 10 ** 12, True)
        progress.update(10 ** 11, 12345)
        shown = screen.read(1000).decode()
    assert shown.startswith('\rcopying   10.0%  100000.0 of') and len(shown) == 40, shown
    assert shown.endswith('…')

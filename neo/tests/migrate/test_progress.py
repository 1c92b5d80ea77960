"""What neomigrate shows while it copies."""
import io
import pty
import termios

from ...cli.progress import Progress
from ...client.importing.imports import batches
from ...copying.records import Past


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

"""`neoctl top` on a small site, compared with what was stored."""
import json
import os
import pty
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import transaction
import ZODB
from BTrees.Length import Length
from persistent import Persistent
from ZODB.blob import Blob
from ZODB.POSException import ConflictError
from ZODB.utils import u64

from ...commands.top import PACKING
from ...protocol.types import Packing
from ..ctl.prepared import command_of, connection
from ..daemons import DEADLINE, Cluster, wait_for
from .test_daemons import command

PAGE, BLOB = __name__ + '.Page', 'ZODB.blob.Blob'
MANUAL = (Path(__file__).parents[3] / 'docs' / 'reference/neoctl-output.md').read_text()


class Page(Persistent):

    def __init__(self, text: str = '') -> None:
        self.text = text


@pytest.fixture
def cluster() -> Iterator[Any]:
    with Cluster(storages=3, replicas=1, admin=True) as cluster:
        cluster.wait_state('RUNNING')
        yield cluster


def top(cluster: Any, *arguments: str) -> Any:
    printed, status = cluster.ctl('top', '--json', *arguments)
    assert status == 0, printed
    return json.loads(printed[printed.index('{'):])


def by_class(found: Any) -> dict[str, Any]:
    return {row['class']: row for row in found['classes']}


def size(db: Any, page: Page) -> int:
    return len(db.storage.load(page._p_oid)[0])


def test_classes_growth_and_transactions(cluster: Any) -> None:
    with closing(ZODB.DB(cluster.client())) as db:
        with db.transaction() as connection:
            pages = connection.root()['pages'] = [Page('a' * 1000) for _ in range(20)]
        small, since = size(db, pages[0]), hex(u64(db.lastTransaction()) + 1)
        with db.transaction('upload\n\x1b[2J') as connection:
            connection.transaction_manager.get().user = 'zoë'
            connection.root()['file'] = Blob(bytes(600_000))
            connection.root()['pages'][0].text = 'b' * 5000
            connection.root()['new'] = Page('c' * 1000)
        large, upload = size(db, pages[0]), u64(db.lastTransaction())
        with db.transaction() as connection, connection.root()['file'].open('w') as file:
            file.write(bytes(300_000))
        db.undo(db.undoLog(0, 1)[0]['id'])
        transaction.commit()
        found = top(cluster, '--since', since)
        assert by_class(found)[PAGE] == {
            'class': PAGE, 'bytes': 21 * small + large, 'current': 20 * small + large,
            'history': small, 'objects': 21, 'revisions': 22, 'growth': small + large,
            'current_growth': large, 'objects_growth': 1}
        blob = found['classes'][0]
        assert (blob['class'], blob['objects'], blob['revisions']) == (BLOB, 1, 2)
        assert (blob['current'] // 1000, blob['history'] // 1000) == (600, 300)
        assert found['total']['objects'] == 23 and not found['notes']
        first, second = found['transactions']
        assert (int(first['tid'], 16), first['objects'], first['class'], first['user']) == (
            upload, 4, BLOB, 'zoë')
        assert first['bytes'] + second['bytes'] == found['total']['growth']
        assert top(cluster, 'transactions', '--limit', '1')['transactions'] == [first]
        for field in {*found, *blob, *first, *found['conflicts']}:
            assert '`%s`' % field in MANUAL.partition('### top')[2].partition('\n## ')[0]
        printed, _ = cluster.ctl('top')
        assert re.search(r'\n +900\.\d kB +9\d\.\d% +600\.\d kB +300\.\d kB +1 +2  ZODB', printed)
        assert 'zoë   upload \\x1b[2J' in printed

        db.pack(time.time() + 1)
        wait_for(lambda: len(top(cluster, 'classes')['notes']) == 0, 'the pack has ended',
                 interval=.1)
        after = top(cluster, '--since', since)
        assert after['total']['bytes'] == after['total']['current'] == found['total']['current']
        assert after['total']['objects_growth'] is None and 'was packed' in after['notes'][0]
        assert cluster.ctl('top', '--since', since)[1] == 0


def test_a_running_pack_is_noted(cluster: Any) -> None:
    with closing(ZODB.DB(cluster.client())) as db:
        db.pack(time.time() + 1)
    running = cluster.describe()
    running.packing = (Packing('S1', 500, 0, 1),)
    command = command_of('top', 'classes')
    command.cluster = connection(lambda request: running, DEADLINE)
    assert command.run().data['notes'] == [PACKING]


def test_compressed_records_count_as_they_are_stored(cluster: Any) -> None:
    with closing(ZODB.DB(cluster.client(compress=True))) as db, db.transaction() as connection:
        connection.root()['page'] = Page('a' * 100_000)
    assert 100 < by_class(top(cluster, 'classes'))[PAGE]['bytes'] < 1000


def test_an_empty_database_and_what_is_refused(cluster: Any) -> None:
    printed, status = cluster.ctl('top', '--days', '1')
    assert status == 0 and printed.startswith('0 B in 0 objects'), printed
    printed, status = cluster.ctl('top', '--since', '2200-01-01')
    assert status == 1 and 'is in the future' in printed
    assert cluster.ctl('top', '--limit', '0')[1] == 2


@pytest.mark.release
def test_conflicts_of_all_clients(cluster: Any) -> None:
    with closing(ZODB.DB(cluster.client())) as one, closing(ZODB.DB(cluster.client())) as two:
        with one.transaction() as connection:
            connection.root().update(length=Length(), page=(page := Page()))
        for first, second in (one, two), (two, one):
            first.storage.sync(), second.storage.sync()
            wait_for(lambda: one.lastTransaction() == two.lastTransaction(), 'both know all')
            with first.transaction() as late, second.transaction() as early:
                late.root()['length'].change(1), early.root()['length'].change(1)
        with (pytest.raises(ConflictError), two.transaction('/page/edit') as late,
              one.transaction() as early):
            late.root()['page'].text, early.root()['page'].text = 'late', 'early'

        def rows(name: str) -> list[Any]:
            return top(cluster, 'conflicts')['conflicts'][name]
        wait_for(lambda: [(it['class'], it['conflicts'], it['failed']) for it in rows('classes')]
                 == [(PAGE, 1, 1), ('BTrees.Length.Length', 2, 0)], 'all are told', interval=.2)
    failed, _ = rows('objects')
    assert int(failed['oid'], 16) == u64(page._p_oid) and 0 < failed['seconds'] < DEADLINE
    assert re.search(r'1 +1 +\d+\.\d+ s  %#x +%s +/page/edit\n' % (u64(page._p_oid), PAGE),
                     cluster.ctl('top', 'conflicts')[0])


@pytest.mark.release
def test_ctrl_c_and_the_loss_of_a_storage(cluster: Any) -> None:
    with closing(ZODB.DB(cluster.client())) as db, db.transaction() as connection:
        connection.root()['pages'] = [Page() for _ in range(15_000)]

    def disturbed(act: Any) -> tuple[int, str, str]:
        """Status, stdout and the terminal of a scan during which this is done."""
        ours, theirs = pty.openpty()
        with open(ours, 'rb', 0) as terminal, subprocess.Popen(
                command('neoctl', '-a', str(cluster.admin_port), 'top', '--json'),
                stdout=subprocess.PIPE, stderr=theirs, text=True) as process:
            os.close(theirs)
            shown = terminal.read(1000)
            act(process)
            try:
                while more := terminal.read(1000):
                    shown += more
            except OSError:
                pass                    # it has ended
            printed, _ = process.communicate(timeout=DEADLINE)
        return process.returncode, printed, shown.decode()

    status, printed, shown = disturbed(lambda process: process.send_signal(signal.SIGINT))
    assert (status, printed) == (130, '') and 'Traceback' not in shown
    assert shown.startswith('\rstep 1 of 2, objects: 0%')
    first, = [it for it in cluster.storages if ' as S1' in it.log()]       # it is read from
    status, printed, shown = disturbed(lambda process: first.kill())
    assert status == 0, shown
    pages = by_class(json.loads(printed))[PAGE]
    assert (pages['objects'], pages['revisions'], pages['history']) == (15_000, 15_000, 0)

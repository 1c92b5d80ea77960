"""`--follow` while it makes a full backup beside the current branch."""
import io
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from random import Random

from neo.backup.backup import Backup
from neo.backup.saving.appending import Copying
from neo.backup.source.source import BackupClient
from neo.backup.store.branches import Branch
from neo.cli.progress import Progress
from neo.protocol.limits import MiB

from ..daemons import wait_for
from ..full_disk import SmallDisk
from .media import on_both_media
from .sites import Site
from .test_losses import lose


class Gate:
    """As the `stop` of a backup, it holds up the full backup after its first transaction."""

    backup: Backup

    def __init__(self) -> None:
        self.reached, self.opened, self.ended = threading.Event(), threading.Event(), False

    def __call__(self) -> bool:
        if 'chore' in threading.current_thread().name:
            self.reached.set()
            self.opened.wait()
        return self.ended


@contextmanager
def following(site: Site) -> Iterator[Gate]:
    def connect() -> BackupClient:
        return BackupClient('test', site.cluster.client(read_only=True, cache_size=0))
    gate = Gate()
    with site.open().writing() as directory, closing(Backup(
            directory, connect, Progress(io.StringIO()), site.said.append, gate, full=True)
            ) as gate.backup, ThreadPoolExecutor() as pool:
        running = pool.submit(gate.backup.follow)
        try:
            wait_for(gate.reached.is_set, 'the full backup')
            yield gate
        finally:
            gate.ended = True
            gate.opened.set()
            running.result()


def current(site: Site) -> Branch:
    with site.open().reading() as directory:
        assert directory.current
        return directory.current


def await_backup(site: Site, tid: int) -> None:
    wait_for(lambda: current(site).last == tid, 'the backup of a commit')


@on_both_media
def test_commits_do_not_wait_for_a_full_backup_nor_fall_behind_when_it_takes_over(
        single: Site) -> None:
    site = single
    for number in range(3):
        site.commit({0: b'%d' % number}, {1: b'blob %d' % number})
    site.back_up()
    with following(site) as gate:
        for number in range(2):
            await_backup(site, site.commit({2: b'%d' % number}))
        assert current(site).copy == 1
        gate.opened.set()
        wait_for(lambda: current(site).copy == 2, 'the handover')
    assert [(file.transactions, file.complete) for file in current(site).files] == [
        (3, False), (2, True)]
    assert site.restored() == site.contents()


@on_both_media
def test_a_truncation_meanwhile(single: Site) -> None:
    site = single
    first = site.commit({0: b'first'})
    site.commit({0: b'truncated'})
    site.back_up()
    with following(site) as gate:
        site.truncate(first)
        tid = site.commit({1: b'later'})
        gate.opened.set()
        await_backup(site, tid)
    with site.open().reading() as directory:
        assert not any(branch.problem for branch in directory.branches)
    assert site.restored() == site.contents()


def test_a_branch_that_gets_the_number_of_a_discarded_full_backup_keeps_deletions(
        single: Site) -> None:
    site, gate = single, Gate()
    site.commit({0: b'root'})
    fork = site.commit({0: b'root 1', 1: b'deleted'})
    site.back_up()
    with site.open().writing() as directory:
        copying = Copying(directory, BackupClient('test', site.storage), site.said.append,
                          gate)
        with closing(copying.copy_beside()) as steps:
            next(steps)
            assert gate.reached.wait(60)
            gate.opened.set()
        site.commit({2: b'truncated'})
        site.truncate(fork)
        site.commit({1: None})
        site.commit({0: b'root'})
        site.pack()
        copying.source = BackupClient('test', site.storage)
        copying.catch_up()
    assert (current(site).copy, current(site).number) == (1, 2)
    assert site.restored() == site.contents()


def test_a_full_disk_discards_the_file_of_the_full_backup(single: Site) -> None:
    site, disk = single, SmallDisk(single.directory / 'disk', 32 * MiB)
    try:
        site.folder = Path(disk.folder, 'backup')
        site.commit({0: Random(0).randbytes(11 * MiB)})
        site.back_up()
        with following(site) as gate:
            disk.fill()
            tid = site.commit({1: b'later'})
            assert gate.backup.copying._pace_beside.cancelled.wait(60)
            gate.opened.set()
            await_backup(site, tid)
    finally:
        disk.close()


def test_commits_are_backed_up_after_the_full_backup_has_failed(single: Site) -> None:
    site = single
    site.commit({0: b'root'})
    site.commit({1: b'lost'})
    site.back_up()
    lose(site, 'oid = 1')
    with following(site) as gate:
        gate.opened.set()
        wait_for(lambda: 'is missing object 0x1' in ''.join(site.said), 'the failure')
        await_backup(site, site.commit({2: b'later'}))
    assert site.restored()[1][1] == b'lost'


def test_the_blobs_are_not_checked_in_every_round_of_chores(single: Site) -> None:
    single.commit({0: b'root'}, {1: b'blob'})
    single.back_up()
    source = BackupClient('test', single.cluster.client(read_only=True, cache_size=0))
    with single.open().writing() as directory, closing(Backup(
            directory, lambda: source, Progress(io.StringIO()), single.said.append, Gate())
            ) as backup:
        backup.run()
        list(backup._chores_of_follow())
        due = backup._repair_at
        list(backup._chores_of_follow())
        assert backup._repair_at == due > 0

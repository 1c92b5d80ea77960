"""What keeps `--expire` and the chores from removing or replacing a full backup."""
import errno
import io
import os
import signal
import socket
import sys
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, redirect_stderr
from pathlib import Path
from typing import Any

import pytest
from ZODB.utils import u64

from neo.backup.backup import Backup
from neo.backup.chores import ChoreFailed
from neo.backup.jobs.expiring import state_for_expiry
from neo.backup.medium import leases
from neo.backup.medium.interface import UNFINISHED
from neo.backup.source.source import BackupClient
from neo.backup.store.directory import Directory
from neo.backup.store.entries import REMOVED, Entry
from neo.backup.store.file_format import Extent, Hole, Name
from neo.backup.verifying.losses import set_uncompared, uncompared
from neo.cli import confirmation
from neo.cli.progress import Progress
from neo.formats.backups import RECORD
from neo.history.facts import ClusterFacts
from neo.scripts import neobackup
from neo.scripts.backup_options import parse

from ..advice.test_unasked import Log
from ..bucket_faults import FaultyStore, denied
from ..buckets import server
from ..daemons import Cluster, wait_for
from .handmade import add, begun, corrupt, summary
from .media import in_bucket
from .sites import KEEP, Site, address, fails, run, succeeds

EXPIRE = '--expire', '--keep', '90d'
COUNTED_DOWN = 'Continuing now'
WAITS = 'nothing expires until the cluster has all of its data'
MAKING = 'making a new full backup'
OBJECT = RECORD, 7, b'data', None
NO_OBJECT = REMOVED, 7


@pytest.fixture(scope='module')
def cluster() -> Iterator[Cluster]:
    with Cluster(admin=True) as cluster:
        cluster.wait_running()
        yield cluster


@pytest.fixture
def site(cluster: Cluster, folder: Directory, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    monkeypatch.setattr(confirmation, 'COUNTDOWN', 0)
    site = Site(cluster, Path(folder.path))
    site.commit({0: b'root'})
    yield site
    ClusterFacts(site.storage).mark_restore(False)
    cluster.close_clients()


def add_file(site: Site, *name: int, entries: Iterable[Entry] = (), **fields: Any) -> Name:
    """Add a file to this cluster's backup.  By default, it has no transactions."""
    state = BackupClient('test', site.storage).read_state()
    file = summary(*name, cluster_id=state.cluster_id, history=state.history)
    with site.open().writing() as folder:
        return add(folder, file._replace(**fields), entries)


def add_expired(site: Site, **fields: Any) -> Name:
    """Add full backup 1, and full backup 2, which replaced it long ago.  Return the last file,
    which has these `fields`."""
    add_file(site, 0, 1)
    add_file(site, 0, 1, 2, 2)
    return add_file(site, 1, u64(site.storage.lastTransaction()), 2, 2, **fields)


def has_first_backup(site: Site) -> bool:
    return any(site.folder.glob('0001-*'))


@pytest.fixture
def proxy(site: Site) -> Iterator[FaultyStore]:
    """The site's backup is in a bucket behind it."""
    with FaultyStore(server().endpoint) as proxy:
        site.folder = in_bucket(endpoint=proxy.endpoint)
        yield proxy


# -- the command ----------------------------------------------------------------------------------
def expire_with(site: Site, errors: Log) -> str:
    def main(words: list[str]) -> int:
        signal.signal(signal.SIGINT, signal.default_int_handler)    # background jobs ignore it
        with redirect_stderr(errors):
            return neobackup.main(words)
    _, output = run(*EXPIRE, site.folder, *address(site.cluster), main=main)
    return errors.getvalue() + output


def test_it_counts_down_only_before_a_loss(site: Site) -> None:
    add_expired(site)
    said = succeeds(*EXPIRE, site.folder, *address(site.cluster))
    assert COUNTED_DOWN in said
    assert 'keeps the points from' in said
    assert not has_first_backup(site)
    assert COUNTED_DOWN not in succeeds(*EXPIRE, site.folder, *address(site.cluster))


def test_it_does_not_need_the_cluster(site: Site) -> None:
    add_expired(site)
    succeeds(*EXPIRE, site.folder)
    assert not has_first_backup(site)


def test_the_commits_of_a_rejected_cluster_do_not_age_the_default(site: Site) -> None:
    expire = *EXPIRE, site.folder, '--trust-clock'
    add_file(site, 0, 1)
    add_file(site, 0, 1, 2, 2)          # this side has been idle since
    site.back_up()
    succeeds(site.folder, '--make-default', '--branch', 2)
    succeeds(*expire)
    assert has_first_backup(site)
    status, said = run(*expire, *address(site.cluster))
    assert has_first_backup(site)
    assert status == 1
    assert 'on a rejected branch' in said
    site.back_up('--make-default')
    succeeds(*expire, *address(site.cluster))


def test_it_refuses_a_clone_that_the_backup_has_never_seen(site: Site) -> None:
    add_file(site, 0, 1)
    add_file(site, 0, 1, 2, 2)          # the cluster lacks this transaction
    expire = *EXPIRE, site.folder, *address(site.cluster), '--trust-clock'
    assert 'may be a clone' in fails(*expire)
    ClusterFacts(site.storage).mark_restore(True)
    assert WAITS in succeeds(*expire)
    ClusterFacts(site.storage).mark_restore(False)
    add_file(site, 0, 2, 3, 3, diverged=True)
    assert 'until you decide' in succeeds(*expire)
    assert has_first_backup(site)


def test_it_accepts_the_cluster_of_an_unfinished_first_backup(site: Site) -> None:
    add_file(site, 0, 1, complete=False)
    assert 'no backup was completed' in succeeds(*EXPIRE, site.folder, *address(site.cluster), '-n')


@pytest.mark.parametrize('is_elsewhere', [False, True])
def test_only_the_commits_of_production_age_the_backup(site: Site, is_elsewhere: bool) -> None:
    last = u64(site.storage.lastTransaction())
    masters = 'db1:2000' if is_elsewhere else site.cluster.masters
    add_file(site, 0, 1)
    add_file(site, 0, last, 2, 2, hosts=(socket.gethostname(), masters))
    expire = [*EXPIRE, str(site.folder), *address(site.cluster), '-n']
    assert 'or a clone' not in succeeds(*expire)
    site.commit({0: b'root'})
    assert ('or a clone' in succeeds(*expire)) == is_elsewhere
    _, options = parse(expire)
    command = neobackup.Command(options)
    with site.open().reading() as folder:
        state = state_for_expiry(folder, command.connect, command.console)
        assert (state.last == last) == is_elsewhere


def test_it_waits_for_the_confirmation_of_a_full_backup(site: Site) -> None:
    add_expired(site, unconfirmed=True)
    assert 'or from a clone' in succeeds(*EXPIRE, site.folder)
    assert has_first_backup(site)
    succeeds(site.folder, '--make-default', '--branch', 2)
    succeeds(*EXPIRE, site.folder)
    assert not has_first_backup(site)


def test_a_preview_heeds_a_jump_of_the_clock(site: Site) -> None:
    add_expired(site, time=time.time() - KEEP)
    assert 'the clock may be wrong' in succeeds(*EXPIRE, site.folder, '-n')


def test_only_a_preview_can_run_during_a_backup(site: Site) -> None:
    add_expired(site)
    with site.open().writing():
        assert 'another neobackup' in fails(*EXPIRE, site.folder)
        said = succeeds(*EXPIRE, site.folder, '-n')
    assert said.startswith('would remove full backup 1')
    assert has_first_backup(site)


def test_nothing_is_changed_in_the_backup_of_another_cluster(site: Site) -> None:
    add_file(site, 0, 1, cluster_id=b'another')
    leftover = site.folder / (UNFINISHED + 'file')
    leftover.touch()
    assert 'another cluster' in fails(*EXPIRE, site.folder, *address(site.cluster))
    assert leftover.exists()


def test_it_neither_counts_down_nor_expires_after_a_backup_of_incomplete_data(site: Site) -> None:
    add_expired(site, complete=False, incomplete_after=1)
    assert succeeds(*EXPIRE, site.folder).startswith(WAITS)
    assert has_first_backup(site)


def test_a_restore_that_begins_during_the_countdown_stops_it(site: Site) -> None:
    add_expired(site)
    errors = Log(COUNTED_DOWN, lambda: ClusterFacts(site.storage).mark_restore(True))
    assert WAITS in expire_with(site, errors)
    assert has_first_backup(site)


def test_a_signal_lets_it_finish_its_last_step(site: Site) -> None:
    add_expired(site)
    errors = Log('old files', lambda: signal.raise_signal(signal.SIGINT))
    assert 'keeps the points from' in expire_with(site, errors)


def test_it_does_not_count_down_if_it_cannot_delete(site: Site, proxy: FaultyStore) -> None:
    add_expired(site)
    proxy.inject(denied, 'DELETE', UNFINISHED)
    said = fails(*EXPIRE, site.folder)
    assert 'cannot delete' in said
    assert COUNTED_DOWN not in said


# -- the chores -----------------------------------------------------------------------------------
@contextmanager
def opened(site: Site, keep: float = KEEP, folder: Directory | None = None,
           **options: Any) -> Iterator[Backup]:
    def connect() -> BackupClient:
        return BackupClient('test', site.cluster.client(read_only=True, cache_size=0))
    progress = Progress(io.StringIO())
    progress.start('copying', 0, None, False)
    folder = folder or site.open()
    with folder.writing(), closing(Backup(
            folder, connect, progress, site.said.append, lambda: False, keep, **options)) as backup:
        yield backup


def no_copy() -> Iterator[None]:
    return iter(())


def run_chores(site: Site, **options: Any) -> str:
    """Return their messages.  A new full backup is announced, but not made."""
    with opened(site, **options) as backup:
        list(backup.chores.run(no_copy))
    return '\n'.join(site.said)


def test_the_chores_remove_an_expired_backup(site: Site) -> None:
    add_expired(site)
    assert MAKING not in run_chores(site)
    assert not has_first_backup(site)


def test_incomplete_data_neither_expires_nor_replaces_a_backup(site: Site) -> None:
    add_expired(site)
    ClusterFacts(site.storage).mark_restore(True)
    assert MAKING not in run_chores(site, full=True)
    assert has_first_backup(site)


def test_a_full_backup_in_the_background_does_not_copy_incomplete_data(site: Site) -> None:
    with opened(site) as backup:
        ClusterFacts(site.storage).mark_restore(True)
        for _ in backup.copying.copy_beside():
            assert not site.files()
        ClusterFacts(site.storage).mark_restore(False)
        list(backup.copying.copy_beside())
    assert site.files()


def test_completed_data_expires_nothing_until_it_is_backed_up(site: Site) -> None:
    add_expired(site, complete=False, incomplete_after=1)
    run_chores(site)
    assert has_first_backup(site)


def test_nothing_expires_after_the_clock_has_jumped(site: Site) -> None:
    add_expired(site, time=time.time() - KEEP)
    assert 'the clock may be wrong' in run_chores(site)
    assert has_first_backup(site)


def test_a_postponed_expiry_is_not_tried(site: Site) -> None:
    add_expired(site)
    with opened(site) as backup:
        backup.chores.postpone()
        list(backup.chores.run(no_copy))
    assert has_first_backup(site)


@pytest.mark.release
def test_no_expiry_is_tried_if_the_chores_cannot_delete(site: Site, proxy: FaultyStore) -> None:
    add_expired(site, time=time.time() - KEEP)
    proxy.inject(denied, 'DELETE', UNFINISHED)
    said = run_chores(site)
    assert 'cannot delete' in said
    assert 'the clock may be wrong' not in said


@pytest.mark.release
def test_the_chores_leave_the_expiry_to_a_process_that_waits_for_its_turn(
        site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def take_a_turn() -> None:
        with site.open().expiring():
            pass

    def is_waiting() -> bool:
        return any(site.folder.glob('%s%s.*' % (leases.FOLDER, leases.EXPIRE)))
    monkeypatch.setattr(leases, 'POLL', .02)
    site.folder = in_bucket()
    add_expired(site)
    folder = site.open()
    with ThreadPoolExecutor(1) as pool, opened(site, folder=folder) as backup:
        expiry = pool.submit(take_a_turn)
        wait_for(is_waiting, 'the expiry to ask for its turn')
        folder.medium.coordination.confirm()    # this lists the leases, like the periodic renewal
        list(backup.chores.run(no_copy))
    expiry.result()
    assert has_first_backup(site)
    run_chores(site)
    assert not has_first_backup(site)


def test_trust_in_the_clock_is_not_used_up_before_the_first_backup(site: Site) -> None:
    with opened(site, trusts_clock=True) as backup:
        list(backup.chores.run(no_copy))
    assert MAKING in site.said
    assert backup.chores.trusts_clock


def test_a_new_cluster_needs_no_full_backup(single: Site) -> None:
    assert MAKING not in run_chores(single)


def test_a_full_backup_is_made_on_request(site: Site) -> None:
    add_file(site, 0, 1)
    assert MAKING in run_chores(site, full=True)


def test_an_unfinished_full_backup_is_resumed(site: Site) -> None:
    add_file(site, 0, 1)
    add_file(site, 0, 1, 2, 2, complete=False)
    assert MAKING in run_chores(site)


@pytest.mark.parametrize('branch', [1, 2], ids=['current', 'newest'])
def test_a_branch_without_its_last_file_needs_a_full_backup(site: Site, branch: int) -> None:
    add_file(site, 0, 1)
    add_file(site, 1, 2, 2, parent=1, fork=1, complete=False)
    (site.folder / str(Extent(1, branch, 3))).touch()
    assert MAKING in run_chores(site)


def test_a_corrupt_replacement_expires_nothing_and_is_replaced(site: Site) -> None:
    site.back_up()
    site.back_up('--full')
    corrupt(site.open(), site.files()[-1].name)
    said = run_chores(site, keep=0)
    assert 'is damaged' in said
    assert MAKING in said
    assert has_first_backup(site)


def test_a_corrupt_blob_makes_the_expiry_fail(single: Site) -> None:
    single.commit({0: b'root'}, {1: b'blob'})
    single.back_up()
    single.back_up('--full')
    content, = single.folder.glob('blobs/??/*')
    content.write_bytes(b'blub')
    with pytest.raises(ChoreFailed, match='so nothing expires'):
        run_chores(single, keep=0)
    assert has_first_backup(single)


@pytest.mark.parametrize('code, error', [(errno.ENOSPC, ChoreFailed), (errno.EIO, OSError)])
def test_a_full_disk_fails_only_the_expiry_unlike_other_errors(
        site: Site, code: int, error: type[Exception]) -> None:
    def write_to_log(text: str) -> None:
        raise OSError(code, os.strerror(code))
    add_expired(site)
    with pytest.raises(error, match=os.strerror(code)):
        run_chores(site, inform=write_to_log)


# -- the comparison with a new full backup --------------------------------------------------------
def add_full_backups(site: Site, *records: Entry) -> list[Name]:
    """Add a full backup of a packed cluster for each record.  None has been compared yet."""
    last = site.commit({0: b'root'})
    names = []
    for number, record in enumerate(records, 1):
        names.append(add_file(site, 0, last, number, number, entries=[begun(1), record],
                              holes=(Hole(1, 2, True),)))
    with site.open().writing() as folder:
        for branch in folder.branches[:-1]:
            set_uncompared(folder, branch, True)
    return names


def full_backups(site: Site) -> set[int]:
    with site.open().reading() as folder:
        return {branch.copy for branch in folder.branches}


def still_to_compare(site: Site) -> set[int]:
    with site.open().reading() as folder:
        return {branch.copy for branch in uncompared(folder)}


def test_a_new_backup_with_all_objects_is_kept_and_compared_only_once(site: Site) -> None:
    add_full_backups(site, OBJECT, OBJECT)
    run_chores(site)
    assert full_backups(site) == {1, 2}
    assert not still_to_compare(site)


def test_a_new_backup_that_lacks_an_object_is_discarded(site: Site) -> None:
    add_full_backups(site, NO_OBJECT, OBJECT, NO_OBJECT)
    with pytest.raises(ChoreFailed, match='lost object 0x7.*--branch 2.*was discarded'):
        run_chores(site)
    assert full_backups(site) == {1, 2}


def test_a_new_backup_is_kept_if_its_predecessor_lacks_the_object_too(site: Site) -> None:
    add_full_backups(site, OBJECT, NO_OBJECT, NO_OBJECT)
    with pytest.raises(ChoreFailed, match='--branch 1. The new full backup is incomplete'):
        run_chores(site)
    assert full_backups(site) == {1, 2, 3}


def test_a_new_backup_is_kept_if_its_predecessor_turns_out_to_be_corrupt(site: Site) -> None:
    old, _ = add_full_backups(site, OBJECT, NO_OBJECT)
    tid = site.commit({0: b'later'})
    increment = add_file(site, old.last, tid, entries=[begun(tid)])
    corrupt(site.open(), increment)
    with pytest.raises(ChoreFailed, match='The new full backup is incomplete'):
        run_chores(site)
    assert full_backups(site) == {1, 2}
    assert site.open().contents.marked() == {str(increment)}


def test_a_corrupt_new_backup_is_marked_for_the_next_run(site: Site) -> None:
    _, new = add_full_backups(site, OBJECT, OBJECT)
    corrupt(site.open(), new)
    with pytest.raises(ChoreFailed, match='is damaged'):
        run_chores(site)
    assert site.open().contents.marked() == {str(new)}


@pytest.mark.parametrize('remaining', [0, 1])
def test_a_comparison_stays_due_while_the_newer_backups_are_missing(
        site: Site, remaining: int) -> None:
    missing = add_full_backups(site, OBJECT, OBJECT, OBJECT)[remaining:]
    folder = site.open()
    with opened(site, folder=folder) as backup:
        comparisons = backup.chores._compare()
        next(comparisons)               # that of backups 2 and 3 has begun
        for name in missing:
            folder.forget(name)
        list(comparisons)
    assert still_to_compare(site) == {1}


def test_a_discarded_backup_cannot_return_as_compared_after_a_power_failure(site: Site) -> None:
    _, new = add_full_backups(site, OBJECT, NO_OBJECT)
    add_file(site, 0, 1, 3, 3, complete=False)      # removing the newest branch would sync anyway
    flag, = site.folder.glob('uncompared-*')
    listings = []

    def list_at_fsync(frame: Any, event: str, function: Any) -> None:
        if event == 'c_call' and function is os.fsync:
            listings.append(os.listdir(site.folder))
    profiler = sys.getprofile()
    with opened(site) as backup, pytest.raises(ChoreFailed, match='was discarded'):
        sys.setprofile(list_at_fsync)
        try:
            list(backup.chores.run(no_copy))
        finally:
            sys.setprofile(profiler)
    assert any(flag.name in names and str(new) not in names for names in listings)


# -- making room on a full disk -------------------------------------------------------------------
def make_room(site: Site) -> str:
    with opened(site) as backup:
        backup.chores.make_room()
    return '\n'.join(site.said)


def test_an_unfinished_backup_is_removed_to_make_room_unless_it_is_being_read(site: Site) -> None:
    add_full_backups(site, OBJECT)
    add_file(site, 0, 1, 2, 2, complete=False)
    with site.open().reading():
        assert 'removed' not in make_room(site)
    assert full_backups(site) == {1, 2}
    assert 'removed the unfinished full backup 2' in make_room(site)
    assert full_backups(site) == {1}


def test_the_blobs_of_an_unfinished_file_are_removed_to_make_room(site: Site) -> None:
    add_full_backups(site, OBJECT)
    folder = site.open()
    leftover = folder.contents.path(folder.contents.name(bytes(32)))
    folder.medium.put(leftover, b'blob')
    make_room(site)
    assert not (site.folder / leftover).exists()


@pytest.mark.release
def test_making_room_does_not_fail_if_it_cannot_delete(site: Site, proxy: FaultyStore) -> None:
    add_full_backups(site, OBJECT)
    proxy.inject(denied, 'DELETE', UNFINISHED)
    assert 'removed' not in make_room(site)

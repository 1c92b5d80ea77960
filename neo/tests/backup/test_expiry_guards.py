"""What keeps `--expire` and the chores of `--keep` from removing or replacing a full backup."""
import errno
import io
import os
import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, redirect_stderr
from pathlib import Path
from typing import Any

import pytest

from neo.backup.backup import Backup
from neo.backup.chores import ChoreFailed
from neo.backup.medium import leases
from neo.backup.medium.interface import UNFINISHED
from neo.backup.retention.clock import DAY
from neo.backup.source.source import Source
from neo.backup.store.directory import Directory
from neo.backup.store.file_format import Extent, Name
from neo.cluster.ids import tid_at
from neo.copying.facts import ClusterFacts
from neo.copying.progress import Progress
from neo.procedures import confirmation
from neo.scripts import neobackup

from ..advice.test_unasked import Log
from ..bucket_faults import FaultyStore, denied
from ..buckets import server
from ..daemons import Cluster, wait_for
from .handmade import add, corrupt, summary
from .media import in_bucket
from .sites import KEEP, Site, address, fails, run, succeeds

EXPIRE = '--expire', '--keep', '90d'
COUNTED_DOWN = 'Continuing now'
WAITS = 'nothing expires until the cluster has all of its data'
MAKING = 'making a new full backup'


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


def add_file(site: Site, *name: int, **fields: Any) -> Name:
    """Add a file without transactions to this cluster's backup."""
    state = Source('test', site.storage).read_state()
    file = summary(*name, cluster_id=state.cluster_id, history=state.history)
    with site.open().writing() as folder:
        return add(folder, file._replace(**fields), ())


def add_expired(site: Site, **fields: Any) -> Name:
    """Add full backup 1, and full backup 2, which replaced it long ago.  Return the last file,
    which has these `fields`."""
    add_file(site, 0, 1)
    add_file(site, 0, 1, 2, 2)
    return add_file(site, 1, tid_at(time.time() - DAY), 2, 2, **fields)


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
    def connect() -> Source:
        return Source('test', site.cluster.client(read_only=True, cache_size=0))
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


def test_no_expiry_is_tried_if_the_chores_cannot_delete(site: Site, proxy: FaultyStore) -> None:
    add_expired(site, time=time.time() - KEEP)
    proxy.inject(denied, 'DELETE', UNFINISHED)
    said = run_chores(site)
    assert 'cannot delete' in said
    assert 'the clock may be wrong' not in said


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

"""Restores and migrations carry the facts of a history."""
import io
import os
from contextlib import closing
from itertools import count
from typing import Any

import pytest
from ZODB.FileStorage import FileStorage
from ZODB.utils import u64, z64

from neo.backup.source.source import BackupClient
from neo.backup.store.directory import Directory
from neo.cli.progress import Progress
from neo.client.commit.undo import tid_of
from neo.cluster.ids import time_of
from neo.cluster.monitoring import health
from neo.cluster.table.facts import Facts
from neo.copying.backup.facts import facts_at
from neo.copying.backup.restore import Restore
from neo.history.errors import Interrupted
from neo.history.facts import ClusterFacts
from neo.protocol.cluster_versions import CLUSTER_2_9, FINALIZED
from neo.protocol.limits import OID_MARGIN
from neo.protocol.packets import SetPackGc
from neo.protocol.types import Incomplete

from ..advice import advised
from ..daemons import Cluster, wait_for
from ..migrate.endpoints import backup_source, restored_cluster
from ..migrate.test_neomigrate import neomigrate
from ..transfers import carry_out
from .sites import Site, address, contents, fails, references, succeeds


def facts_of(cluster: Cluster) -> Facts:
    with closing(cluster.client()) as storage:
        return BackupClient('test', storage).facts.read()


def undoable(storage: Any) -> list[int]:
    return [tid_of(entry['id']) for entry in storage.undoLog(0, 99)]


def delete_and_pack(site: Site, backs_up: bool = True) -> tuple[int, int]:
    """Return the deletion, which is packed, and a transaction after the time of the pack."""
    site.commit({0: b'root 1 2', 1: b'news'}, {2: b'blob'})
    deleted = site.commit({0: b'root'})
    later = site.commit({0: b'later'})
    if backs_up:
        site.back_up()
    site.pack((time_of(deleted) + time_of(later)) / 2)
    return deleted, later


def as_of_2_1(site: Site, **changes: Any) -> None:
    """Rewrite all files without their facts."""
    with Directory(str(site.folder)).writing() as folder:
        for file in list(folder.intact.values()):
            with folder.new_file() as writer:
                for frame in folder.frames(file.name):
                    writer.add_frame(frame)
                folder.add(writer, file._replace(facts=None, **changes))


@pytest.mark.release
@pytest.mark.parametrize('backs_up', [True, False])
def test_a_restored_cluster_has_the_facts_of_its_source(site: Site, backs_up: bool) -> None:
    deleted, later = delete_and_pack(site, backs_up)
    site.back_up()
    site.cluster.ask(SetPackGc(False))
    assert '0 transactions added' in site.back_up()
    source, files = facts_of(site.cluster), site.files()
    site.back_up()
    assert site.files() == files
    with Cluster(admin=True) as other:
        for _ in range(2):
            succeeds('--restore', site.folder, *address(other))
        restored, storage = facts_of(other), other.client()
        # A backup that was made before the pack lacks no transaction.
        assert restored == source._replace(next_oid=restored.next_oid,
                                           pruned=0 if backs_up else source.packed)
        assert undoable(storage) == [later]
        assert contents(storage, Site.OIDS) == site.contents()
        assert 'packed up to' in other.ctl('truncate', hex(deleted - 1))[0]
        other.close_clients()
        other.kill()
        other.start()
        storage = other.client(cache_size=0)
        assert u64(storage.new_oid()) >= source.next_oid + OID_MARGIN
        assert 'done' in other.ctl('print', 'pack')[0] and undoable(storage) == [later]
        if backs_up:                    # only a pack of its own removes anything
            assert len(storage.history(z64, 9)) == 3
        storage.pack(time_of(later) + 1, references)
        assert len(storage.history(z64, 9)) == 1


def test_a_point_in_time_before_the_pack_is_not_packed(site: Site) -> None:
    deleted, later = delete_and_pack(site)
    site.commit({}, undo=site.commit({0: b'undone'}))
    site.back_up()
    expected = site.contents()
    site.truncate(0)
    restore = '--restore', site.folder, *address(site.cluster), '--branch', 1
    succeeds(*restore, '--at', hex(later))
    assert deleted in undoable(site.cluster.client()) and not facts_of(site.cluster).packed
    with Directory(str(site.folder)).reading() as folder:
        collection = folder.branches[0].files[1].first
    succeeds(*restore, '--at', hex(collection))
    assert deleted < facts_of(site.cluster).packed < later
    succeeds(*restore)                  # it continues a restore that has packed
    assert site.contents() == expected


def test_a_refused_restore_changes_no_setting(site: Site) -> None:
    site.commit({0: b'root'})
    site.cluster.ask(SetPackGc(False))
    site.back_up()
    with Cluster() as other:
        Site(other, site.directory).commit({0: b'other'})
        assert 'is not empty' in fails('--restore', site.folder, *address(other))
        assert facts_of(other).collects and facts_of(other).next_oid < OID_MARGIN


def test_only_a_source_with_a_version_passes_it_on(single: Site) -> None:
    cluster = ClusterFacts(single.storage)
    for source, expected in (Facts(), FINALIZED), (Facts(version=CLUSTER_2_9), CLUSTER_2_9):
        assert not cluster.adopt_settings(source)
        assert facts_of(single.cluster).version == expected


def test_a_backup_of_2_1_has_the_pack_and_is_continued(site: Site) -> None:
    def packed() -> int:
        with Directory(str(site.folder)).reading() as folder:
            return facts_at(folder, folder.branches[0], folder.branches[0].last).packed
    deleted, later = delete_and_pack(site)
    site.back_up()
    as_of_2_1(site)
    assert packed() == facts_of(site.cluster).packed
    as_of_2_1(site, level=1, packed=0)  # as if the pack had begun within a merged file
    assert packed() > later
    site.commit({0: b'more'})
    site.back_up()
    assert packed() == facts_of(site.cluster).packed
    assert site.restored() == site.contents()


@pytest.mark.release
def test_through_a_filestorage_and_back(site: Site) -> None:
    deleted, later = delete_and_pack(site)
    site.truncate(u64(site.storage.lastTransaction()))
    site.cluster.ask(SetPackGc(False))
    site.back_up()
    path, blobs = site.directory / 'Data.fs', site.directory / 'blobs'
    for _ in range(2):
        status, _, said = neomigrate('-s', site.cluster.masters, '-c', 'test', '-d', path, '-b',
                                     blobs)
        assert status == 0 and 'pack-gc false' in said and 'allocated oids' in said, said
        assert 'the pack up to' not in said
    restored = site.directory / 'Restored.fs'
    assert 'pack-gc false' in succeeds('--restore', site.folder, '--to-filestorage', restored,
                                       '-b', site.directory / 'restored')
    for file, start in (path, 'p '), (restored, 'pp '):     # the backup precedes the pruning
        with closing(FileStorage(str(file), read_only=True)) as storage:
            assert ''.join([it.status for it in storage.iterator()]).startswith(start)
    with Cluster() as other:
        for more in (), ('--verify',):
            status, _, said = neomigrate('-s', restored, '-b', site.directory / 'restored', '-d',
                                         other.masters, '-c', 'test', *more)
            assert status == 0, said
        assert facts_of(other).packed == deleted and undoable(other.client()) == [later]


def test_an_older_export_is_told_of_a_later_pack(site: Site) -> None:
    site.commit({0: b'root'})
    path = os.fspath(site.directory / 'Data.fs')
    export = '-s', site.cluster.masters, '-c', 'test', '-d', path
    assert neomigrate(*export)[0] == 0
    site.pack()
    status, _, said = neomigrate(*export)
    assert status == 0 and 'does not keep the pack up to' in said, said


def test_an_oid_that_was_given_out_again_is_not_restored(site: Site) -> None:
    kept = site.commit({0: b'root'})
    removed = site.commit({}, {1: b'document', 2: b'document'})
    site.back_up()
    site.truncate(kept)
    site.commit({1: b'order'})
    restore = ('--restore', site.folder, *address(site.cluster), '--at', hex(removed), '-y',
               '--object')
    assert 'has reused oid 0x1 for another object' in fails(*restore, '0x1')
    for _ in range(2):
        succeeds(*restore, '0x2')


def interrupt_restore(site: Site, cluster: Cluster, after: int) -> None:
    """Restore this number of transactions, and stop."""
    def unavailable(error: Exception) -> None:
        raise error
    spool, calls = str(site.directory), count()
    with Directory(str(site.folder)).reading() as folder, closing(
            restored_cluster(cluster.client(), spool, unavailable)) as destination:
        branch, = folder.branches
        with pytest.raises(Interrupted):
            carry_out(Restore(backup_source(folder, branch, branch.last, spool), destination,
                              Progress(io.StringIO()), lambda: next(calls) >= after, batch=1,
                              on_copy=lambda: destination.mark(Incomplete.RESTORE)))


@pytest.mark.release
@pytest.mark.parametrize('copied, finishes', [(0, False), (1, False), (1, True)])
def test_monitoring_warns_until_a_restore_is_finished_or_abandoned(site: Site, copied: int,
                                                                   finishes: bool) -> None:
    site.commit({0: b'root'})
    site.commit({0: b'later'})
    site.back_up()
    with Cluster(admin=True) as other:
        def wait_for_status(text: str) -> None:
            wait_for(lambda: other.ctl('print', 'summary', '--check')[0].startswith(text), text)
        interrupt_restore(site, other, copied)
        wait_for_status('WARNING: a restore has not finished')
        assert 'trouble    a restore has not finished' in other.ctl('print', 'summary')[0]
        advice = ' '.join(health.advice(other.describe()))
        if finishes:
            said, status = other.ctl('pack', '--no-gc')     # as a full storage advises
            assert status and 'could not resume after a pack' in said
            other.close_clients()
            other.kill()
            other.start()
            wait_for_status('WARNING: a restore has not finished')
            succeeds(*advised(advice, 'If `neobackup --restore`', 'health.py'), site.folder,
                     *address(other))
            assert other.describe().last_tid == site.cluster.describe().last_tid
        else:
            abandon = advised(advice, 'abandon the restore, run `neoctl truncate 0x0`', 'health.py')
            assert other.ctl(*abandon)[1] == 0
        wait_for_status('OK')


def test_a_new_cluster_needs_no_branch_points_of_its_source(site: Site) -> None:
    kept = site.commit({0: b'root'})
    site.commit({0: b'removed', 5000: b'removed'})
    site.truncate(kept)
    site.commit({0: b'later'})
    site.back_up()
    with Cluster(admin=True) as other:
        succeeds('--restore', site.folder, *address(other))
        assert not other.describe().table.cuts
        storage = other.client()
        assert contents(storage, Site.OIDS) == site.contents()
        assert u64(storage.new_oid()) > 5000
        assert 'backup of another cluster' in fails(site.folder, *address(other))

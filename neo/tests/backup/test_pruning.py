"""Backups, restores and migrations of a history whose transaction metadata packs remove."""
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count
from pathlib import Path

import pytest
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.POSException import UndoError
from ZODB.utils import u64, z64

from neo.backup.saving.appending import Copying
from neo.backup.source.source import BackupClient
from neo.client.commit.undo import id_of
from neo.client.history.scans import ObjectsChunk
from neo.client.packing.deletions import METADATA
from neo.cluster.table.facts import Facts
from neo.cluster.table.partition_table import PartitionTable
from neo.copying.transfers.following import Following
from neo.copying.transfers.history import HistoryCopy
from neo.formats.backups import TRANSACTION
from neo.history.errors import Interrupted
from neo.history.facts import ClusterFacts
from neo.protocol.checksum import NO_DATA
from neo.protocol.packets import ListSerials, SetPackMetadata, SetPolicy, Truncate
from neo.protocol.types import CHUNKS, MAX_TID, REMOVED_BY_PACK, Imported, Record, StoredMetadata

from ..advice import advised
from ..daemons import Cluster, wait_for
from ..migrate.copies import silence
from ..migrate.endpoints import client_source, file_target
from ..migrate.test_neomigrate import neomigrate
from .handmade import entries_of
from .media import on_both_media
from .sites import Site, address, contents, fails, succeeds
from .test_facts import as_of_2_1, facts_of
from .test_history import at_call
from .test_losses import PICKLE, copies, lose, on_a_standby


def tids(site: Site) -> list[int]:
    return [u64(it.tid) for it in site.storage.iterator()]


def backed_up(site: Site) -> list[int]:
    """Return the transactions of the newest branch."""
    with site.open().reading() as folder:
        branch = folder.branches[-1]
        return [entry[1] for entry in entries_of(folder, branch.chain, branch.last)
                if entry[0] == TRANSACTION]


def delete_without_a_trace(site: Site) -> int:
    """Delete object 1, and pack.  A backup elsewhere has ended the hold of the site's own."""
    deletion = site.commit({0: b'root 2', 1: None})
    site.commit({0: b'root 2'})
    succeeds(site.directory / 'elsewhere', *address(site.cluster))
    site.pack()
    assert deletion not in tids(site)
    return deletion


@pytest.mark.parametrize('held', [False, True])
def test_a_full_backup_has_no_emptied_transaction(site: Site, held: bool) -> None:
    first = site.commit({0: b'root 1 2', 1: b'live'}, {2: b'blob'})
    if held:
        site.back_up()
    emptied = site.commit({0: b'root 1 2'})
    last = site.commit({0: b'root 1 2'})
    site.pack()
    assert (emptied in tids(site)) == held
    site.back_up('--full')
    assert backed_up(site) == [first, last] and site.restored() == site.contents()
    for tid in first, emptied:
        assert 'does not have the state' in site.refused('--at', hex(tid), '--branch', 1 + held)
    site.commit({1: b'changed'})
    assert '1 transaction added' in site.back_up()
    assert 'nothing is damaged' in succeeds('--check', site.folder)


def test_a_backup_continues_from_a_pruned_transaction(site: Site) -> None:
    site.commit({0: b'root 1', 1: b'deleted'})
    last = site.commit({0: b'root 1'})
    site.back_up()
    site.commit({0: b'root', 1: None})
    site.commit({0: b'root'})
    site.pack()
    assert facts_of(site.cluster).pruned == last
    site.back_up()
    assert copies(site) == {'0001'} and site.restored() == site.contents()


def test_each_directory_that_is_used_again_holds_for_itself(site: Site) -> None:
    site.commit({0: b'root 1', 1: b'deleted'})
    site.back_up()
    assert ':%s | backup | ' % site.folder in site.cluster.ctl('print', 'holds')[0]
    site.back_up()
    held = site.commit({0: b'root', 1: None})
    site.commit({0: b'root'})
    succeeds(site.directory / 'elsewhere', *address(site.cluster))
    site.pack()
    assert held in tids(site)
    site.back_up()
    assert copies(site) == {'0001'} and site.restored() == site.contents()


def test_an_overtaken_backup_starts_a_full_backup(site: Site) -> None:
    first = site.commit({0: b'root 1 2', 1: b'deleted', 2: b'live'})
    site.back_up()
    delete_without_a_trace(site)
    assert 'so it would miss deletions; starting a new full backup' in site.back_up()
    assert site.restored() == site.contents() and 1 not in site.restored()
    assert site.restored('--at', hex(first))[1][1] == b'deleted'


@pytest.mark.release
def test_a_truncation_does_not_let_an_overtaken_backup_continue(site: Site) -> None:
    site.commit({0: b'root 1 2', 1: b'deleted', 2: b'live'})
    site.back_up()
    delete_without_a_trace(site)
    kept = site.commit({2: b'kept'})
    site.commit({2: b'removed'})
    site.truncate(kept)
    site.back_up()
    assert site.restored() == site.contents() and 1 not in site.contents()


@on_both_media
def test_an_interrupted_full_backup_is_overtaken(site: Site) -> None:
    site.commit({0: b'root 1 2', 1: b'deleted', 2: b'live'})
    site.commit({0: b'root 1 2'})
    site.pack()
    site.commit({0: b'root 1 2'})
    answers = iter([False, True, True])
    with pytest.raises(Interrupted):
        site.back_up_with(lambda: next(answers))
    assert len(backed_up(site)) == 1
    delete_without_a_trace(site)
    assert 'starting the full backup again' in site.back_up()
    assert copies(site) == {'0002'} and site.restored() == site.contents()


def test_a_backup_is_overtaken_while_it_reads(site: Site) -> None:
    site.commit({0: b'root 1 2', 1: b'deleted', 2: b'live'})
    site.back_up()
    site.commit({0: b'root 1 2'})
    with site.open().writing() as folder, closing(
            site.cluster.client(cache_size=0)) as storage:
        source, calls = BackupClient('test', storage), count()

        def overtake() -> bool:
            if next(calls) == 1:        # within the file
                source.hold(MAX_TID)    # as when its hold expires
                delete_without_a_trace(site)
            return False
        Copying(folder, source, site.said.append, overtake).catch_up()
    assert 'would miss deletions' in site.said[0] and site.restored() == site.contents()


@pytest.mark.parametrize('pruned', [False, True])
def test_a_pack_empties_a_transaction_while_a_full_backup_reads(site: Site, pruned: bool) -> None:
    site.commit({0: b'root 1 2'})
    if not pruned:
        site.back_up()
    site.commit({1: b'old'})
    last = site.commit({2: b'live'})
    if pruned:
        site.back_up()
    site.pack()

    def pack() -> None:
        site.commit({1: b'new'})
        site.pack()
    with site.open().writing() as folder, closing(
            site.cluster.client(cache_size=0)) as storage:
        copying = Copying(folder, BackupClient('test', storage), site.said.append, at_call(0, pack))
        while not copying.copy_all(30):
            pass
    assert site.restored() == site.contents()
    assert 'does not have the state' in site.refused('--at', hex(last), '--branch', 2)


def test_a_pack_that_only_waits_holds_no_full_backup(site: Site) -> None:
    site.commit({0: b'root 1', 1: b'old'})
    site.pack()
    site.commit({1: b'newer'})
    last = site.commit({1: b'newest'})
    undoing, transaction = site.cluster.client(), TransactionMetaData()
    with ThreadPoolExecutor() as pool, closing(undoing):
        undoing.tpc_begin(transaction)
        try:
            undoing.undo(id_of(last), transaction)
            pack = pool.submit(site.pack)
            wait_for(lambda: 'waiting for an open transaction of C'
                     in site.cluster.ctl('print', 'pack')[0], 'the pack waits for the undo')
            with site.open().writing() as folder, closing(site.cluster.client()) as storage:
                source = BackupClient('test', storage)
                assert source.read_state().pruned
                assert Copying(folder, source, site.said.append, lambda: False).copy_all(30)
        finally:
            undoing.tpc_abort(transaction)
        pack.result()
    site.back_up()
    assert site.restored() == site.contents()


def test_a_running_pack_holds_a_full_backup(tmp_path: Path) -> None:
    """A frozen storage keeps the pack running, until the backup says that it waits."""
    def last_pack() -> int:
        return int(PartitionTable.unpack(cluster.describe().table).last_pack.tid)

    def thaw(text: str) -> None:
        site.said.append(text)
        cluster.storages[2].signal(signal.SIGCONT)

    with Cluster(storages=3, admin=True, mysql=()) as cluster, ThreadPoolExecutor() as pool:
        site = Site(cluster, tmp_path)
        site.commit({0: b'root 1 2', 1: b'deleted', 2: b'deleted'})
        # A pack waits for a running check, which would wait for the frozen storage.
        cluster.wait_running()
        cluster.ask(SetPolicy('check-every', None))
        site.pack()
        site.commit({0: b'root', 1: None, 2: None})
        last = site.commit({0: b'root'})
        with site.open().writing() as folder:
            copying = Copying(folder, BackupClient('test', cluster.client()), thaw, lambda: False)
            cluster.storages[2].signal(signal.SIGSTOP)
            pack = pool.submit(site.storage.internals.access.run,
                               lambda core: core.order_pack(last))
            try:
                wait_for(lambda: last_pack() == last, 'the pack has begun')
                copying.catch_up()
            finally:
                cluster.storages[2].signal(signal.SIGCONT)
        pack.result()
        assert site.said == ['the full backup starts once the running pack has finished']
        assert site.restored() == site.contents() and backed_up(site) == [last]


def delete_as_in_a_gap(site: Site, oid: int, tid: int) -> int:
    writer = site.storage.internals.imports.writer(None)
    batch = writer.begin(None)
    oids = batch.stream(iter([Record(oid, None, tid, REMOVED_BY_PACK, NO_DATA, None, None)]))
    batch.end([(StoredMetadata(tid, 0, *METADATA, (oid,)), Imported(tid, tuple(oids)))])
    writer.wait()
    return tid


@pytest.mark.parametrize('packs', ['never', 'between two files', 'within a file'])
def test_a_full_backup_notices_the_pack_that_follows_adopted_pruning(site: Site,
                                                                     packs: str) -> None:
    """A standby after a gap is in this state: its deletions count as pruned, and are still there.
    """
    def has_packed() -> bool:
        site.storage.internals.access.run(lambda core: core.order_pack(last))
        return deletion not in tids(site)

    def pack() -> None:
        # The hold of the interrupted backup lasts until the primary notices that it has left.
        wait_for(has_packed, 'the deletion is pruned')

    site.commit({0: b'root 1 2', 1: b'deleted', 2: b'live'})
    deletion = delete_as_in_a_gap(site, 1, site.commit({0: b'root 1 2'}) + 1)
    last = site.commit({0: b'root 2'})
    ClusterFacts(site.storage).adopt_pack(Facts(packed=last, pruned=last))
    answers = iter([False, True, True])
    with pytest.raises(Interrupted):
        site.back_up_with(lambda: next(answers))
    assert len(backed_up(site)) == 1 and deletion in tids(site)
    if packs == 'between two files':
        pack()
    site.back_up_with(at_call(0, pack) if packs == 'within a file' else lambda: False)
    assert site.restored() == site.contents()
    assert copies(site) == {'0001' if packs == 'never' else '0002'}
    assert 'nothing is damaged' in succeeds('--check', site.folder, *address(site.cluster))
    site.commit({0: b'root 2'})
    site.back_up()
    site.expire(time.time() + 1)
    assert site.restored() == site.contents()


def test_adopted_pruning_overtakes_a_backup(site: Site) -> None:
    site.commit({0: b'root 1', 1: b'old'})
    site.back_up()
    site.commit({1: b'new'})
    last = site.commit({0: b'root 1'})
    ClusterFacts(site.storage).adopt_pack(Facts(packed=last, pruned=last))
    assert 'so it would miss deletions; starting a new full backup' in site.back_up()
    assert site.restored() == site.contents()


def test_adopted_pruning_overtakes_a_backup_while_it_reads(site: Site) -> None:
    def adopt() -> None:
        ClusterFacts(site.storage).adopt_pack(Facts(packed=last, pruned=last))

    site.commit({0: b'root 1', 1: b'old'})
    site.back_up()
    site.commit({1: b'new'})
    last = site.commit({0: b'root 1'})
    site.back_up_with(at_call(0, adopt))
    assert copies(site) == {'0001', '0002'} and site.restored() == site.contents()


def test_an_overtaken_full_backup_is_kept_if_it_can_restore_something(site: Site) -> None:
    first = site.commit({0: b'root 1 2', 1: b'deleted', 2: b'live'})
    site.commit({0: b'root 1 2'})
    answers = iter([False, True, True])
    with pytest.raises(Interrupted):
        site.back_up_with(lambda: next(answers))
    assert backed_up(site) == [first]
    delete_without_a_trace(site)
    assert 'starting the full backup again' in site.back_up()
    assert site.restored('--at', hex(first), '--branch', 1)[1][1] == b'deleted'


@pytest.mark.release
def test_a_record_whose_metadata_was_pruned_is_copied(single: Site) -> None:
    """A forced start with an older copy can leave such records."""
    site = single
    site.commit({0: b'root 1 2 3'})
    bare = site.commit({1: b'one', 2: b'two'})
    site.commit({3: b'three'})
    site.pack()
    lose(site, 'tid = %d' % bare, by='DELETE FROM trans')
    site.back_up()
    assert site.restored() == site.contents() and site.contents()[2][0] == bare
    assert on_a_standby(site) == site.contents()


def test_one_object_is_restored_although_its_history_is_pruned(site: Site) -> None:
    first = site.commit({0: b'root 1', 1: PICKLE})
    site.back_up()
    site.commit({0: b'root 1', 1: PICKLE + b' '})
    site.back_up()
    site.storage.pack(time.time() + 1, None, gc=False)
    assert first not in tids(site)
    succeeds('--restore', site.folder, *address(site.cluster), '-y', '--object', '0x1', '--at',
             hex(first))
    site.storage.sync()
    assert site.contents()[1][1] == PICKLE
    with Cluster(admin=True) as other:
        stranger = Site(other, site.directory)
        for _ in range(2):
            stranger.commit({0: b'root'})
        stranger.pack()
        assert 'different database' in fails('--restore', site.folder, *address(other), '--object',
                                             '0x1', '--at', hex(first))


@pytest.mark.release
def test_a_restore_adopts_the_policies_and_suspends_two(site: Site) -> None:
    for _ in range(2):
        site.commit({0: b'root'})
    site.back_up()
    for request in (SetPolicy('keep-history', 7 * 86400), SetPolicy('collect-every', 86400),
                    SetPolicy('check-every', None)):
        site.cluster.ask(request)
    assert '0 transactions added' in site.back_up()
    with Cluster(admin=True) as other:
        other.wait_running()
        other.ask(SetPolicy('keep-history', 0))
        said = succeeds('--restore', site.folder, *address(other))
        assert 'collect-every is suspended' in said
        assert facts_of(other).policies == site.cluster.describe().table.policies._replace(
            suspended=('keep-history', 'collect-every'))
        other.ask(SetPolicy('keep-history', 3600))
        assert other.describe().table.policies.suspended == ('collect-every',)
        assert not other.ctl(*advised(said, 'resume it there: neoctl resume'))[1]
        assert not other.describe().table.policies.suspended

        other.close_clients()
        other.ask(Truncate(0))
        as_of_2_1(site)
        assert 'It is set to 1 hour' in succeeds('--restore', site.folder, *address(other))
        assert len(list(other.client().iterator())) == 2 and not facts_of(other).packed


def test_a_migration_resumes_after_its_source_was_pruned(site: Site, tmp_path: Path) -> None:
    site.cluster.ask(SetPackMetadata(False))
    for _ in range(3):
        site.commit({0: b'root'})
    site.pack()
    arguments = '-s', site.cluster.masters, '-c', site.cluster.name, '-d', tmp_path / 'copy.fs'
    assert neomigrate(*arguments)[0] == 0
    site.cluster.ask(SetPackMetadata(True))
    site.pack()
    assert len(tids(site)) == 1
    site.commit({0: b'later'})
    status, *said = neomigrate(*arguments)
    assert status == 0, said
    with closing(FileStorage(str(tmp_path / 'copy.fs'), read_only=True)) as copy:
        assert contents(copy, Site.OIDS) == site.contents()


def test_an_export_of_a_packed_cluster_names_the_next_pack(site: Site, tmp_path: Path) -> None:
    arguments = '-s', site.cluster.masters, '-c', site.cluster.name, '-d', tmp_path / 'copy.fs'
    site.commit({1: b'old'})
    site.commit({0: b'root 1'})
    site.pack()
    assert neomigrate(*arguments)[0] == 0
    site.commit({1: b'new'})
    site.pack()
    status, *said = neomigrate(*arguments)
    assert status and 'was packed after the copy was made' in str(said)


@pytest.mark.parametrize('how', ['quick', 'resumed', 'running'])
def test_an_export_continues_after_pruning_has_passed_it(site: Site, tmp_path: Path,
                                                         how: str) -> None:
    """As with a FileStorage, the copy keeps the garbage that the pack has removed."""
    def fail(error: Exception) -> None:
        raise error
    site.commit({1: b'deleted', 2: b'live', 3: b'old'})
    site.commit({4: b'live'})
    site.commit({5: b'live'} if how == 'quick' else {0: b'root 1 2 3 4 5'})
    with closing(file_target(str(tmp_path / 'copy.fs'))) as copy, closing(client_source(
            'cluster', site.cluster.client(cache_size=0))) as source:
        migration = HistoryCopy(source, copy, silence(), tail=2)
        following = Following(migration, fail)
        following.catch_up()
        BackupClient('test', source.storage).hold(MAX_TID)        # as when its hold expires
        site.commit({0: b'root 2 3 4 5', 1: None, 3: b'new', 6: b'collected'})
        site.commit({0: b'root 2 3 4 5', 3: b'newer'})
        if how != 'quick':
            site.commit({5: b'live'})
        site.pack()
        assert facts_of(site.cluster).pruned > migration.last
        assert (migration.last in tids(site)) == (how == 'quick')
        source.sync()
        if how == 'quick':
            migration.carry_facts()
            migration.run(quick=True)
        else:
            if how == 'resumed':
                following.begin()
            following.catch_up()
        found = contents(copy.storage, Site.OIDS)
        assert found.pop(1)[1] == b'deleted' and found == site.contents()


def test_readers_of_the_history_that_pruning_overtakes(site: Site) -> None:
    live = site.commit({1: b'live'})
    written = [site.commit({0: b'root 1'}) for _ in range(3)]
    storage, iterator = site.storage, site.storage.iterator()
    assert u64(next(iterator).tid) == live
    site.pack()
    later = site.commit({0: b'root 1'})
    assert [u64(record.tid) for it in iterator for record in it] == written[-1:]
    assert tids(site) == [live, written[-1], later]
    assert [it['id'] for it in storage.undoLog()] == [id_of(later)]
    assert [(u64(it['tid']), it['user_name']) for it in storage.history(z64, 9)] == [
        (later, b'anna'), (written[-1], b'anna')]
    with pytest.raises(UndoError, match='has been packed'):
        site.commit({}, undo=written[0])


@pytest.mark.release
def test_a_mysql_storage_prunes_and_lists_serials(tmp_path: Path) -> None:
    with Cluster(admin=True, mysql=(1,)) as cluster:
        site = Site(cluster, tmp_path)
        site.commit({0: b'old'})
        first = site.commit({0: b'root 1 2', 1: b'deleted'}, {2: b'blob'})
        site.pack()
        second = site.commit({1: None})
        site.commit({0: b'root 2'})
        partitions = tuple(range(site.storage._history.table().partitions))
        found, start = [], 0
        while start is not None:
            some, start = site.storage._access.run(
                lambda core, packet: core.attempt(ObjectsChunk(packet)),
            ListSerials(start, second + 1, partitions))
            found += some
        *objects, chunk = map(tuple, found)
        assert objects == [(0, first, True), (1, second, False), (2, first, True)]
        assert chunk[0] >= CHUNKS and chunk[1:] == (first, True) and tids(site)[0] == first

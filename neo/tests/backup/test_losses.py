"""A record that a storage has lost without a trace is not mistaken for a pack."""
import pickle
import shutil
import sqlite3
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from ZODB.POSException import POSKeyError
from ZODB.utils import p64

from neo.backup.source.source import BackupClient
from neo.backup.store.entries import STORED
from neo.backup.store.errors import LostObjects
from neo.client.exception import BrokenData
from neo.client.importing.batcher import BATCH_BYTES
from neo.client.packing.deletions import Change, deletion, return_of
from neo.history.errors import Interrupted
from neo.protocol.limits import BLOB_CHUNK
from neo.protocol.types import CHUNKS
from neo.simulation.two_sites import START
from neo.standby.rescued import rescues

from ..advice import advised
from ..bucket_faults import FaultyStore, denied
from ..buckets import server
from ..daemons import Cluster, wait_for
from .media import in_bucket, on_both_media
from .sites import Site, address, contents, fails, succeeds
from .test_folder import copies_after_expiry, flip
from .test_restores import stored

PICKLE = pickle.dumps(None, 3) * 2      # a record without references, also for `Site.pack`


@pytest.fixture
def replicated(tmp_path: Path) -> Iterator[Site]:
    with Cluster(storages=2, replicas=1, admin=True, mysql=()) as cluster:
        cluster.wait_running()
        yield Site(cluster, tmp_path)


def lose(site: Site, *conditions: str, by: str = 'DELETE FROM obj') -> None:
    """Delete the records that match the n-th SQL condition from the n-th storage."""
    site.storage.close()
    site.cluster.stop()
    for number, condition in enumerate(conditions, 1):
        with closing(sqlite3.connect(site.cluster.database(number))) as database, database:
            assert database.execute('%s WHERE %s' % (by, condition)).rowcount
    site.cluster.start()
    site.storage = site.cluster.client(cache_size=0)


def copies(site: Site) -> set[str]:
    return {path.name[:4] for path in site.files()}


@pytest.mark.parametrize('packed', [False, True])
def test_backups_and_standbys_ask_the_other_copy(replicated: Site, packed: bool) -> None:
    site = replicated
    site.commit({0: b'old'})
    site.commit({0: b'root 1 2 3 4', 1: b'one', 2: b'two'},
                {3: b'3' * 3 * BLOB_CHUNK, 4: b'4' * 3 * BLOB_CHUNK})
    if packed:
        site.pack()
    then = site.contents()
    lose(site, 'oid IN (1, 3) OR oid > %d AND oid %% 2' % CHUNKS,
         'oid IN (2, 4) OR oid > %d AND NOT oid %% 2' % CHUNKS)
    site.back_up()
    assert site.restored() == then
    assert on_a_standby(site) == then


def test_a_chunk_that_a_pack_has_brought_back_is_read_from_any_copy(replicated: Site) -> None:
    site, access = replicated, replicated.storage._access
    site.commit({0: b'root 1'}, {1: b'1' * 3 * BLOB_CHUNK})
    chunks = [it for it in stored(site.cluster)[1] if it.oid >= CHUNKS]
    deleted, _ = Change(access, access.core.past, [deletion(it.oid, it.tid) for it in chunks]).end()
    assert deleted
    tid, _ = Change(access, access.core.past,
                    [return_of(it.oid, deleted, it.encoding, it.data) for it in chunks]).end()
    assert tid
    lose(site, *['tid = %d AND oid = %d' % (tid, it.oid) for it in chunks[::2]])
    for _, entries in BackupClient('test', site.storage).stored_transactions(tid, tid + 1):
        found = sorted(it[1] for it in entries if it[0] == STORED)
    assert found == sorted(it.oid for it in chunks)


@contextmanager
def standby_of(site: Site) -> Iterator[Cluster]:
    with Cluster(name='standby', admin=True, start=False) as standby:
        standby.admin = standby.daemon(
            'neoadmin', 'admin', '--bind', standby.admin_port, '--upstream-cluster', 'test',
            '--upstream-masters', site.cluster.masters, '--rescue-dir', site.directory)
        standby.start()
        standby.wait_running()
        standby.ask(START)
        yield standby


def on_a_standby(site: Site) -> object:
    with standby_of(site) as standby:
        last = site.cluster.describe().last_tid
        wait_for(lambda: standby.describe().last_tid == last, 'the standby has everything')
        return contents(standby.client(read_only=True), Site.OIDS)


@pytest.mark.parametrize('packed', [False, True])
def test_an_undo_whose_data_is_lost_is_no_deletion(replicated: Site, packed: bool) -> None:
    """An undo only points to an earlier revision.  Each storage loses that of another object."""
    site = replicated
    first = site.commit({0: b'root 1 2', 1: PICKLE, 2: PICKLE})
    site.commit({}, undo=site.commit({1: b'changed', 2: b'changed'}))
    then = site.contents()
    lose(site, 'oid = 1 AND tid = %d' % first, 'oid = 2 AND tid = %d' % first)
    if packed:
        site.storage.pack(time.time() + 1, None, gc=False)
    site.back_up()
    assert site.restored() == then


def test_applications_read_an_undo_from_the_copy_that_has_its_data(replicated: Site) -> None:
    site = replicated
    first = site.commit({0: b'root 1 2', 1: PICKLE, 2: PICKLE})
    site.commit({}, undo=site.commit({1: b'changed', 2: b'changed'}))
    lose(site, 'oid = 1 AND tid = %d' % first, 'oid = 2 AND tid = %d' % first)
    assert [record.data for record in list(site.storage.iterator())[-1]] == [PICKLE] * 2
    for oid in [1, 2] * 5:
        assert site.storage.load(p64(oid))[0] == PICKLE


def test_an_undo_whose_data_all_copies_lack_fails_the_backup(single: Site) -> None:
    site = single
    first = site.commit({0: b'root 1', 1: b'one'})
    changed = site.commit({1: b'changed'})
    site.back_up()
    site.commit({}, undo=changed)
    lose(site, 'oid = 1 AND tid = %d' % first)
    assert 'that this undo restores is missing' in fails(site.folder, *address(site.cluster))
    with pytest.raises(BrokenData):
        site.storage.load(p64(1))


def test_an_imported_undo_may_point_to_a_deletion(single: Site) -> None:
    """A FileStorage has one after a creation is undone, redone and undone again."""
    site = single
    tid = site.commit({0: b'root', 1: b'one'})
    list(site.storage.import_transactions([
        [(tid + step, ' ', b'', b'', b'', [(1, data, data_tid)], {})] for step, data, data_tid in [
            (1, None, None), (2, b'one', tid), (3, None, tid + 1)]]))
    site.back_up()
    assert site.restored() == site.contents()
    site.storage.pack(time.time() + 1, None, gc=False)
    for by_older_release in False, True:
        if by_older_release:
            lose(site, "name LIKE 'to deletion %'", by='DELETE FROM config')
            lose(site, "name = 'marked'", by='DELETE FROM config')
        with pytest.raises(POSKeyError):
            site.storage.load(p64(1))
    assert on_a_standby(site) == site.contents()


@pytest.mark.release
def test_a_standby_stops_at_a_loss_and_a_takeover_saves_what_it_hides(single: Site) -> None:
    site, large = single, b'1' * BATCH_BYTES
    first = site.commit({0: b'root 1'}, {1: large})
    lost = site.commit({2: b'lost'})
    site.storage._access.run(lambda core: core.order_pack(first, lost))
    lose(site, 'oid = 2')
    assert 'missing object 0x2' in fails(site.folder, *address(site.cluster))
    with standby_of(site) as standby:
        standby.wait_log(standby.admin, 'missing object 0x2')
        said, status = standby.ctl('takeover', '--force', '-y')
    saved, = rescues(site.directory)
    assert status == 0 and str(saved.directory) in said and not saved.problem
    assert [it.tid for it in saved.transactions] == [first]
    assert [path.read_bytes() == large for path in saved.directory.rglob('*.blob')] == [True]


def test_a_copy_that_is_down_is_not_waited_for(replicated: Site) -> None:
    site = replicated
    site.commit({0: b'old'})
    site.commit({0: b'new'})
    site.pack()
    site.cluster.kill(site.cluster.storages[0])
    site.back_up()
    assert site.restored() == site.contents()


def test_corrupt_records_in_the_packed_range(replicated: Site) -> None:
    site = replicated
    site.commit({0: b'root 1 2', 1: b'one', 2: b'two'})
    site.pack()
    then = site.contents()
    lose(site, 'oid = 1', 'oid = 2', by="UPDATE obj SET data = x'00'")
    site.back_up()
    assert site.restored() == then


@pytest.mark.release
def test_a_blob_that_all_copies_lack_is_not_taken_for_packed(replicated: Site) -> None:
    site = replicated
    site.commit({0: b'root 1 2'}, {1: b'one', 2: b'two'})
    site.pack()
    lose(site, 'oid > 1', 'oid > 1 AND oid != 2')
    assert 'is missing' in fails(site.folder, *address(site.cluster))


@on_both_media
def test_a_full_backup_that_lacks_a_live_object_is_not_kept(single: Site) -> None:
    site = single
    site.commit({0: b'root 1 2 3', 1: PICKLE, 2: b'deleted', 3: b'old', 4: b'garbage'})
    site.commit({0: b'root 1 3', 2: None, 3: b'new'})
    site.back_up()
    site.pack()
    then = site.contents()
    lose(site, 'oid = 1')
    said = fails(site.folder, *address(site.cluster), '--full')
    assert 'has lost object 0x1,' in said and copies(site) == {'0001'}
    assert site.restored() == then
    succeeds('--check', site.folder)
    assert site.cluster.ctl(*advised(said, 'has deleted. Run `neoctl check`'))[1] == 0
    site.cluster.wait_log(site.cluster.master, 'partitions has finished')
    advice = said[said.index('--restore'):said.index('. The new')].replace('OID', '0x1')
    succeeds(site.folder, *address(site.cluster), *advice.split())
    site.back_up('--full')
    assert copies_after_expiry(site, 91) == {3} and site.restored()[1][1] == PICKLE


@pytest.mark.release
def test_a_full_backup_that_lacks_an_object_is_discarded_without_deleting(single: Site) -> None:
    site = single
    with FaultyStore(server().endpoint) as proxy:
        site.folder = in_bucket(endpoint=proxy.endpoint)
        proxy.inject(denied, 'DELETE')
        site.commit({0: b'root 1', 1: PICKLE})
        site.back_up()
        site.pack()
        lose(site, 'oid = 1')
        assert 'has lost object 0x1,' in fails(site.folder, *address(site.cluster), '--full')
        site.commit({2: b'later'})
        site.back_up()
        assert site.restored().keys() == {0, 1, 2}
        succeeds('--check', site.folder)
        assert 'has lost object 0x1,' in fails(site.folder, *address(site.cluster), '--full')
        proxy.heal()
        succeeds('--expire', '--keep', '90d', '-y', site.folder)
        assert copies(site) == {'0001'} and site.restored().keys() == {0, 1, 2}


@on_both_media
def test_a_full_backup_that_ends_before_its_comparison_is_compared_later(single: Site) -> None:
    site = single
    site.commit({0: b'root 1', 1: PICKLE})
    site.back_up()
    site.pack()
    lose(site, 'oid = 1')
    with pytest.raises(Interrupted):
        site.back_up_with(lambda: '0002' in copies(site), full=True)
    warning = succeeds('--list', site.folder)
    assert site.restored('--branch', 1).keys() == {0, 1}
    site.commit({2: b'later'})
    assert 'has lost object 0x1,' in fails(site.folder, *address(site.cluster))
    assert copies(site) == {'0001'} and site.restored().keys() == {0, 1, 2}
    assert '--branch 1' in warning and '--branch 1' not in succeeds('--list', site.folder)
    site.back_up()


def test_a_damaged_old_backup_does_not_prevent_the_comparison(single: Site) -> None:
    single.commit({0: b'root'})
    single.back_up()
    single.back_up('--full')
    for file, result in zip(single.files(), ['equals cluster', 'was not compared'], strict=True):
        flip(file, 90)
        assert result in fails('--check', single.folder, *address(single.cluster))


def test_a_rotten_old_file_with_deletions_does_not_blame_the_cluster(single: Site) -> None:
    site = single
    site.commit({0: b'root 1', 1: b'deleted'})
    site.back_up()
    site.commit({1: None})
    site.commit({0: b'root'})
    site.back_up()
    site.pack()
    rotten = site.files()[-1]
    flip(rotten, 90)
    assert rotten.name + ' is damaged' in site.back_up('--full')
    assert site.restored() == site.contents()
    assert copies_after_expiry(site, 91) == {2}


def test_a_full_backup_is_not_discarded_for_a_rotten_one(single: Site) -> None:
    site = single
    site.commit({0: b'root 1', 1: PICKLE})
    site.back_up()
    site.pack()
    for _ in range(2):
        site.commit({2: b'later'})
        site.back_up()
    lose(site, 'oid = 1')
    flip(site.files()[-1], 90)
    said = fails(site.folder, *address(site.cluster), '--full')
    assert site.restored() == site.contents()
    advice = said[said.index('--restore'):said.index('. The new')].replace('OID', '0x1')
    succeeds(site.folder, *address(site.cluster), *advice.split())


@pytest.mark.parametrize('event', ['pack', 'truncation'])
def test_an_interrupted_full_backup_that_cannot_resume_starts_again(single: Site,
                                                                    event: str) -> None:
    site = single
    tids = [site.commit({0: b'%d' % number}) for number in range(5)]
    site.back_up()
    with pytest.MonkeyPatch.context() as patch, pytest.raises(Interrupted):
        patch.setattr('neo.backup.saving.appending.FILE_SIZE', 0)
        site.back_up_with(lambda: '0002' in copies(site), full=True)
    assert 'is unfinished' in succeeds('--expire', site.folder, '--keep', '90d')
    if event == 'pack':
        site.pack()
        assert site.state_at(time.time()).pruned > tids[0]
    else:
        site.truncate(tids[3])
    assert 'making a new full backup' in site.back_up('--keep', '90d')
    assert 'full backup' not in site.back_up('--keep', '90d')
    site.expire(time.time() + 1)
    assert len(copies(site)) == 1 and site.restored() == site.contents()


def test_the_last_backup_of_a_live_object_does_not_expire(single: Site) -> None:
    """The old backup cannot be continued here, so the new one stays."""
    site = single
    site.cluster.drop_policies()        # a pruned transaction could have deleted the object
    first = site.commit({0: b'root 1', 1: b'live'})
    site.back_up()
    for _ in range(2):
        site.commit({0: b'root 1'})
        site.back_up()
    site.pack()
    lose(site, 'oid = 1')
    site.files()[1].unlink()
    assert 'has lost object 0x1,' in fails(site.folder, *address(site.cluster))
    site.back_up('--full')
    assert copies(site) == {'0001', '0002', '0003'}
    with pytest.raises(LostObjects):
        copies_after_expiry(site, 91)
    assert site.restored('--at', hex(first), '--branch', 1)[1][1] == b'live'
    flip(site.files()[0], 90)           # a corrupt backup has nothing to offer
    assert copies_after_expiry(site, 91) == {3}


def test_many_lost_objects_are_counted(single: Site) -> None:
    site, oids = single, range(1, 13)
    site.commit({0: b'root 13 ' + b' '.join(b'%d' % oid for oid in oids),
                 **dict.fromkeys(oids, PICKLE)}, {13: b'blob'})
    site.back_up()
    site.pack()
    lose(site, 'oid BETWEEN 1 AND 12')
    said = fails(site.folder, *address(site.cluster), '--full')
    assert 'has lost objects 0x1,' in said and '0xa and 2 more' in said


def test_an_old_backup_without_a_readable_file_expires(single: Site) -> None:
    site = single
    for data in b'old', b'new':
        site.commit({0: data})
    site.back_up()
    site.pack()
    site.back_up('--full')
    for path in site.folder.glob('0001-*'):
        path.write_bytes(b'')
    assert copies_after_expiry(site, 91) == {2}


def test_a_mirror_that_keeps_a_removed_full_backup_restores_the_latest_state(single: Site) -> None:
    """A mirror such as `rsync` without `--delete` has copied the full backup before its removal."""
    site, mirror = single, single.directory / 'mirror'
    site.commit({0: b'root 1', 1: b'one'})
    site.back_up()
    site.back_up('--full')
    shutil.copytree(site.folder, mirror)
    with site.open().writing() as folder:
        assert folder.remove(folder.branches[-1].names)
    kept = site.commit({1: b'two'})
    site.commit({1: b'truncated'})
    for truncates in False, True:
        if truncates:
            site.truncate(kept)         # this begins a branch
            site.commit({1: b'three'})
        site.back_up()
        shutil.copytree(site.folder, mirror, dirs_exist_ok=True)
        original, site.folder = site.folder, mirror
        assert site.restored() == site.contents()
        site.folder = original
    assert {path.name[:9] for path in site.files()} == {'0001-0001', '0001-0003'}

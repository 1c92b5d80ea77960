"""With the operator's consent, backups continue without what no storage has intact."""
import time
from contextlib import closing
from pathlib import Path

import pytest
from ZODB.FileStorage import FileStorage
from ZODB.utils import p64, u64

from neo.backup.retention import merging
from neo.protocol.limits import BLOB_CHUNK
from neo.protocol.types import CHUNKS

from ..daemons import Cluster, wait_for
from .sites import Site, address, contents, fails, succeeds
from .test_losses import PICKLE, copies, lose

ROT = "UPDATE obj SET data = x'00'"
ROT_METADATA = "UPDATE trans SET description = x'00'"
LAST_CHUNK = 'oid = (SELECT MAX(oid) FROM obj) AND oid >= %d' % CHUNKS
# The statement, its condition within one transaction, and the name of the loss.
HARMS = {
    'corrupt record': (ROT, 'oid = 1', 'object 0x1'),
    'missing record': ('DELETE FROM obj', 'oid = 1', 'object 0x1'),
    'corrupt blob': (ROT, LAST_CHUNK, 'blob 0x14'),
    'corrupt metadata': (ROT_METADATA, 'TRUE', 'the metadata'),
    'missing metadata': ('DELETE FROM trans', 'TRUE', 'the metadata')}


@pytest.mark.release
@pytest.mark.parametrize('harm', HARMS)
def test_life_continues_after_a_loss(single: Site, harm: str, tmp_path: Path) -> None:
    site = single
    statement, condition, name = HARMS[harm]
    first = site.commit({0: b'root 1 2 20', 1: PICKLE})
    site.back_up()
    tid = site.commit({1: b'new', 2: b'beside'}, {20: b'x' * (2 * BLOB_CHUNK + 1)})
    expected = site.contents()
    if 'record' in harm:
        expected[1] = first, PICKLE, None
    lose(site, 'tid = %d AND %s' % (tid, condition), by=statement)
    listed = 'lost: %s of transaction %#018x' % (name, tid)
    assert 'once with --lost-blobs' in fails(site.folder, *address(site.cluster))
    assert listed in site.back_up('--lost-blobs')
    expected[3] = site.commit({3: b'later'}), b'later', None
    assert listed in site.back_up() and copies(site) == {'0001'}
    assert listed in succeeds('--check', site.folder, *address(site.cluster))
    assert listed in site.back_up('--full')

    assert '--lost-blobs' in site.refused()
    assert site.restored('--at', hex(first)).keys() == {0, 1}
    assert site.restored('--lost-blobs') == expected
    assert site.restored('--lost-blobs', '--no-history') == expected
    with Cluster(mysql=()) as other:
        if 'metadata' not in harm:
            assert 'exact copy' in fails('--restore', site.folder, *address(other), '--standby')
        assert listed in succeeds('--restore', site.folder, *address(other), '--lost-blobs')
        assert contents(other.client(), Site.OIDS) == expected
        succeeds(tmp_path / 'of the other', *address(other))

    if 'record' in harm:
        command = '--restore', site.folder, *address(site.cluster), '-y', '--object', '0x1'
        assert '--lost-blobs' in fails(*command, '--at', hex(tid))
        assert listed in succeeds(*command, '--at', hex(tid), '--lost-blobs')
    if 'blob' in harm:
        site.commit({}, {20: b'replaced'})
    site.back_up()
    site.storage.pack(time.time() + 1, None, gc=False)
    site.commit({3: b'after the pack'})
    site.back_up()
    site.expire(time.time() + 1)
    said = succeeds('--check', site.folder, *address(site.cluster))
    assert (listed in said) == ('metadata' in harm) and copies(site) == {'0002'}
    assert site.restored('--lost-blobs') == site.contents()


def test_consent_gives_up_only_what_all_copies_lack(tmp_path: Path) -> None:
    with Cluster(storages=2, replicas=1, mysql=()) as cluster:
        site = Site(cluster, tmp_path)
        tids = [site.commit({oid: b'data'}) for oid in range(9)]
        expected = site.contents()
        lose(site, 'oid IN (1, 3)', 'oid IN (2, 3)', by=ROT)
        lose(site, *['tid = %d' % tid for tid in tids[4:6]], by=ROT_METADATA)
        lose(site, *['tid = %d' % tid for tid in tids[6:8]], by='DELETE FROM trans')
        assert 'accepted losses: 1,' in site.back_up('--lost-blobs')
        del expected[3]
        assert site.restored('--lost-blobs') == expected
        site.commit({9: b'data'})
        lose(site, 'oid = 9', 'oid = 9', by=ROT)
        assert 'object 0x9' in fails(site.folder, *address(cluster))


def test_a_loss_outlasts_merges_packs_and_full_backups(
        single: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site = single
    monkeypatch.setattr(merging, 'MANY', 2)
    site.cluster.drop_policies()
    site.commit({0: b'root', 1: b'previous'})
    lose(site, 'oid = 1 AND tid = %d' % site.commit({0: b'root 1', 1: b'lost'}))
    site.back_up('--lost-blobs')
    site.pack()
    site.commit({2: b'later'})
    for options in (), ('--full',):
        site.back_up(*options)
        site.expire(time.time() + 1)
        assert 'lost: object 0x1' in succeeds('--check', site.folder, *address(site.cluster))
        assert site.restored('--lost-blobs') == site.contents()


def test_consent_does_not_replace_a_backup_that_has_the_record(single: Site) -> None:
    site = single
    site.commit({0: b'root 1', 1: PICKLE})
    site.back_up()
    lose(site, 'oid = 1', by=ROT)
    assert 'was discarded' in fails(site.folder, *address(site.cluster), '--full', '--lost-blobs')
    assert site.restored()[1][1] == PICKLE


@pytest.mark.release
def test_an_undo_may_point_to_a_record_that_was_repaired_too_late(single: Site) -> None:
    site = single
    tid = site.commit({0: b'root 1', 1: b'one'})
    changed = site.commit({1: b'changed'})
    lose(site, 'oid = 1 AND tid = %d' % tid, by=ROT)
    site.back_up('--lost-blobs')
    lose(site, 'oid = 1 AND tid = %d' % tid, by="UPDATE obj SET data = CAST('one' AS BLOB)")
    site.commit({}, undo=changed)
    site.back_up()
    with Cluster(mysql=()) as other:
        succeeds('--restore', site.folder, *address(other), '--lost-blobs')
        assert other.client().load(p64(1))[0] == b'one'
    assert 'lost:' not in site.back_up('--full')


def test_the_oid_of_a_lost_object_is_not_reused(single: Site) -> None:
    site = single
    site.commit({0: b'root 1', 1: b'lost'})
    lose(site, 'oid = 1', by=ROT)
    site.back_up('--lost-blobs')
    for options in (), ('--no-history',):
        path = str(site.directory / ('%d.fs' % len(options)))
        succeeds('--restore', site.folder, '--to-filestorage', path, '--lost-blobs', *options)
        with closing(FileStorage(path)) as storage:
            assert u64(storage.new_oid()) > 1


def test_consent_does_not_replace_a_backup_that_has_the_previous_revision(single: Site) -> None:
    site = single
    site.commit({0: b'root 1', 1: PICKLE})
    tid = site.commit({1: b'lost'})
    lose(site, 'oid = 1 AND tid = %d' % tid, by=ROT)
    site.back_up('--lost-blobs')
    site.storage.pack(time.time() + 1, None, gc=False)
    assert 'was discarded' in fails(site.folder, *address(site.cluster), '--full')
    succeeds('--restore', site.folder, *address(site.cluster), '-y', '--object', '0x1',
             '--at', hex(tid),
             '--lost-blobs')
    site.back_up('--full')
    assert site.restored('--lost-blobs')[1][1] == PICKLE


@pytest.mark.release
def test_a_storage_that_is_down_may_have_the_lost_record(tmp_path: Path) -> None:
    with Cluster(storages=2, replicas=1, admin=True, mysql=()) as cluster:
        site = Site(cluster, tmp_path)
        site.commit({0: b'root 1', 1: b'data'})
        lose(site, 'oid = 1', by=ROT)
        cluster.storages[1].kill()
        site.commit({2: b'later'})
        assert 'may have that data' in site.back_up('--lost-blobs')
        cluster.start()
        wait_for(lambda: not site.state_at(time.time()).outdated, 'the storage has caught up')
        site.back_up('--full')
        assert site.restored().keys() == {0, 1, 2}

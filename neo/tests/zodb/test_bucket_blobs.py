"""Blobs in a bucket, through the storage's interfaces."""
import io
import os
import subprocess
import sys
from ast import literal_eval
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import closing
from hashlib import sha256
from pathlib import Path
from subprocess import PIPE
from typing import Any

import pytest
import ZODB
from transaction.interfaces import TransientError
from zc.zlibstorage import ZlibStorage
from ZODB.blob import Blob
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.POSException import ConflictError, POSKeyError
from ZODB.utils import p64, u64, z64

from ...bucket.names import Reference
from ...bucket.prefix import BucketClient
from ...client.blobs.imports import ForeignBlob
from ...client.exception import BrokenData, BucketUnavailable, MissingObject, TransactionFailed
from ...jobs.blob_upkeep import references
from ...protocol.packets import SetBlobStore
from ...protocol.types import Bucket
from .. import bucket_faults as faults
from ..alarms import alarms, in_our_code
from ..bucket_faults import FaultyStore, Hold
from ..buckets import new_prefix, server, use_bucket
from ..daemons import Cluster, wait_for
from ..forkserver import ROOT
from ..migrate.test_neomigrate import into, neomigrate
from ..process.test_pruned_standby import STOP, catch_up
from .blob_calls import commit, corrupt, read
from .calls import in_child, result

ABOVE = 100


@pytest.fixture(scope='module')
def proxy() -> Iterator[FaultyStore]:
    with FaultyStore(server().endpoint) as store:
        yield store


@pytest.fixture(scope='module')
def shared() -> Iterator[Cluster]:
    with Cluster(2, 1, admin=True) as cluster:
        yield cluster


@pytest.fixture(scope='module')
def bucket(proxy: FaultyStore) -> Bucket:
    return new_prefix()._replace(endpoint=proxy.endpoint)


@pytest.fixture
def cluster(shared: Cluster, bucket: Bucket) -> Iterator[Cluster]:
    use_bucket(shared, bucket, ABOVE)
    yield shared
    shared.close_clients()


@pytest.fixture
def store(proxy: FaultyStore) -> Iterator[FaultyStore]:
    proxy.requests.clear()
    yield proxy
    proxy.heal()


def content() -> bytes:
    return os.urandom(ABOVE + 1)


def begin(storage: Any, *contents: bytes) -> tuple[Any, list[bytes]]:
    """Return an open transaction that has stored these blobs, and their oids."""
    transaction, oids = TransactionMetaData(), [storage.new_oid() for _ in contents]
    storage.tpc_begin(transaction)
    for oid, data in zip(oids, contents):
        path = Path(storage.temporaryDirectory(), 'new')
        path.write_bytes(data)
        storage.storeBlob(oid, z64, b'pickle', str(path), '', transaction)
    return transaction, oids


def finish(storage: Any, transaction: Any) -> bytes:
    storage.tpc_vote(transaction)
    return bytes(storage.tpc_finish(transaction))


def reference_of(storage: Any, oid: bytes, tid: bytes) -> Reference:
    found, = [it for it in references.scan(storage.internals, start=u64(tid)) if it.oid == u64(oid)]
    return found.reference


def test_large_blobs_go_to_the_bucket_once(cluster: Cluster, store: FaultyStore) -> None:
    data, writer, reader = content(), cluster.client(), cluster.client(read_only=True)
    places = commit(writer, one=data, same=data, small=data[:ABOVE])
    places.update(commit(writer, later=data))
    reader.sync()
    assert [read(reader, it) for it in places.values()] == [data, data, data[:ABOVE], data]
    assert (store.count('PUT'), store.count('GET', '/blobs/')) == (1, 2)        # one for the reuse
    assert writer.statistics()['bucket'].items() >= {'bytes_uploaded': 101, 'reused': 1}.items()
    for every_copy in False, True:
        found = [it for it in references.scan(reader.internals, every_copy)
                 if it.reference.digest == sha256(data).digest()]
        assert [it.size for it in found] == [len(data)] * 3 * (1 + every_copy)


def test_the_vote_waits_for_concurrent_uploads(cluster: Cluster, store: FaultyStore,
                                               bucket: Bucket) -> None:
    """One of the blobs is already there, under another generation."""
    storage, hold, contents = cluster.client(), Hold(), [content() for _ in range(4)]
    older = Reference(bucket.id, sha256(contents[1]).digest(), 77)
    storage._blobs.buckets.client(bucket.id).put(older.key, contents[1])
    store.inject(hold, 'PUT')
    transaction, oids = begin(storage, *contents)
    with ThreadPoolExecutor(1) as pool:
        finishing = pool.submit(finish, storage, transaction)
        assert all(hold.arrived.acquire(timeout=30) for _ in range(3)) and not finishing.done()
        hold.release()
        tid = finishing.result()
    assert reference_of(storage, oids[1], tid) == older
    assert [it.oid for it in next(storage.iterator(tid))] == oids


def test_a_blob_conflicts_like_any_object(cluster: Cluster) -> None:
    storage, data = cluster.client(), content()
    place = commit(storage, blob=data)['blob']
    transaction, path = TransactionMetaData(), Path(storage.temporaryDirectory(), 'new')
    path.write_bytes(content())
    storage.tpc_begin(transaction)
    storage.storeBlob(place[0], p64(1), storage.load(place[0])[0], str(path), '', transaction)
    with pytest.raises(ConflictError):
        storage.tpc_vote(transaction)
    storage.tpc_abort(transaction)
    assert storage.getTid(place[0]) == place[1] and not os.listdir(storage.temporaryDirectory())


def test_an_outage_fails_only_what_needs_the_store(cluster: Cluster, store: FaultyStore) -> None:
    storage, cached = cluster.client(wait_timeout=2), content()
    # The first write to a new server can take longer than that.
    places = commit(cluster.client(), cached=cached, evicted=content())
    storage.sync()
    read(storage, places['cached'])
    last = storage.lastTransaction()
    store.inject(faults.slow_down)
    transaction, _ = begin(storage, content())
    with pytest.raises(BucketUnavailable):
        read(storage, places['evicted'])
    with pytest.raises(TransientError, match='SlowDown'):
        storage.tpc_vote(transaction)
    storage.tpc_abort(transaction)
    assert storage.lastTransaction() == last and not os.listdir(storage.temporaryDirectory())
    assert read(storage, places['cached']) == cached
    assert read(storage, commit(storage, small=b'small')['small']) == b'small'


def test_a_cached_file_is_fetched_again_only_if_it_is_corrupt(
        cluster: Cluster, store: FaultyStore, tmp_path: Path) -> None:
    data = content()
    place = commit(cluster.client(), blob=data)['blob']
    path = Path(cluster.client(blob_dir=tmp_path).loadBlob(*place))
    store.requests.clear()
    assert read(cluster.client(blob_dir=tmp_path), place) == data
    assert not store.requests
    corrupt(path)
    assert read(cluster.client(blob_dir=tmp_path), place) == data


def test_a_stalled_request_is_repeated(cluster: Cluster, store: FaultyStore) -> None:
    storage, data = cluster.client(wait_timeout=6), content()
    store.inject(Hold(), 'PUT', times=1)
    place = commit(storage, blob=data)['blob']
    os.unlink(storage.loadBlob(*place))
    store.inject(Hold(), 'GET', times=1)
    assert read(storage, place) == data


@pytest.mark.parametrize('blobs, hold', [(1, Hold), (4, Hold), (4, faults.HoldBody)])
@pytest.mark.release
def test_a_silent_store_keeps_one_thread(cluster: Cluster, store: FaultyStore, blobs: int,
                                         hold: type[Hold]) -> None:
    contents = {str(number): content() for number in range(blobs)}
    places = [*commit(cluster.client(), **contents).values()] * (4 // blobs)
    storage = cluster.client(wait_timeout=9)
    store.inject(hold(), 'GET', '/blobs/')
    for method, path in ('GET', '?'), ('HEAD', ''), ('PUT', ''):
        store.inject(Hold(), method, path)
    with ThreadPoolExecutor(4) as pool:
        loads = as_completed([pool.submit(read, storage, place) for place in places])
        for _ in range(3):
            with pytest.raises(BucketUnavailable, match='the blob store is down'):
                next(loads).result()
        transaction, _ = begin(storage, content())
        with pytest.raises(BucketUnavailable, match='the blob store is down'):
            storage.tpc_vote(transaction)
        storage.tpc_abort(transaction)
        assert store.count('GET', '/blobs/') <= 2 * blobs
        store.heal()
        assert next(loads).result() in contents.values()
    assert {read(storage, place) for place in places} == {*contents.values()}


def test_an_object_that_fails_is_no_outage_for_others(cluster: Cluster, store: FaultyStore) -> None:
    good, bad = content(), content()
    places = commit(cluster.client(), good=good, bad=bad)
    storage = cluster.client(wait_timeout=3)
    store.inject(faults.error(500, 'InternalError'), 'GET', sha256(bad).hexdigest())
    for _ in range(2):                  # Zope repeats the request
        with pytest.raises(BucketUnavailable):
            read(storage, places['bad'])
    assert read(storage, places['good']) == good


def test_closing_ends_a_download(cluster: Cluster, store: FaultyStore) -> None:
    place, hold = commit(cluster.client(), blob=content())['blob'], Hold()
    storage = cluster.client()
    directory = storage._blobs.folder.path
    store.inject(hold, 'GET')
    with ThreadPoolExecutor(1) as pool:
        loading = pool.submit(read, storage, place)
        assert hold.arrived.acquire(timeout=30)
        storage.close()
        hold.release()
        assert 'cancelled' in str(loading.exception()) and not os.path.exists(directory)


def test_a_damaged_object_never_reaches_the_cache(cluster: Cluster, bucket: Bucket) -> None:
    storage, data = cluster.client(), content()
    place = commit(storage, blob=data)['blob']
    client, key = storage._blobs.buckets.client(bucket.id), reference_of(storage, *place).key
    os.unlink(storage.loadBlob(*place))
    client.put(key, content())
    with pytest.raises(BrokenData, match=key):
        read(storage, place)
    client.delete([key])
    with pytest.raises(MissingObject, match=key):
        read(storage, place)
    client.put(key, data)
    assert read(storage, place) == data and not os.listdir(storage.temporaryDirectory())


@pytest.mark.parametrize('to_bucket', [True, False])
def test_a_retry_after_a_failover_follows_the_new_settings(cluster: Cluster,
                                                           to_bucket: bool) -> None:
    """The new primary does not wait for it, so its object may have been deleted."""
    storage, data, other = cluster.client(), content(), new_prefix()
    transaction, (oid,) = begin(storage, data)
    storage.tpc_vote(transaction)
    cluster.kill(cluster.master)
    cluster.restart(cluster.master)
    cluster.wait_running()
    cluster.ask(SetBlobStore(other if to_bucket else None, ABOVE, False))
    cluster.inform_clients()
    if to_bucket:
        tid = storage.tpc_finish(transaction)
        assert reference_of(storage, oid, tid).bucket == other.id
        assert read(cluster.client(), (oid, tid)) == data
    else:
        with pytest.raises(TransactionFailed, match='setting changed'):
            storage.tpc_finish(transaction)


@pytest.mark.release
def test_an_object_that_is_deleted_after_a_failover_is_uploaded_again() -> None:
    with Cluster() as cluster, closing(BucketClient(use_bucket(cluster))) as client:
        cluster.ctl('set', 'blob-grace', '1s')
        wait_for(lambda: client.size('owner'), 'a round claims the empty prefix', 60, .2)
        storage, data = cluster.client(), content()
        transaction, (oid,) = begin(storage, data)
        storage.tpc_vote(transaction)
        first, = client.list('blobs/')
        cluster.kill(cluster.master)
        cluster.restart(cluster.master)
        wait_for(lambda: client.size(first.key) is None, 'it is deleted', 60, .2)
        tid = storage.tpc_finish(transaction)
        assert reference_of(storage, oid, tid).key != first.key
        assert read(cluster.client(), (oid, tid)) == data


@pytest.mark.release
def test_an_import_opens_only_what_the_bucket_lacks(cluster: Cluster, store: FaultyStore) -> None:
    storage, known, hold = cluster.client(), content(), Hold()
    commit(storage, known=known)
    contents, first = [known, content(), content()], u64(storage.lastTransaction()) + 1

    def batch(number: int, data: bytes, digest: bytes) -> list[Any]:
        blob = ForeignBlob(lambda: pytest.fail('opened') if data is known else io.BytesIO(data),
                           len(data), digest)
        return [(first + number, ' ', b'', b'', b'', [(9999, b'pickle', None)], {9999: blob})]
    store.inject(hold, 'PUT')
    with ThreadPoolExecutor(1) as pool:
        importing = pool.submit(list, storage.import_transactions(
            batch(i, data, sha256(data).digest()) for i, data in enumerate(contents[:0:-1])))
        assert all(hold.arrived.acquire(timeout=30) for _ in range(2))
        other = use_bucket(cluster, above=ABOVE)        # no transaction is open yet
        hold.release()
        assert importing.result() == [first, first + 1]
    later = references.scan(storage.internals, start=first)
    assert {it.reference.bucket for it in later} == {other.id}
    assert read(storage, (p64(9999), p64(first + 1))) == contents[1]

    commit(storage, known=known)
    first = u64(storage.lastTransaction()) + 1
    with pytest.raises(BrokenData, match='has other content'):
        list(storage.import_transactions([batch(0, known, sha256(known).digest()),
                                          batch(1, content(), bytes(32))]))
    assert storage.lastTransaction() == p64(first)
    assert len(list(storage._blobs.buckets.client(other.id).list('blobs/'))) == 3


@pytest.mark.release
def test_a_fork_and_an_interrupt_during_an_upload(cluster: Cluster, store: FaultyStore) -> None:
    storage, hold, data = cluster.client(), Hold(), content()
    store.inject(hold, 'PUT', times=1)
    transaction, _ = begin(storage, content())
    assert hold.arrived.acquire(timeout=30)
    place = literal_eval(result(*in_child(lambda: commit(storage, child=data)['child'])))

    def interrupt() -> None:
        raise KeyboardInterrupt
    with alarms(in_our_code) as alarm, pytest.raises(KeyboardInterrupt):
        alarm(interrupt, .1)
        storage.tpc_vote(transaction)
    storage.tpc_abort(transaction)
    storage.sync()
    assert read(storage, place) == data


EXITING = """
import atexit, os, sys
atexit.register(lambda: print(commit(storage, last=b'last' * 100)['last']))
from ZODB.Connection import TransactionMetaData
from neo.client.Storage import Storage
from neo.tests.zodb.blob_calls import commit
storage, transaction = Storage(*sys.argv[1:3], blob_dir=sys.argv[3]), TransactionMetaData()
storage.tpc_begin(transaction)
with open(storage.temporaryDirectory() + '/new', 'wb') as file:
    file.write(os.urandom(200))
storage.storeBlob(storage.new_oid(), bytes(8), b'pickle', file.name, '', transaction)
sys.stdin.read()
"""


@pytest.mark.release
def test_an_upload_does_not_delay_the_exit(cluster: Cluster, store: FaultyStore,
                                           tmp_path: Path) -> None:
    """An exit handler can still commit a blob."""
    hold = Hold()
    store.inject(hold, 'PUT', times=1)
    with subprocess.Popen([sys.executable, '-c', EXITING, cluster.masters, cluster.name, tmp_path],
                          cwd=ROOT, text=True, stdin=PIPE, stdout=PIPE, stderr=PIPE) as process:
        assert hold.arrived.acquire(timeout=60)
        place, errors = process.communicate(timeout=25)
    assert not errors and read(cluster.client(), literal_eval(place)) == b'last' * 100


def test_undo_history_and_pack(cluster: Cluster, store: FaultyStore) -> None:
    """Behind zc.zlibstorage, with a second database in the same transaction."""
    before, after = content(), content()
    with Cluster(admin=True) as source:
        use_bucket(source, new_prefix()._replace(endpoint=store.endpoint))
        storage, databases = source.client(), dict[str, Any]()
        db = ZODB.DB(ZlibStorage(storage), databases=databases)
        ZODB.DB(cluster.client(), database_name='other', databases=databases)
        with db.transaction() as connection:
            blob = connection.root()['blob'] = Blob(before)
            connection.transaction_manager.savepoint()
            connection.get_connection('other').root()['blob'] = Blob(before)
        with db.transaction() as connection, connection.root()['blob'].open('w') as file:
            file.write(after)
        undone = blob._p_oid, storage.lastTransaction()
        with db.transaction() as connection:
            db.undo(db.undoLog()[0]['id'], connection.transaction_manager.get())
        assert len(storage.history(blob._p_oid, 9)) == 3
        assert 3 == len(list(references.scan(storage.internals)))
        db.pack()
        found, = references.scan(storage.internals)
        assert found.reference.digest == sha256(before).digest() and store.count('PUT') == 3
        with pytest.raises(POSKeyError):
            read(source.client(), undone)
        assert read(source.client(), (blob._p_oid, p64(found.tid))) == before
        usage = storage.usage()
        usage.count_current(lambda *_: None)
        assert usage.classes['ZODB.blob.Blob'].current > len(before)
        assert ', in s3://' in source.ctl('inspect', blob._p_oid.hex())[0]


@pytest.mark.release
def test_neomigrate_both_ways(tmp_path: Path) -> None:
    data, path = content(), str(tmp_path / 'Data.fs')
    with closing(FileStorage(path, blob_dir=str(tmp_path / 'blobs'))) as source:
        place = commit(source, blob=data)['blob']
    with Cluster(admin=True) as cluster:
        bucket = use_bucket(cluster)
        assert neomigrate(*into(cluster, path, '-b', tmp_path / 'blobs'))[0] == 0
        assert not cluster.client()._history.has_chunks()
        back = '-s', cluster.masters, '-c', cluster.name, '-d', tmp_path / 'Back.fs'
        assert 'the source has blobs' in neomigrate(*back)[2]
        assert neomigrate(*back, '-b', tmp_path / 'back')[0] == 0
        with closing(BucketClient(bucket)) as client:
            client.delete([it.key for it in client.list('blobs/')])
        lost = *back[:-1], tmp_path / 'Lost.fs', '-b', tmp_path / 'lost'
        assert 'does not exist' in neomigrate(*lost)[2]
        status, _, errors = neomigrate(*lost, '--lost-blobs')
        assert status == 0 and 'has 1 blob without a file' in errors, errors
        status, _, errors = neomigrate(*back[:5], tmp_path / 'State.fs', '-b', tmp_path / 'state',
                                       '--lost-blobs', '--no-history')
        assert status == 0 and 'has 1 blob without a file' in errors, errors
    with closing(FileStorage(str(tmp_path / 'Back.fs'), blob_dir=str(tmp_path / 'back'))) as copy:
        assert read(copy, place) == data


@pytest.mark.release
def test_a_standby_reads_and_after_its_promotion_writes(tmp_path: Path) -> None:
    with Cluster(name='paris') as paris, Cluster(name='lyon', admin=True, start=False) as lyon:
        lyon.admin = lyon.daemon(
            'neoadmin', 'admin', '--bind', lyon.admin_port, '--upstream-cluster', paris.name,
            '--upstream-masters', paris.masters, '--rescue-dir', tmp_path)
        lyon.start()
        lyon.wait_running()
        bucket, first, second = use_bucket(paris), content(), content()
        place = commit(paris.client(), first=first)['first']
        catch_up(lyon, u64(place[1]))
        storage = lyon.client()
        assert storage.isReadOnly() and read(storage, place) == first
        lyon.ask(STOP, 30)
        place = commit(lyon.client(), second=second)['second']
        storage.sync()
        assert read(storage, place) == second and reference_of(storage, *place).bucket == bucket.id

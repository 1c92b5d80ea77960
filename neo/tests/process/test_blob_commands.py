"""What an operator does with a bucket: set it, move blobs, and check it."""
import json
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
from ZODB.Connection import TransactionMetaData
from ZODB.POSException import UndoError
from ZODB.utils import p64

from ...bucket.names import BLOBS, Reference, marker_key
from ...bucket.prefix import BucketClient
from ...bucket.s3 import ATTEMPTS
from ...cli.confirmation import is_terminal
from ...client.blobs.record import wrap_reference
from ...cluster.table.blob_settings import url_of
from ...jobs.blob_upkeep.moving import Move
from ...jobs.blob_upkeep.probing import probe
from ...jobs.bucket_deletion import ownership
from ...protocol.limits import BLOB_CHUNK
from ...protocol.types import Bucket
from ...scripts import neoctl
from ...standby.rescue import rescue
from ...standby.rescued import MISSING_BLOBS, rescues
from .. import bucket_faults as faults
from ..advice import advised
from ..backup.sites import Site, address, succeeds
from ..buckets import new_prefix, server
from ..consenting import with_yes
from ..daemons import DEADLINE, Cluster, sync_with_primary
from ..fetching import fetch
from ..migrate.endpoints import client_target

LARGE = bytes(range(256)) * (BLOB_CHUNK // 100)


class Operator(Site):

    def __init__(self, cluster: Cluster, directory: Path, capsys: Any) -> None:
        super().__init__(cluster, directory)
        self._capsys = capsys

    def ctl(self, *words: str, status: int = 0) -> str:
        typed = words if is_terminal() else with_yes(*words)
        found = neoctl.main(['-a', str(self.cluster.admin_port), *typed])
        said = ''.join(self._capsys.readouterr())
        assert found == status, said
        return said

    def use(self, bucket: Bucket, *options: str, status: int = 0) -> str:
        return self.ctl('set', 'blob-store', url_of(bucket), '--endpoint', bucket.endpoint,
                        *options, status=status)

    def refusal(self, bucket: Bucket) -> str:
        before = self.settings(), objects(bucket._replace(name='neo'))
        line, = self.use(bucket, status=1).splitlines()
        assert (self.settings(), objects(bucket._replace(name='neo'))) == before
        return line

    def settings(self) -> Any:
        return self.cluster.describe().table.policies.blobs

    def blobs(self) -> dict[int, bytes | None]:
        self.storage.sync()
        return {oid: blob for oid, (_, _, blob) in self.contents().items() if oid}

    def places(self) -> dict[int, bytes | None]:
        sync_with_primary(self.storage)
        return {oid: (found := self.storage._reads.blob(oid, tid).reference) and found.bucket
                for oid, (tid, _, _) in self.contents().items() if oid}


@cache
def own_client() -> Any:
    """Return one client for all tests: it takes longer to make than many requests."""
    return server().client()


def objects(bucket: Bucket, start: str = '') -> list[str]:
    """Return the keys.  The test's own credentials and address do not depend on its faults."""
    listing = own_client().list_objects_v2(Bucket=bucket.name,
                                           Prefix='%s/%s' % (bucket.prefix, start))
    return [it['Key'].removeprefix(bucket.prefix + '/') for it in listing.get('Contents', ())]


@pytest.fixture
def site(tmp_path: Path, capsys: Any) -> Iterator[Operator]:
    server()
    with Cluster(admin=True) as cluster:
        yield Operator(cluster.wait_running(), tmp_path, capsys)


@pytest.fixture
def store() -> Iterator[faults.FaultyStore]:
    with faults.FaultyStore(server().endpoint) as store:
        yield store


def refuses_ranges(exchange: faults.Exchange) -> None:
    if 'Range' in exchange.headers:
        faults.error(501, 'NotImplemented')(exchange)


def ignores_md5(exchange: faults.Exchange) -> None:
    exchange.forward()
    if b'BadDigest' in exchange.answer:
        exchange.status, exchange.answer = 200, b''


@pytest.mark.release
def test_a_store_that_cannot_be_used_changes_nothing(site: Operator, store: faults.FaultyStore,
                                                     monkeypatch: pytest.MonkeyPatch) -> None:
    bucket = new_prefix()._replace(endpoint=store.endpoint)
    said = site.refusal(bucket._replace(name='missing'))
    assert 'NoSuchBucket' in said and said.endswith('create the bucket') and 'retries' not in said
    assert 'the bucket name' in site.refusal(bucket._replace(endpoint=store.endpoint + '/neo'))
    for method, path, fault, said in [
            ('PUT', '', faults.denied, 'PutObject'), ('DELETE', '', faults.denied, 'DeleteObject'),
            ('GET', 'list-type', faults.denied, 'ListObjects'),
            ('HEAD', '', faults.denied, 'HeadObject'),
            ('POST', 'delete', faults.denied, 'DeleteObjects'),
            ('POST', 'uploads', faults.error(501, 'NotImplemented'), 'CreateMultipartUpload'),
            ('PUT', 'partNumber=1', faults.error(413, 'EntityTooLarge'), 'UploadPart'),
            ('GET', '/blobs/', refuses_ranges, 'NotImplemented'),
            ('GET', '/blobs/', faults.corrupt_answer, 'other data than'),
            ('GET', 'continuation-token', faults.denied, 'ListObjects'),
            ('GET', '/.neo-probe', faults.denied, 'GetObject'),
            ('GET', '/.neo-probe', faults.error(404, 'NoSuchKey'), 'strong consistency')]:
        store.inject(fault, method, path)
        assert said in site.refusal(bucket)
        store.heal()
    with monkeypatch.context() as changed:
        changed.setenv('AWS_SECRET_ACCESS_KEY', 'wrong')
        said = site.refusal(bucket)
        assert 'SignatureDoesNotMatch' in said and 'Correct the AWS credentials' in said
        changed.delenv('AWS_ACCESS_KEY_ID')
        assert 'AWS_ACCESS_KEY_ID' in site.refusal(bucket)
    with monkeypatch.context() as changed:
        changed.setitem(sys.modules, 'boto3', None)
        assert 'neo-zodb[s3]' in site.use(bucket, status=1)
    with closing(BucketClient(bucket)) as client:
        client.put('holiday.jpg', b'foreign')
    assert 'is not empty' in site.refusal(bucket)
    assert site.ctl('print', 'blobs') == 'setting    all blobs are in the cluster\n'
    store.inject(ignores_md5, 'PUT')
    assert 'wrong checksum' in site.use(new_prefix()._replace(endpoint=store.endpoint))


@pytest.mark.release
@pytest.mark.parametrize('method, path', [('GET', '?uploads'), ('DELETE', 'uploadId')])
def test_the_probe_abandons_an_upload(store: faults.FaultyStore, method: str, path: str) -> None:
    with closing(BucketClient(new_prefix()._replace(endpoint=store.endpoint))) as client:
        store.inject(faults.denied, method, path)
        assert 'lifecycle rule' in probe(client, 30)
        store.heal()
        assert not probe(client, 30) and not any(client.unfinished())


@pytest.mark.release
def test_a_move_outlasts_a_failed_request(site: Operator, store: faults.FaultyStore) -> None:
    """Its threads have nothing else to do, so no circuit breaker releases them."""
    site.use(new_prefix()._replace(endpoint=store.endpoint), '--above', '0')
    site.commit({0: b'root'}, {1: b'blob'})
    site.ctl('set', 'blob-store', 'cluster')
    store.inject(faults.away, 'GET', '/blobs/', times=2 * ATTEMPTS - 1)
    assert 'moved 1 blob' in site.ctl('blobs', 'move')


@pytest.mark.release
def test_a_prefix_has_one_owner(site: Operator, capsys: Any) -> None:
    bucket = new_prefix()
    bucket = bucket._replace(prefix=bucket.prefix + '/main')
    assert site.use(bucket, '--above', '2').startswith('new blobs above 2 go to ' + url_of(bucket))
    assert site.ctl('set', 'blob-store', url_of(bucket)).endswith(' at %s\n' % bucket.endpoint)
    assert '\nblobs      new blobs above 2 go to' in site.ctl('print', 'summary')
    site.commit({0: b'root 1'}, {1: LARGE})
    site.back_up()
    stored = objects(bucket, BLOBS)
    with Cluster(admin=True, name='heir') as cluster:
        heir = Operator(cluster.wait_running(), site.directory, capsys)
        assert 'belongs to another cluster, named test' in heir.refusal(bucket)
        assert 'is inside' in heir.refusal(bucket._replace(prefix=bucket.prefix + '/a/b'))
        assert 'is not empty' in heir.refusal(bucket._replace(prefix=bucket.prefix[:-5]))
        assert 'has no bucket' in succeeds('--restore', site.folder, *address(cluster))
        assert not heir.settings().buckets and heir.blobs() == {1: LARGE}
        heir.truncate(0)
        assert 'deletion is suspended' in heir.use(bucket, '--take-over')
        assert 'has no bucket' not in succeeds('--restore', site.folder, *address(cluster))
        assert heir.places() == site.places() and objects(bucket, BLOBS) == stored
        shown, = json.loads(heir.ctl('print', 'blobs', '--json'))['buckets']
        assert shown['owner']['is_this_cluster']
        assert [it['holder'] for it in shown['pins']] == ['cluster test']
        with closing(BucketClient(bucket)) as client:   # condemned under the first generation
            client.put(marker_key(Reference(b'', sha256(LARGE).digest(), 0).key, 'old'), b'')
        heir.commit({}, {1: LARGE})
    assert '  owner    another cluster, named heir' in site.ctl('print', 'blobs')


def test_blobs_move_everywhere_and_can_still_be_undone(site: Operator) -> None:
    blobs = {1: LARGE, 2: b'', 3: b'small', 4: b'the second content', 5: LARGE}
    site.commit({0: b'root 1 2 3 4'}, {**blobs, 4: b'the former content'})
    first = site.commit({}, {4: b'the first  content'})
    second = site.commit({}, {4: blobs[4]})
    site.commit({5: None})
    del blobs[5]
    one, other = new_prefix(), new_prefix()
    site.use(one, '--above', '5')
    importer = client_target('test', site.cluster.client())
    assert not list(importer.write([]))         # as `neomigrate --follow` between two transactions
    assert 'could not continue after a move' in site.ctl('blobs', 'move', status=1)
    assert 'would move 2 blobs' in site.ctl('blobs', 'move', '-n') and not objects(one, BLOBS)
    importer.close()
    said = site.ctl('blobs', 'move')
    assert 'moved 2 blobs' in said and 'keeps 5 older revisions' in said
    id = site.settings().current
    assert site.places() == {1: id, 2: None, 3: None, 4: id} and site.blobs() == blobs
    assert 'moved' not in site.ctl('blobs', 'move') and len(site.storage.undoLog()) == 4
    with pytest.raises(UndoError):
        site.commit({}, undo=first)
    site.commit({}, undo=second)
    blobs[4] = b'the first  content'
    site.use(other, '--above', '0')
    assert {it['place']: it['blobs'] for it in json.loads(
        site.ctl('blobs', 'move', '--json'))['moved']} == {url_of(one): 1, 'cluster': 2}
    site.ctl('set', 'blob-store', 'cluster')
    assert 'moved 3 blobs' in site.ctl('blobs', 'move')
    site.commit({}, undo=first)
    blobs[4] = b'the former content'
    site.pack()
    assert 'history keeps' not in site.ctl('blobs', 'move')
    assert set(site.places().values()) == {None} and site.blobs() == blobs


def during(store: faults.FaultyStore, method: str, path: str, command: Callable[[], Any],
           meanwhile: Callable[[], object]) -> Any:
    """Return the result of the command, one of whose requests waits for `meanwhile`."""
    hold = faults.Hold()
    store.inject(hold, method, path, times=1)
    with ThreadPoolExecutor() as pool:
        result = pool.submit(command)
        try:
            assert hold.arrived.acquire(timeout=DEADLINE)
            meanwhile()
        finally:
            hold.release()
        return result.result()


@pytest.mark.release
def test_a_move_yields_to_applications_and_resumes(site: Operator,
                                                   store: faults.FaultyStore) -> None:
    site.commit({0: b'root 1 3 4'}, {oid: b'blob %d' % oid for oid in range(1, 6)})
    bucket = new_prefix()._replace(endpoint=store.endpoint)
    site.use(bucket, '--above', '0')
    store.inject(faults.denied, 'PUT')
    assert 'Run the same command to continue' in site.ctl('blobs', 'move', status=1)
    store.heal()
    store.inject(faults.corrupt_answer, 'GET', '/blobs/')
    assert 'could not move 5 blobs' in site.ctl('blobs', 'move', status=1)
    store.heal()
    assert set(site.places().values()) == {None}

    def meanwhile() -> None:
        site.commit({2: None}, {1: b'rewritten'})
        site.pack()
        for cached in Path(storage._blobs.folder.path).glob('*/???/*.blob'):
            cached.unlink()             # as the cache does with a blob that exceeds its limit
    storage = site.cluster.client()
    move = Move(storage)
    during(store, 'GET', '/blobs/', move.run, meanwhile)
    assert move.moved.blobs.total() == 2 and not move.left.blobs
    assert not list(Path(storage._blobs.folder.path).rglob('*.blob'))
    assert site.blobs() == {1: b'rewritten', 3: b'blob 3', 4: b'blob 4'}


@pytest.mark.release
def test_check_finds_what_is_missing_or_damaged(site: Operator, store: faults.FaultyStore,
                                                monkeypatch: pytest.MonkeyPatch) -> None:
    bucket = new_prefix()._replace(endpoint=store.endpoint)
    site.use(bucket, '--above', '0')
    shared = site.commit({0: b'root 1 2 3'})
    old = site.commit({}, {oid: b'blob %d' % oid for oid in (1, 2, 3)})
    keys = {oid: site.storage._reads.blob(oid, old).reference.key for oid in (1, 2, 3)}
    last = site.commit({}, {1: b'newer'})
    assert 'sizes of 4 objects' in site.ctl('blobs', 'check')
    with closing(BucketClient(bucket)) as client:
        client.delete([keys[1]])
        client.put(keys[2], b'short')
        client.put(keys[3], b'BLOB 3')
        said = site.ctl('check', ':', status=1)
        assert '%s: missing; needed by blob 0x1 at %#018x (an older' % (keys[1], old) in said
        assert '%s: wrong size; needed by blob 0x2 at %#018x\n' % (keys[2], old) in said
        assert 'damaged: 2 of 4' in said and 'To repair' in said
        found = json.loads(site.ctl('blobs', 'check', '--contents', '--json', status=1))
        assert {it['problem'] for it in found['faults']} == {'missing', 'wrong size', 'corrupt'}
        for oid in 2, 3:
            client.put(keys[oid], b'blob %d' % oid)

    site.folder.mkdir()
    path = Path(rescue(site.cluster.client(), shared, last, str(site.folder)))
    assert (path / MISSING_BLOBS).read_text().startswith('0x1 %#018x ' % old)
    assert len(list(path.rglob('*.blob'))) == 3 and MISSING_BLOBS in rescues(path)[0].problem

    def meanwhile() -> None:
        site.commit({}, {2: b'uploaded during the listing'})
        site.pack()
    assert 'none is missing' in during(
        store, 'GET', 'list-type', lambda: site.ctl('blobs', 'check', '--contents'), meanwhile)
    storage, transaction = site.storage, TransactionMetaData()
    storage.tpc_begin(transaction)
    storage._commits.store(transaction, p64(9), None, b'pickle', lambda record: wrap_reference(
        record, 1, Reference(bytes(8), bytes(32), 0)))
    storage.tpc_vote(transaction)
    storage.tpc_finish(transaction)
    assert 'id %s was NOT checked' % bytes(8).hex() in site.ctl('blobs', 'check', status=1)
    monkeypatch.delenv('AWS_ACCESS_KEY_ID')
    assert url_of(bucket) + ' was NOT checked' in site.ctl('blobs', 'check', status=1)
    assert 'cannot be read' in site.ctl('print', 'blobs', status=1)


def copy_prefix(old: Bucket, new: Bucket) -> None:
    with closing(BucketClient(old)) as source, closing(BucketClient(new)) as copy:
        for key in objects(old):
            copy.put(key, source.get(key))


@pytest.mark.release
def test_a_prefix_that_is_set_before_it_is_copied(site: Operator) -> None:
    old, early, copy = [new_prefix() for _ in range(3)]
    site.use(old, '--above', '0')
    site.commit({}, {1: b'before'})
    assert 'is not a copy' in site.use(early)
    site.commit({}, {2: b'in between'})
    copy_prefix(old, early)
    said = site.use(early, status=1)
    assert 'copy to an unused prefix' in said
    with closing(BucketClient(early)) as client:
        client.delete([ownership.OWNER])
    site.ctl(*advised(said, '`neoctl set blob-store %s --take-over`', 'ownership.py'))
    copy_prefix(old, copy)
    site.use(copy)
    with closing(BucketClient(old)) as client:
        client.delete(objects(old))
    site.ctl('blobs', 'check', '--contents')


@pytest.mark.release
def test_a_copy_of_a_prefix_takes_its_place(site: Operator) -> None:
    old, new = new_prefix(), new_prefix()
    site.use(old, '--above', '0')
    tid = site.commit({}, {1: b'blob'})
    assert fetch(site.storage.blob_url(p64(1), p64(tid))).body == b'blob'
    with closing(BucketClient(old)) as source, closing(BucketClient(new)) as copy:
        copy.put(ownership.OWNER, source.get(ownership.OWNER))
        assert 'lacks 1 object' in site.refusal(new)
        for key in objects(old):
            copy.put(key, source.get(key))
        source.delete(objects(old))
    assert 'are now read from the new location' in site.use(new)
    assert [it.prefix for it in site.settings().buckets] == [new.prefix]
    assert site.settings().suspended
    assert Path(site.cluster.client().loadBlob(p64(1), p64(tid))).read_bytes() == b'blob'
    sync_with_primary(site.storage)
    assert fetch(site.storage.blob_url(p64(1), p64(tid))).body == b'blob'
    site.ctl('blobs', 'resume')
    with closing(BucketClient(new)) as client:
        client.delete([ownership.OWNER])
    assert 'has lost its object `owner`' in site.refusal(new)
    assert 'deletion is suspended' in site.use(new, '--take-over')
    assert '  owner    this cluster' in site.ctl('print', 'blobs')

"""Advice about buckets, with real daemons and a real S3 server."""
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from ZODB.Connection import TransactionMetaData
from ZODB.utils import p64

from neo.bucket.names import BLOBS
from neo.bucket.prefix import BucketClient
from neo.client.blobs.record import wrap_reference
from neo.client.exception import BucketRefused
from neo.cluster.table.blob_settings import bucket_of, url_of
from neo.history.facts import ClusterFacts
from neo.jobs.bucket_deletion import ownership, pins
from neo.protocol.limits import MAX_BUCKETS
from neo.protocol.packets import ForgetBucket

from ..backup.sites import BLOB, address, contents, fails, succeeds
from ..buckets import new_prefix, use_bucket
from ..daemons import Cluster, wait_for
from ..process.test_blob_commands import Operator, objects
from . import advised

pytestmark = pytest.mark.long
CONTENT = b'a photo'
ROUNDS = 80                     # at most
POLL = .2                       # seconds; a round starts a process, so it takes longer


@pytest.fixture
def store() -> Iterator[BucketClient]:
    with closing(BucketClient(new_prefix())) as client:
        yield client


@pytest.fixture
def site(store: BucketClient, tmp_path: Path, capsys: Any) -> Iterator[Operator]:
    """Object 1 is a blob in `store`."""
    with Cluster(admin=True) as cluster:
        site = Operator(cluster.wait_running(), tmp_path, capsys)
        site.use(store.bucket, '--above', '0')
        site.storage.sync()
        site.commit({0: b'root 1'}, {1: CONTENT})
        yield site


@pytest.fixture
def heir(tmp_path: Path, capsys: Any) -> Iterator[Operator]:
    with Cluster(admin=True, name='heir') as cluster:
        yield Operator(cluster.wait_running(), tmp_path, capsys)


def download(site: Operator) -> bytes | None:
    with closing(site.cluster.client()) as storage:
        return contents(storage, 2)[1][2]


def problem(site: Operator) -> str:
    return ''.join(it.problem for it in site.cluster.describe().policies if it.name == 'blob-grace')


@pytest.mark.release
def test_a_missing_object(site: Operator, store: BucketClient) -> None:
    key, = objects(store.bucket, BLOBS)
    store.delete([key])
    site.ctl('set', 'blob-grace', '1s')
    wait_for(lambda: 'lacks' in problem(site), 'a round misses the object', interval=POLL)
    checks = [
        advised(problem(site), '%s lacks %s: run `neoctl blobs check`'),
        advised(site.ctl('check', '0:'), 'were not checked: run `neoctl blobs check`'),
        advised(fails(site.folder, *address(site.cluster)), '%s. Run `neoctl blobs check`')]
    for check in checks:
        assert key + ': missing; needed by blob 0x1' in site.ctl(*check, status=1)
    store.put(key, CONTENT)
    assert 'none is missing' in site.ctl(*checks[0])
    wait_for(lambda: not problem(site), 'a round finds the object', interval=POLL)
    site.ctl('set', 'blob-grace', '7d')
    site.back_up()
    assert site.restored()[1][2] == CONTENT


@pytest.mark.release
@pytest.mark.parametrize('mishap', ['lost', 'lost with the pins', 'replaced'])
def test_the_owner_object(site: Operator, store: BucketClient, mishap: str) -> None:
    owner = ownership.read(store)
    assert owner
    store.delete([ownership.OWNER])
    if mishap == 'replaced':
        ownership.write(store, owner._replace(bucket=bytes(8)))
    said = site.ctl('print', 'blobs', status=1)
    if mishap == 'lost with the pins':
        store.delete(objects(store.bucket, pins.PINS))
        with pytest.raises(BucketRefused) as refusal:
            ownership.claim(store, owner)       # the first step of a round
        said = str(refusal.value)
    if 'delete that object' in said:
        store.delete([ownership.OWNER])
    assert 'none is missing' in site.ctl(*advised(said, 'run `neoctl blobs check`', 'ownership.py'))
    site.ctl(*advised(said, 'then `neoctl set blob-store %s --take-over`'))
    assert '  owner    this cluster' in site.ctl('print', 'blobs')
    assert ownership.read(store) == owner and download(site) == CONTENT


@pytest.mark.release
def test_a_prefix_that_another_cluster_owns(site: Operator, store: BucketClient) -> None:
    owner = ownership.read(store)
    assert owner
    ownership.write(store, owner._replace(cluster='lost', cluster_id=bytes(len(owner.cluster_id))))
    resume = advised(site.ctl('blobs', 'suspend'), 'from buckets until `neoctl blobs resume`')
    assert resume == advised(site.ctl('resume'), 'since %s, until `neoctl blobs resume`')
    assert 'named lost, so this cluster deletes nothing' in site.ctl(*resume, status=1)
    assert not site.settings().suspended
    site.ctl('set', 'blob-grace', '1s')
    wait_for(lambda: 'deletes nothing' in site.ctl('print', 'summary'), 'a round finds the owner',
             interval=POLL)
    site.ctl(*advised(site.ctl('print', 'summary'),
                      'for good, run `neoctl set blob-store %s --take-over`'))
    assert site.ctl(*resume).startswith('deletion resumes')
    wait_for(lambda: 'owned by this cluster' in site.ctl('print', 'summary'), 'rounds continue',
             interval=POLL)
    assert download(site) == CONTENT


@pytest.mark.release
def test_an_upload_that_a_copy_of_the_prefix_has_missed(site: Operator,
                                                        store: BucketClient) -> None:
    with closing(BucketClient(new_prefix())) as copy:
        copy.put(ownership.OWNER, store.get(ownership.OWNER))
        check = advised(site.use(copy.bucket, '--force'), 'new location. Run `neoctl blobs check`')
        key, = objects(store.bucket, BLOBS)
        assert copy.url(key) + ': missing' in site.ctl(*check, status=1)
        copy.put(key, store.get(key))
    site.ctl(*check)
    store.delete(objects(store.bucket))
    assert download(site) == CONTENT


@pytest.mark.release
def test_a_reference_to_an_unknown_bucket(site: Operator, heir: Operator,
                                          store: BucketClient) -> None:
    reference = site.storage._reads.blob(1, site.contents()[1][0]).reference
    storage, transaction = heir.storage, TransactionMetaData()
    storage.tpc_begin(transaction)
    storage._commits.store(transaction, p64(1), None, BLOB,
                           lambda record: wrap_reference(record, len(CONTENT), reference))
    storage.tpc_vote(transaction)
    storage.tpc_finish(transaction)
    with pytest.raises(BucketRefused) as refusal:
        download(heir)
    url = url_of(store.bucket)
    words = advised(str(refusal.value), 'know: add it with `neoctl set blob-store URL`', URL=url)
    assert words == advised(heir.ctl('blobs', 'check', status=1),
                            'location: add it with `neoctl set blob-store URL`', URL=url)
    words += '--endpoint', store.bucket.endpoint
    assert 'add --take-over' in heir.ctl(*words, status=1)
    heir.ctl(*words, '--take-over')
    assert 'none is missing' in heir.ctl('blobs', 'check') and download(heir) == CONTENT


@pytest.mark.release
def test_a_restore_into_a_cluster_without_a_bucket(site: Operator, heir: Operator) -> None:
    first = site.cluster.describe().last_tid
    site.commit({}, {2: b'a later one'})
    site.back_up()
    restoring, bucket = ('--restore', site.folder, *address(heir.cluster)), new_prefix()
    said = succeeds(*restoring, '--at', hex(first))
    assert 'If this is a restore drill, let it continue' in said
    ClusterFacts(heir.storage).mark_restore(True)      # as if it had been stopped there
    heir.ctl(*advised(said, 'stop this command and run `neoctl set blob-store URL`',
                      URL=url_of(bucket)), '--endpoint', bucket.endpoint, '--above', '0')
    assert 'has no bucket' not in succeeds(*restoring)
    assert len(objects(bucket, BLOBS)) == 1
    assert contents(heir.cluster.client(), site.OIDS) == site.contents()


@pytest.mark.release
def test_too_many_prefixes(site: Operator) -> None:
    first = site.settings().current
    fillers = [use_bucket(site.cluster) for _ in range(MAX_BUCKETS - 2)]
    site.use(new_prefix())
    for filler in fillers:              # a forgotten prefix counts, but it gets no rounds
        site.cluster.ask(ForgetBucket(filler, False, False))
    bucket = new_prefix()
    site.ctl(*advised(site.use(bucket, status=1), 'empty one with `neoctl blobs move`'))
    site.pack()
    assert site.places()[1] != first and 'history keeps' not in site.ctl('blobs', 'move', '-n')
    site.ctl('set', 'blob-grace', '1s')
    # Prefixes take turns, each round starts a process, and the emptied prefix needs three rounds
    # or more: to condemn, to delete and to forget.  So the time limit is for each round.
    for _ in range(ROUNDS):
        settings = site.settings()
        if not bucket_of(settings, first):
            break
        wait_for(lambda seen=settings: site.settings() != seen, 'a round begins or ends', 60, POLL)
    assert not bucket_of(site.settings(), first)
    site.use(bucket)
    assert download(site) == CONTENT

"""Each row as a real client sees it, with N and 10 N objects on two storages.

test_cluster.py counts the fsyncs, and the round trip between the primary and the storages.
"""
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from math import ceil, log2
from pathlib import Path
from typing import Any

import pytest
from BTrees.Length import Length
from ZODB.tests.StorageTestBase import zodb_pickle, zodb_unpickle
from ZODB.utils import p64, u64, z64

from ...client.commit.undo import id_of
from ...client.importing.batcher import WINDOW
from ...protocol.limits import KiB, MiB
from ..bucket_faults import FaultyStore
from ..buckets import new_prefix, server, use_bucket
from ..daemons import Cluster
from ..zodb.calls import begin, commit
from ..zodb.reading import frozen
from .meter import Cost
from .sites import HOT, STATES, Site
from .table import CHECKED, checks, documented

N = 30
K = 2                   # storages
CACHE = 20 * MiB
# For timers, and for what the interpreter caches.
SPARE_CALLS = 5000
SPARE_BLOCKS = 250
CHANGE = 4              # blocks per object in the bounded list of recent changes

Sites = list[Site]


@pytest.fixture(scope='module', params=[
    pytest.param(state, marks=() if state == 'undone' else pytest.mark.release)
    for state in STATES])
def sites(request: Any) -> Iterator[Sites]:
    with ExitStack() as stack:
        sites = [Site(stack.enter_context(Cluster(K, partitions=K)), request.param, size, size)
                 for size in (N, 10 * N)]
        for site in sites:
            site.wait_for_readers()
        yield sites


def linear(blocks: int = 0) -> Callable[[Callable[[Site], Cost]], Callable[[Sites], None]]:
    """Run a test on both sites, and compare the costs that it returns.  The client may retain so
    many `blocks` of memory per object."""
    def decorate(measure: Callable[[Site], Cost]) -> Callable[[Sites], None]:
        def test(sites: Sites) -> None:
            try:
                small, large = map(measure, sites)
            finally:
                for site in sites:
                    site.cluster.close_clients()
            assert large.calls <= 12 * small.calls + SPARE_CALLS
            assert large.retained <= max(small.retained, 0) + blocks * 9 * N + SPARE_BLOCKS
        return test
    return decorate


def expect(cost: Cost, trips: int, **sent: int) -> Cost:
    assert (cost.trips, dict(cost.sent)) == (trips, sent)
    return cost


def changes(site: Site) -> list[tuple[bytes, bytes, bytes]]:
    return [(oid, site.serial, b'new') for oid in site.oids]


def additions(site: Site, storage: Any, data: bytes = b'new') -> list[tuple[bytes, bytes, bytes]]:
    return [(storage.new_oid(), z64, data) for _ in site.oids]


def test_each_row_has_a_test() -> None:
    assert documented() == CHECKED


@checks('`loadBefore`, `loadSerial`: cache hit', '0')
@linear()
def test_cache_hits(site: Site) -> Cost:
    storage = site.client(CACHE)

    def read() -> None:
        site.read(storage, site.oids)
        for oid in site.oids:
            storage.loadSerial(oid, site.serial)
    read()
    return expect(site.meter(read), 0)


@checks('The same: cache miss; any `load`', '1')
@linear()
def test_cache_misses(site: Site) -> Cost:
    storage = site.client()
    expect(site.meter(storage.load, site.oids[-1]), 1, Load=1)
    expect(site.meter(storage.loadSerial, site.oids[-2], site.serial), 1, reader=1)
    storage = site.client()
    return expect(site.meter(site.read, storage, site.oids), site.size, reader=site.size)


@pytest.mark.release
@pytest.mark.parametrize('size', [100, pytest.param(1000, marks=pytest.mark.release)])
def test_a_page_takes_as_few_round_trips_in_each_state(size: int) -> None:
    trips = {}
    for state in STATES:
        with Cluster() as cluster:
            site = Site(cluster, state, size, 0)
            site.wait_for_readers()
            storage = site.client(CACHE, read_ahead=True)
            trips[state] = site.meter(site.read, storage, site.oids).trips
    assert trips == dict.fromkeys(STATES, trips['fresh'])
    assert 0 < trips['fresh'] <= 2 + size / 100


@checks('`prefetch`, any number of objects', '0 awaited')
@linear(blocks=8)
def test_prefetch(site: Site) -> Cost:
    storage = site.client(CACHE)

    def read() -> None:
        storage.prefetch(site.oids, site.before)
        site.read(storage, site.oids)
    return expect(site.meter(read), 0, reader=K)


@checks('`lastTransaction`', '0')
@linear()
def test_last_transaction(site: Site) -> Cost:
    storage = site.client()
    return expect(site.meter(lambda: [storage.lastTransaction() for _ in site.oids]), 0)


@checks('`sync`', '1')
@linear()
def test_sync(site: Site) -> Cost:
    storage = site.client()
    cost = site.meter(lambda: [storage.sync() for _ in site.oids])
    return expect(cost, site.size, Sync=site.size)


@checks('`history(size)`', '2 per 256 revisions')
@linear()
def test_history(site: Site) -> Cost:
    pages = ceil(site.size / 256)
    cost = site.meter(site.client().history, HOT, site.size)
    return expect(cost, 2 * pages, ObjectHistory=pages, ListTransactions=site.size)


@checks('`iterator`', 'streamed')
@linear()
def test_iterator(site: Site) -> Cost:
    storage = site.client()
    cost = site.meter(lambda: list(map(list, storage.iterator(None, site.last))))
    return expect(cost, 2, ListTransactions=K, ListRecords=K)


@checks('`record_iternext`', 'streamed')
@linear(blocks=12)      # the rest of the pages
def test_record_iternext(site: Site) -> Cost:
    storage = site.client()
    cost = site.meter(lambda: [storage.record_iternext(oid) for oid in site.oids[:-K]])
    assert cost.trips == 1 and cost.sent.total() <= 2 * K       # the next pages are prefetched
    return cost


@checks('`undoLog`', '3 per page')
@linear()
def test_undo_log(site: Site) -> Cost:
    storage = site.client()
    expect(site.meter(storage.undoLog), 3, FindEarlier=K, ListTransactions=K, ListRecords=K)
    pages = ceil(log2(site.size / 20 + 1)) + 1      # one to find the end
    for accepts in lambda entry: entry['size'], None:
        cost = site.meter(storage.undoLog, 0, site.size, accepts)
        assert cost.trips <= 3 * pages and cost.sent.total() <= 3 * pages * K
    return cost


@checks('`new_oid`, `tpc_begin`', '0')
@linear()
def test_ids(site: Site) -> Cost:
    storage = site.client()

    def take() -> None:
        for _ in range(site.size // 10):
            for _ in range(10):
                assert core.oids.left and core.ttids.left
                storage.new_oid()
                storage.tpc_abort(begin(storage))
            storage.sync()              # any refill arrives before this answer
    core = storage._access.core
    return expect(site.meter(take), site.size // 10, Sync=site.size // 10)


@checks('`store`', '0')
@linear(blocks=8)
def test_store(site: Site) -> Cost:
    data = bytes(16 * KiB)
    storage = site.client()
    transaction = begin(storage)
    cost = site.meter(lambda: [storage.store(oid, site.serial, data, '', transaction)
                               for oid in site.oids])
    assert cost.trips == 0 and cost.sent.keys() <= {'Store'}
    assert cost.sent['Store'] == pytest.approx(site.size / 16, abs=K + 1)
    return cost


@checks('`tpc_vote`', '1')
@linear(blocks=8)
def test_vote(site: Site) -> Cost:
    storage = site.client()
    return expect(site.meter(storage.tpc_vote, begin(storage, *changes(site))), 1, Vote=K)


@checks('`tpc_abort`', '0')
@linear()
def test_abort(site: Site) -> Cost:
    storage = site.client()
    transaction = begin(storage, *changes(site))
    storage.tpc_vote(transaction)
    return expect(site.meter(storage.tpc_abort, transaction), 0, Abort=K)


@checks('`tpc_finish`', '2')
@linear(blocks=CHANGE)
def test_finish(site: Site) -> Cost:
    storage = site.client()
    transaction = begin(storage, *additions(site, storage))
    storage.tpc_vote(transaction)
    return expect(site.meter(storage.tpc_finish, transaction), 1, Finish=1)


@checks('A complete commit on one storage', '3')
@linear(blocks=CHANGE)
def test_commit(site: Site) -> Cost:
    storage = site.client()
    stores = [store for store in additions(site, storage) if u64(store[0]) % K]
    return expect(site.meter(commit, storage, *stores), 2, Vote=1, Finish=1)


@checks('A resolvable conflict', '1')
@linear(blocks=20)
def test_conflicts(site: Site) -> Cost:
    storage = site.client(CACHE)
    stores = additions(site, storage, zodb_pickle(Length(1)))
    base = commit(storage, *stores)
    stores = [(oid, base, zodb_pickle(Length(2))) for oid, _, _ in stores]
    commit(site.client(), *stores)
    storage.sync()
    cost = site.meter(storage.tpc_vote, begin(storage, *stores))
    assert cost.sent.pop('reader', 0) <= (K + 1 if site.size > 30 * K else 0)
    assert cost.sent.pop('Store') <= site.size / 5      # a batch is also sent after some time
    assert cost.sent == {'Vote': K}
    return cost


@checks('Many resolvable conflicts', 'up to 3 more per batch')
@pytest.mark.parametrize('count, cache, has_bases, loads', [
    (1, CACHE, True, 0),
    (500, CACHE, True, 2 * K),
    (500, CACHE, False, 4 * K),
    (500, 200 * KiB, False, 50),        # too small for one batch
    (10, 0, False, 20)])
def test_conflicts_are_loaded_in_batches(count: int, cache: int, has_bases: bool,
                                         loads: int) -> None:
    with Cluster(K, partitions=K) as cluster:
        site = Site(cluster, 'fresh', N, 0)
        site.wait_for_readers()
        storage = site.client(cache)
        other = site.client()
        creator = storage if has_bases else other
        oids = [creator.new_oid() for _ in range(count)]
        stores = []
        for start in range(0, count, 50):       # so that the serials differ
            some = oids[start:start + 50]
            base = commit(creator, *[(oid, z64, zodb_pickle(Length(1))) for oid in some])
            stores += [(oid, base, zodb_pickle(Length(2))) for oid in some]
        for start in range(0, count, 50):
            commit(other, *stores[start:start + 50])
        transaction = begin(storage, *stores)
        cost = site.meter(storage.tpc_vote, transaction)
        assert cost.sent['reader'] + cost.sent['Load'] + cost.sent['LoadSome'] <= loads
        if count == 1:
            assert cost.sent.keys() == {'Vote', 'Store'}
        tid = storage.tpc_finish(transaction)
        for oid in oids:
            assert zodb_unpickle(storage.loadSerial(oid, tid))() == 3


@checks('`undo`', '2 or more')
@linear(blocks=8)
def test_undo(site: Site) -> Cost:
    storage = site.client()
    cost = site.meter(storage.undo, id_of(u64(site.serial)), begin(storage))
    return expect(cost, 2, ListTransactions=1, PrepareUndo=K)


@checks('`restore`, with `tpc_begin(tid)` and `tpc_finish`', '0 awaited')
@linear(blocks=20)
def test_restore(site: Site) -> Cost:
    storage = site.client()
    oid = storage.new_oid()
    first = u64(storage.lastTransaction()) + 1

    def restore(start: int, count: int) -> None:
        for tid in map(p64, range(start, start + count)):
            transaction = begin(storage, tid=tid)
            storage.restore(oid, tid, b'restored', '', None, transaction)
            storage.tpc_vote(transaction)
            storage.tpc_finish(transaction)
    restore(first, 1)
    storage.sync()
    with frozen(*[daemon.pid for daemon in site.cluster.storages]):     # nothing can be awaited
        cost = site.meter(restore, first + 1, site.size)
    assert cost.sent['Vote'] <= WINDOW * K
    assert storage.load(oid)[1] == p64(first + site.size)
    return cost


@checks('Importing a batch (`neomigrate`, `copyTransactionsFrom`)', '3')
@linear(blocks=CHANGE)
def test_import(site: Site) -> Cost:
    storage = site.client()
    first = u64(storage.lastTransaction()) + 1
    batch = [(tid, ' ', b'', b'', b'', [(u64(storage.new_oid()), b'imported', None)])
             for tid in range(first, first + site.size)]
    cost = site.meter(lambda: list(storage.import_transactions([batch])))
    assert cost.sent == {'Vote': K, 'Finish': 1}
    return cost


def store_blob(site: Site, storage: Any, size: int) -> tuple[Cost, bytes, bytes]:
    """Commit a blob; return the cost of `storeBlob`, the oid and the tid."""
    path = Path(storage.temporaryDirectory(), 'new')
    path.write_bytes(os.urandom(size))
    oid = storage.new_oid()
    transaction = begin(storage)
    cost = site.meter(storage.storeBlob, oid, z64, b'pickle', str(path), '', transaction)
    storage.tpc_vote(transaction)
    return cost, oid, storage.tpc_finish(transaction)


@checks('`storeBlob`', '0')
@linear(blocks=2)       # 20 per chunk, to store it again
def test_store_blob(site: Site) -> Cost:
    chunks = site.size // 10
    cost, _, _ = store_blob(site, site.client(), chunks * 255 * KiB)
    return expect(cost, 0, Store=chunks - K)        # the votes carry the last ones


@checks('`loadBlob`, `openCommittedBlobFile`: cached file', '0')
@linear()
def test_cached_blob(site: Site) -> Cost:
    storage = site.client()
    _, oid, tid = store_blob(site, storage, site.size * KiB)

    def read() -> None:
        for _ in site.oids:
            storage.loadBlob(oid, tid)
            storage.openCommittedBlobFile(oid, tid).close()
    return expect(site.meter(read), 0)


@checks('The same: no cached file', '1 + size / 4 MiB')
@linear()
def test_uncached_blob(site: Site) -> Cost:
    chunks = site.size // 10
    _, oid, tid = store_blob(site, site.client(), chunks * 255 * KiB)
    storage = site.client(CACHE)
    assert site.meter(storage.loadSerial, oid, tid).trips == 1
    cost = site.meter(storage.loadBlob, oid, tid)
    assert cost.sent == {'reader': chunks} and cost.ahead == min(chunks, 16)
    return cost


@checks('`storeBlob` or `loadBlob` of a blob in a bucket', '0; 1')
@pytest.mark.release
def test_blobs_in_a_bucket() -> None:
    with Cluster(admin=True) as cluster, FaultyStore(server().endpoint) as store:
        site = Site(cluster, 'fresh', N, 0)
        site.wait_for_readers()
        use_bucket(cluster, new_prefix()._replace(endpoint=store.endpoint))
        cluster.options['wait_timeout'] = 600   # a client repeats the requests to a slow store
        writer = site.client()
        reader = site.client()
        for size, parts in (3 * MiB, 1), (30 * MiB, 4):
            store.requests.clear()
            cost, oid, tid = store_blob(site, writer, size)
            expect(cost, 0)
            assert (store.count('GET', 'list-type'), store.count('PUT')) == (1, parts)
            reader.sync()
            expect(site.meter(reader.loadBlob, oid, tid), 1, reader=1)
            assert store.count('GET', '/blobs/') == parts

"""Read-ahead through real readers: the round trips that cold clients need."""
import random
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest
import transaction
import ZODB
from persistent.mapping import PersistentMapping
from zc.zlibstorage import ZlibStorage
from ZODB.utils import p64, u64, z64

from ...client.load.loads import LoadObject
from ...client.load.request import MANY_CHANGED, Request
from ..counting import calls_of
from ..daemons import Cluster, wait_for
from .calls import commit

OBJECTS = 6000


@pytest.fixture(scope='module')
def site() -> Iterator[tuple[Cluster, list[bytes]]]:
    """A cluster with compressed objects that refer to nothing, and their oids."""
    with Cluster(storages=3, replicas=1) as cluster:
        db = ZODB.DB(ZlibStorage(cluster.client()))
        with db.transaction() as connection:
            objects = [PersistentMapping(text='text %d ' % i * 20) for i in range(OBJECTS)]
            for it in objects:
                connection.add(it)
        oids = [it._p_oid for it in objects]
        db.close()
        yield cluster, oids


def trips(site: Any, numbers: Any) -> int:
    """Load these objects with a new client, and return how often it had to wait."""
    cluster, oids = site
    db = ZODB.DB(ZlibStorage(cluster.client()))
    try:
        connection = db.open(transaction.TransactionManager())
        with calls_of(Request.choose_reader) as waits:
            for number in numbers:
                assert connection.get(oids[number])['text'] == 'text %d ' % number * 20
        return len(waits)
    finally:
        db.close()


def test_a_page_that_another_client_has_rendered(site: Any) -> None:
    page = random.Random(1).sample(range(0, OBJECTS, 16), 300)
    assert trips(site, page) > 100
    wait_for(lambda: trips(site, page) <= 10, 'the readers to learn the trail')


def test_consecutive_objects(site: Any) -> None:
    assert 0 < trips(site, range(3000, 4000)) <= 50


def test_a_full_cache_learns_what_is_read_ahead(site: Any) -> None:
    writer = site[0].client()
    oids = [writer.new_oid() for _ in range(3400)]      # other tests must not find their trails
    commit(writer, *[(oid, z64, bytes(100)) for oid in oids])
    storage = site[0].client(cache_size=800_000)
    before = p64(u64(storage.lastTransaction()) + 1)
    for oid in sorted(oids[:2000] * 4) + oids[2000:2400] + oids[2600:] * 3:
        storage.loadBefore(oid, before)
    earlier = storage.cache_statistics()
    for oid in oids[2600:]:
        storage.loadBefore(oid, before)
    assert storage.cache_statistics()['reused'] - earlier['reused'] == 800


@pytest.mark.parametrize('kind', ['long transaction', 'historical connection'])
def test_an_old_snapshot_keeps_read_ahead_and_caching(site: Any, kind: str) -> None:
    writer = site[0].client()
    oids = [writer.new_oid() for _ in range(400)]
    first = commit(writer, *[(oid, z64, b'old') for oid in oids])
    storage = site[0].client()
    storage._access.ready().core.changes._most = 100
    second = commit(writer, *[(oid, first, b'new') for oid in oids[::2]])
    wait_for(lambda: storage.lastTransaction() == second, 'the invalidation')
    if kind == 'historical connection':
        storage = site[0].client()
    wait_for(lambda: all(map(storage._access.core.links.reach, ('S1', 'S2', 'S3'))), 'links')

    def misses(tid: bytes, expected: list[Any]) -> int:
        earlier = storage.cache_statistics()['misses']
        assert [storage.loadBefore(oid, p64(u64(tid) + 1)) for oid in oids] == expected * 200
        return int(storage.cache_statistics()['misses'] - earlier)
    old = [(b'old', first, second), (b'old', first, None)]
    assert misses(first, old) <= 40 and misses(first, old) == 0
    assert misses(second, [(b'new', second, None), old[1]]) <= 40


def test_consecutive_objects_without_readers(site: Any) -> None:
    cluster, oids = site
    storage = cluster.client()
    links = storage._access.core.links
    wait_for(lambda: not links.missing(['S1', 'S2', 'S3']), 'links')
    for id in 'S1', 'S2', 'S3':
        links.connected_to(id).readers = None   # as with `readers = 0`
    before = (int.from_bytes(storage.lastTransaction(), 'big') + 1).to_bytes(8, 'big')
    with calls_of(LoadObject.sent) as requests:
        for oid in oids[:2000]:
            storage.loadBefore(oid, before)
    assert 0 < len(requests) <= 100


def test_without_read_ahead_each_load_is_one_request_to_a_reader(site: Any) -> None:
    with calls_of(LoadObject.__init__) as unexpected:
        cluster, oids = site
        storage = cluster.client(read_ahead=False)
        before = (int.from_bytes(storage.lastTransaction(), 'big') + 1).to_bytes(8, 'big')
        wait_for(lambda: all(map(storage._access.core.links.reach, ('S1', 'S2', 'S3'))), 'links')
        for oid in oids[:200]:
            storage.loadBefore(oid, before)
    statistics = storage.cache_statistics()
    assert not unexpected and (statistics['misses'], statistics['along']) == (200, 0)


def test_random_reads_are_cached_one_load_later(site: Any) -> None:
    cluster, oids = site
    storage = cluster.client()
    before = (int.from_bytes(storage.lastTransaction(), 'big') + 1).to_bytes(8, 'big')
    wanted = random.Random(3).sample(oids[1::33], 170)
    with calls_of(Request.choose_reader) as requests:
        loaded = [storage.loadBefore(oid, before) for oid in wanted for _ in range(2)][1::2]
    assert len(requests) <= len(wanted)         # a repeated load needs no second request
    assert storage.cache_statistics()['misses'] == len(requests) - 1
    other = cluster.client(read_ahead=False)
    assert [it[:2] for it in loaded] == [other.load(oid) for oid in wanted]
    misses = storage.cache_statistics()['misses']
    assert [storage.loadBefore(oid, before) for oid in wanted[:-1]] == loaded[:-1]
    assert storage.cache_statistics()['misses'] == misses


def test_an_object_that_was_read_ahead_follows_later_commits(site: Any) -> None:
    cluster, oids = site
    one, other = (ZODB.DB(ZlibStorage(cluster.client())) for _ in range(2))
    manager = transaction.TransactionManager()
    old = one.open(manager)
    for oid in oids[5000:5040]:
        old.get(oid)._p_activate()
    with other.transaction() as connection:
        for oid in oids[5040:5200]:
            connection.get(oid)['changed'] = True
    with one.transaction() as connection:
        assert all('changed' in connection.get(oid) for oid in oids[5040:5100])
    assert not any('changed' in old.get(oid) for oid in oids[5040:5200])
    manager.begin()
    assert all('changed' in old.get(oid) for oid in oids[5040:5200])
    one.close()
    other.close()


def test_objects_that_others_have_changed_come_together(site: Any) -> None:
    cluster, oids = site
    changed = oids[5000::31]
    with (closing(ZODB.DB(ZlibStorage(cluster.client()))) as db,
          closing(ZODB.DB(ZlibStorage(cluster.client()))) as editor):
        for number in range(3):
            with editor.transaction() as connection:
                for oid in changed:
                    connection.get(oid)['number'] = number
            with db.transaction() as connection, calls_of(Request.choose_reader) as waits:
                assert {connection.get(oid)['number'] for oid in changed} == {number}
    assert len(waits) == MANY_CHANGED

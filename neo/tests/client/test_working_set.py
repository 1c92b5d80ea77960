"""What a full cache learns and keeps, however the objects arrive."""
from collections.abc import Sequence
from random import Random

import pytest

from ...client.cache.cache import OVERHEAD, Cache
from .test_cache import check

ENTRIES, BATCH = 1000, 20
DATA = bytes(4000 - OVERHEAD)
HOT, NEW, SCANNED = range(800), range(2000, 2400), range(10_000, 20_000)
WAYS = pytest.mark.parametrize('way', ['alone', 'read ahead', 'prefetched'])


def prefetch(cache: Cache, oids: Sequence[int]) -> None:
    for oid in oids:
        cache.add(oid, 1, None, 0, None, DATA, None, True, True)


def read(cache: Cache, oids: Sequence[int], way: str = 'alone', wasted: int = 0) -> int:
    """Return how many were cached already.  With each one, `wasted` others arrive in vain."""
    reused = cache.hits - cache.along_used
    for start in range(0, len(oids), BATCH):
        batch = oids[start:start + BATCH]
        coming = [other for oid in batch if not cache.knows(oid) for n in range(wasted + 1)
                  if not cache.knows(other := oid + n * 100_000)]
        if way == 'prefetched':
            prefetch(cache, coming)
        elif way == 'read ahead':
            cache.add_guesses([(oid, 1, 0, None, DATA) for oid in coming])
        for oid in batch:
            if entry := cache.holds(oid, 2, 1):
                cache.use(entry)
            else:
                cache.add(oid, 1, None, 0, None, DATA)
    check(cache)
    return int(cache.hits - cache.along_used - reused)


def full(way: str = 'alone') -> Cache:
    cache = Cache(ENTRIES * 4000)
    for _ in range(4):
        read(cache, HOT, way)
    read(cache, range(1000, 1400))
    return cache


@WAYS
@pytest.mark.parametrize('wasted', [0, 3])
@pytest.mark.parametrize('is_saved', [False, True])
def test_a_new_working_set_is_learned_in_two_passes(way: str, wasted: int, is_saved: bool) -> None:
    cache = full()
    if is_saved:
        previous, cache = cache, Cache(cache.max_size)
        for entry in previous.entries():
            cache.put_back(*previous.saved(entry, 1))
    assert [read(cache, NEW, way, wasted) for _ in range(3)][-1] == len(NEW)


@pytest.mark.long
@WAYS
@pytest.mark.parametrize('wasted', [0, 1])
def test_repeated_scans_leave_the_working_set(way: str, wasted: int) -> None:
    cache = full(way)
    for _ in range(2):
        read(cache, SCANNED, way, wasted)
    assert read(cache, HOT) == len(HOT)


def test_a_large_prefetch_stays_until_it_is_used() -> None:
    cache, oids = full(), list(SCANNED[:700])
    prefetch(cache, oids)
    read(cache, NEW)
    Random(1).shuffle(oids)
    read(cache, oids)
    assert cache.along_used == len(oids)


def test_unused_prefetches_leave_in_the_end() -> None:
    cache = full()
    prefetch(cache, SCANNED)
    assert len(cache._prefetched._awaited) <= 3 * ENTRIES
    assert [read(cache, NEW) for _ in range(3)][-1] == len(NEW)


def test_the_statistics_tell_a_useful_cache_from_useful_guesses() -> None:
    cache = Cache(ENTRIES * 4000)
    for reused in 0, len(NEW):
        read(cache, NEW, 'read ahead')
        assert cache.statistics()['reused'] == reused == cache.hits - len(NEW)

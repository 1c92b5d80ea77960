import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ...client.cache.cache import MAX_REVISIONS, OVERHEAD, Cache, Entry, Prefetched, Queue

OIDS = st.integers(0, 5)
OPERATIONS = st.lists(st.one_of(
    st.tuples(st.just('write'), OIDS, st.integers(0, 60)),
    st.tuples(st.just('load'), OIDS, st.integers(0, 20)),
), max_size=200)


def load(cache, oid, before, heard):
    """The Entry, which is used, or None."""
    entry = cache.holds(oid, before, heard)
    if entry is not None:
        cache.use(entry)
    return entry


class History:
    """What is true: all revisions that were ever written."""

    def __init__(self):
        self.last = 1
        self.revisions = {oid: [(1, b'')] for oid in range(6)}

    def write(self, oid, data):
        self.last += 1
        self.revisions[oid].append((self.last, data))

    def before(self, oid, tid):
        """(tid, next tid, data)"""
        below = [i for i, (t, _) in enumerate(self.revisions[oid]) if t < tid]
        if below:
            revisions = self.revisions[oid]
            next_tid = revisions[below[-1] + 1][0] if below[-1] + 1 < len(revisions) else None
            return revisions[below[-1]][0], next_tid, revisions[below[-1]][1]


@pytest.mark.long
@settings(max_examples=300)
@given(OPERATIONS, st.sampled_from([1000, 3000, 10**6]))
def test_what_is_found_is_true(operations, size):
    cache, history = Cache(size), History()
    for what, oid, number in operations:
        if what == 'write':
            history.write(oid, bytes(number))
            if number % 3 == 0:         # a conflict has brought it
                cache.add(oid, history.last, None, 0, None, bytes(number))
            cache.invalidate(oid, history.last)
            if number % 2:              # an own commit
                cache.add(oid, history.last, None, 0, None, bytes(number))
            continue
        before = max(2, history.last + 1 - number)
        true = history.before(oid, before)
        entry = load(cache, oid, before, history.last)
        if entry is not None:
            assert (entry.tid, entry.next_tid, entry.data) == true
        else:
            cache.add(oid, true[0], true[1], 0, None, true[2])
        check(cache)


def test_what_comes_along_unused_does_not_displace_what_is_used():
    cache = Cache(100 * OVERHEAD)
    for oid in range(50):
        cache.add(oid, 1, None, 0, None, b'')
        for _ in range(2):
            load(cache, oid, 2, 1)
    for _ in range(20):
        for oid in range(100, 200):
            cache.add(oid, 1, None, 0, None, b'', None, True)
    check(cache)
    assert all([cache.knows(oid) for oid in range(50)])


def check(cache):
    """Queues and chains hold the same entries, within the limit."""
    chained = []
    for oid, entry in cache.newest.items():
        tids, entries = [], 0
        while entry is not None:
            assert entry.oid == oid and entry.queue is not None
            tids.append(entry.tid)
            chained.append(entry)
            entries += 1
            entry = entry.older
        assert tids == sorted(tids, reverse=True) and entries <= MAX_REVISIONS
    queued = [e for q in (cache._small, cache._main) for e in q.entries if e.queue is q]
    assert {id(e) for e in chained} == {id(e) for e in queued}
    assert len(queued) == len(chained) == len(cache)
    assert cache.size == sum(len(e.data) + OVERHEAD for e in chained) <= cache.max_size


def add(cache, oid, size=700):
    cache.add(oid, 1, None, 0, None, bytes(size))


def hit(cache, oid):
    return load(cache, oid, 2, 5) is not None


def test_a_scan_does_not_drive_out_what_is_used():
    cache = Cache(100 * 1000)
    for _ in range(3):
        for oid in range(50):
            hit(cache, oid) or add(cache, oid)
    for oid in range(1000, 3000):
        hit(cache, oid) or add(cache, oid)
    assert sum(hit(cache, oid) for oid in range(50)) == 50
    check(cache)


def test_what_comes_back_soon_stays():
    cache = Cache(20 * 1000)
    add(cache, 1)
    for oid in range(100, 120):         # it has to go …
        add(cache, oid)
    assert not hit(cache, 1)
    add(cache, 1)                       # … and was known
    for oid in range(200, 300):
        add(cache, oid)
    assert hit(cache, 1)


def test_an_object_that_is_written_all_the_time_has_a_bounded_past():
    cache = Cache(10**6)
    for tid in range(1, 1000):
        cache.invalidate(7, tid)
        cache.add(7, tid, None, 0, None, b'x')
    assert len(cache) == MAX_REVISIONS
    check(cache)
    for tid in range(999, 0, -1):       # older and older snapshots
        cache.add(8, tid, tid + 1, 0, None, b'x')
    assert len(cache) == 2 * MAX_REVISIONS
    check(cache)


def test_too_large_is_not_kept():
    cache = Cache(1000)
    cache.add(1, 1, None, 0, None, bytes(1000))
    assert not len(cache) and not cache.size


def test_clear_and_statistics():
    cache = Cache(10**6)
    add(cache, 1)
    assert hit(cache, 1) and not hit(cache, 2)
    cache.invalidate(1, 9)
    statistics = cache.statistics()
    assert statistics['hits'] == statistics['invalidated'] == 1
    assert statistics['entries'] == 1 and statistics['bytes'] == 700 + OVERHEAD
    cache.clear()
    assert not len(cache) and not cache.size and not hit(cache, 1)
    add(cache, 1)
    check(cache)


def test_what_is_discarded_is_gone():
    cache = Cache(10**6)
    entry = cache.add(1, 1, 5, 0, None, b'1')
    cache.add(1, 5, None, 0, None, b'2')
    cache.discard(entry)
    cache.discard(entry)
    assert load(cache, 1, 5, 9) is None and load(cache, 1, 6, 9).data == b'2'
    check(cache)


def test_only_what_is_current_outlives_a_pack():
    cache = Cache(10**6)
    for oid in range(5):
        cache.add(oid, 1, None, 0, None, b'first')
    for oid in range(3):
        cache.invalidate(oid, 2)
    cache.add(0, 2, None, 0, None, b'second')
    cache.forget_past()
    assert [load(cache, oid, 2, 2) is not None for oid in range(5)] == [False] * 3 + [True] * 2
    assert load(cache, 0, 3, 2).data == b'second' and len(cache) == 3


def test_what_has_come_along_again_and_was_not_used_goes():
    cache = Cache(20 * OVERHEAD)
    for oid in [*range(100), *range(80, 100)] * 3:
        cache.add(oid, 1, None, 0, None, b'', None, True)
    assert len(cache) <= 20 and cache.along_used == 0
    last = max(oid for oid in range(100) if cache.knows(oid))
    assert load(cache, last, 2, 1) and load(cache, last, 2, 1) and cache.along_used == 1


def test_a_loop_that_is_too_large_is_kept_in_part():
    """As pages that are read in turns, half of whose objects fit."""
    cache, objects, hits = Cache(1000 * (100 + OVERHEAD)), 1800, 0
    for i in range(10 * objects):
        oid = i % objects
        if load(cache, oid, 2, 1) is None:
            cache.add(oid, 1, None, 0, None, bytes(100))
        else:
            hits += 1
    assert hits > 10 * objects / 4


def test_peek_gives_the_revision_of_a_snapshot():
    cache = Cache(10**6)
    old = cache.add(1, 3, 5, 0, None, b'old')
    cache.add(1, 8, None, 0, None, b'new')
    found = [cache.peek(1, before) for before in (3, 4, 5, 6, 8, 9)]
    assert [it and it.data for it in found] == [None, b'old', b'old', None, None, b'new']
    assert cache.peek(2, 9) is None
    old.queue.leave(old)                # another thread is evicting it
    assert cache.peek(1, 4) is None and cache.saved(old, 9) is None


def test_an_entry_that_has_left_is_neither_saved_nor_known():
    cache = Cache(10**6)
    entry = cache.add(1, 3, None, 0, None, b'data')
    cache.discard(entry)
    assert cache.saved(entry, 9) is None and not cache.knows(1)


def test_a_revision_that_is_added_again_can_only_gain_an_end():
    cache = Cache(10**6)
    entry = cache.add(1, 3, None, 0, None, b'data')
    for next_tid in 5, None:
        assert cache.add(1, 3, next_tid, 0, None, b'data') is entry and entry.next_tid == 5
    check(cache)


@pytest.mark.parametrize('early', [(8,), (5, 8), (8, 5), (5, 8, 9), (9, 5)])
def test_revisions_that_arrive_before_their_invalidations(early):
    """Conflicts bring them, and need the base too."""
    cache = Cache(10**6)
    base = cache.add(1, 3, None, 0, None, b'base')
    for tid in early:
        cache.add(1, tid, None, 0, None, b'early')
    assert cache.holds(1, 4, 3) is base
    assert cache.holds(1, 5, 3) is None

    next_tids = {3: 5, 5: 8, 8: 9, 9: None}
    for tid in 5, 8, 9:
        cache.invalidate(1, tid)
    for before in range(4, 11):
        if entry := cache.holds(1, before, 9):
            assert entry.tid == max(tid for tid in next_tids if tid < before)
            assert entry.next_tid == next_tids[entry.tid]
    check(cache)


def test_an_object_that_is_too_large_evicts_nothing():
    cache = Cache(10_000)
    add(cache, 1)
    add(cache, 2, 9500)
    assert hit(cache, 1) and not hit(cache, 2)


def test_discarded_entries_do_not_pile_up():
    cache = Cache(10 * OVERHEAD)
    for oid in range(3000):
        cache.discard(cache.add(oid, 1, None, 0, None, b''))
    assert len(cache.entries()) < 1100
    for oid in range(3000):             # eviction skips the holes
        add(cache, oid, 0)
    check(cache)
    assert len(cache._ghosts) < 200


def protected(cache):
    """The oids in the large queue."""
    return [it[0] for entry in cache.entries() if (it := cache.saved(entry, 9)) and it[-2]]


def test_a_new_revision_and_a_saved_one_keep_their_queue():
    cache, later = Cache(10**6), Cache(10**6)
    for oid in 1, 2:
        cache.add(oid, 1, None, 0, None, b'', wanted=oid == 1)
        cache.invalidate(oid, 2)
        later.put_back(*cache.saved(cache.add(oid, 2, None, 0, None, b''), 9))
    assert protected(cache) == protected(later) == [1]


def test_uses_protect_an_entry_for_a_limited_time():
    cache = Cache(10 * OVERHEAD)
    cache.add(0, 1, None, 0, None, b'', wanted=True)
    for _ in range(100):
        hit(cache, 0)
    for oid in range(1, 100):
        cache.add(oid, 1, None, 0, None, b'', wanted=True)
        assert oid > 20 or cache.knows(0)
    assert not cache.knows(0)


def test_a_prefetched_entry_that_has_left_is_not_evicted_again() -> None:
    prefetched, queue = Prefetched(), Queue()
    entries = [Entry(oid, 1, None, 0, None, b'data', None) for oid in range(3)]
    for entry in entries:
        queue.push(entry)
        prefetched.add(entry, queue.alive)
    assert prefetched.pop_done() is entries[0]
    queue.leave(entries[1])
    assert prefetched.pop_done() is entries[2]


@pytest.mark.parametrize('is_used', [False, True])
def test_a_guessed_revision_succeeds_its_predecessor_only_once_it_is_used(is_used):
    cache = Cache(100_000)
    cache.put_back(1, 5, 0, None, b'old', None, True, 1)
    cache.invalidate(1, 6)
    guess = cache.add(1, 6, None, 0, None, b'new', along=True)
    if is_used:
        cache.use(guess)
    for oid in range(2, 200):
        cache.add(oid, 5, None, 0, None, bytes(1000))
    assert (cache.peek(1, 7) is guess) == is_used


def test_guessed_revisions_leave_a_bounded_number_of_ghosts():
    cache = Cache(100_000)
    for oid in range(5000):
        cache.put_back(oid, 5, 0, None, b'old', None, True, 0)
        cache.invalidate(oid, 6)
        cache.add(oid, 6, None, 0, None, b'new', along=True)
    assert len(cache._ghosts) < 2 * len(cache)

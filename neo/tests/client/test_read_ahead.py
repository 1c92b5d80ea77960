"""Round trips and wasted objects that the guesses of read-ahead leave, by pattern of access."""
import random
import sys
import zlib
from array import array
from collections.abc import Callable, Iterable

import pytest

from ...client.cache.cache import Cache, Entry
from ...client.cache.changes import Changes
from ...client.load import read_ahead
from ...client.load.read_ahead import BLOCK, ReadAhead, Walk
from ...protocol.limits import TRAIL
from ...protocol.types import CHUNKS
from ...storage.trails import Trails


class Visitor:
    """One thread with an empty cache, over a database in which every oid exists."""

    def __init__(self, trails: Trails | None = None,
                 record: Callable[[int], bytes] = lambda oid: b'') -> None:
        self.ahead, self.walk = ReadAhead(), Walk()
        self.trails, self.record = trails or Trails(bytearray(2_400_000)), record
        self.cached: dict[int, Entry] = {}
        self.searches = 0

    def loads(self, oids: Iterable[int]) -> tuple[int, int]:
        """Return the number of round trips, and of guesses."""
        trips = guessed = 0
        for oid in oids:
            if oid not in self.cached:
                guesses, last = self.ahead.guess(self.walk, oid, self.cached)
                assert not self.cached.keys() & guesses and oid not in guesses
                self.cached.update({it: Entry(it, 1, None, 0, None, self.record(it), None)
                                    for it in (oid, *guesses)})
                trips, guessed = trips + 1, guessed + len(guesses)
                if last is None:
                    continue
                self.walk.expected = self.trails.after(last)
                self.searches += 1
            self.walk.used.append(self.cached[oid])
        return trips, guessed


def scattered(count: int, seed: int = 1) -> list[int]:
    return random.Random(seed).sample(range(10 ** 8), count)


def trodden(oids: list[int]) -> Trails:
    trails = Trails(bytearray(2_400_000))
    for start in range(0, len(oids), TRAIL - 1):
        trails.remember(array('q', oids[start:start + TRAIL]).tobytes(), lambda oid: True)
    return trails


def test_random_reads_cause_no_guesses() -> None:
    page = scattered(2000, 2)
    visitor = Visitor(trodden(page))
    assert visitor.loads(scattered(2000)) == (2000, 0) and visitor.searches < 250
    assert visitor.loads(page)[0] <= read_ahead.PAUSE + 20


def test_consecutive_oids_come_in_blocks() -> None:
    trips, guessed = Visitor().loads(range(100 * BLOCK))
    assert trips <= 27 and trips + guessed <= 104 * BLOCK


def test_a_known_trail_takes_one_trip_for_each_part() -> None:
    page = scattered(2000)
    trips, guessed = Visitor(trodden(page)).loads(page)
    assert trips <= len(page) // (TRAIL - 1) + 2 and trips + guessed == len(page)


def test_a_trail_is_found_again_after_a_detour() -> None:
    page = scattered(300)
    trips, _ = Visitor(trodden(page)).loads(page[:50] + scattered(10, 2) + page[200:])
    assert trips <= 16


@pytest.mark.parametrize('wrap', [bytes, lambda data: b'.z' + zlib.compress(data)])
def test_references_are_followed(wrap: Callable[[bytes], bytes]) -> None:
    root, *children = scattered(21)
    record = wrap(b''.join([b'C\x08%sq' % oid.to_bytes(8, 'big') for oid in children]))
    assert Visitor(record=lambda oid: record).loads([root, *children]) == (2, 19)


def pairs(oids: list[int]) -> list[int]:
    return [it for oid in oids for it in (oid // 2 * 2, oid // 2 * 2 + 1)]


def test_useless_neighbors_pause_and_resume() -> None:
    visitor = Visitor()
    visitor.loads(pairs(scattered(500)))
    assert visitor.loads(pairs(scattered(1000, 2)))[1] <= 10 * BLOCK
    assert visitor.loads(range(3000))[0] <= 2 * (read_ahead.TRIES + read_ahead.PAUSE)
    assert visitor.loads(range(3000, 3000 + 100 * BLOCK))[0] <= 27


def test_useless_trails_pause_and_a_scan_still_gets_neighbors() -> None:
    """Each pair is loaded together, but the pairs come in a new order."""
    oids = scattered(20_000)
    visitor = Visitor(trodden(oids))
    starts = random.Random(2).sample(range(0, len(oids), 2), 600)
    order = [oid for start in starts for oid in oids[start:start + 2]]
    assert visitor.loads(order)[1] <= 12 * TRAIL
    assert visitor.loads(range(100 * BLOCK))[0] <= 27 + read_ahead.PAUSE


def test_useless_references_pause() -> None:
    visitor = Visitor(record=lambda oid: b''.join(
        [b'C\x08%sq' % it.to_bytes(8, 'big') for it in scattered(40, oid)]))
    assert visitor.loads(scattered(1000))[1] <= 16 * read_ahead.REFERENCES


def test_a_false_trail_yields_only_oids_of_objects() -> None:
    walk = Walk()
    walk.expected = array('q', [5, -3, 6, CHUNKS]).tobytes()
    assert ReadAhead().guess(walk, 5, ()) == ([6], 5)


def test_an_oid_is_found_in_a_trail_only_at_the_start_of_one() -> None:
    walk = Walk()
    walk.expected = array('q', [5 << 8, 0, 77]).tobytes()
    assert ReadAhead().guess(walk, 5, ()) == ([], 5)


class BusySite:
    """A cache of all objects, some of which each commit changes."""

    def __init__(self) -> None:
        self.ahead, self.walk = ReadAhead(), Walk()
        self.cache, self.changes = Cache(10 ** 8), Changes()
        self.tid = 1

    def commit(self, oids: range) -> None:
        self.tid += 1
        for oid in oids:
            self.cache.add(oid, self.tid - 1, self.tid, 0, None, b'')
        self.changes.add(self.tid, oids)

    def guess(self, oid: int, before: int = 0) -> list[int]:
        return list(self.ahead.guess_changes(self.walk, oid, before or self.tid + 1, self.cache,
                                             self.changes))


def test_each_change_of_a_cached_object_is_guessed_once() -> None:
    site = BusySite()
    site.commit(range(5))
    site.changes.add(site.tid, [9])                     # it was never cached
    site.cache.add(4, site.tid, None, 0, None, b'')     # it has been loaded again
    site.commit(range(5, 8))
    assert site.guess(0, before=site.tid) == [1, 2, 3]
    assert site.guess(5) == [6, 7]
    assert site.guess(6) == []


def test_a_large_commit_yields_one_batch() -> None:
    site = BusySite()
    site.commit(range(5000))
    assert len(site.guess(0)) == read_ahead.CHANGED


@pytest.mark.parametrize('used, batches', [(0, range(3, 6)), (20, [150])])
def test_useless_changes_pause(used: int, batches: range) -> None:
    site = BusySite()
    count = 0
    for _ in range(150):
        site.commit(range(101))
        guesses = site.guess(0)
        count += bool(guesses)
        site.walk.used += [site.cache.newest[oid] for oid in guesses[:used]]
    assert count in batches


def test_invalidations_may_arrive_while_the_changes_are_read() -> None:
    changes = Changes()
    changes.add(1, [1])
    changes.add(2, [2])

    def interrupt(frame: object, event: str, argument: object) -> None:
        changes.add(9, [9])
    sys.setprofile(interrupt)           # between any two calls, like a switch of threads
    try:
        found = list(changes.latest(0, 3, 1000))
    finally:
        sys.setprofile(None)
    assert found == [2, 1]

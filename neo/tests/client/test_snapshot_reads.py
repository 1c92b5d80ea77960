"""What a client asks readers for, and which of their answers it believes."""
from array import array
from operator import call
from types import SimpleNamespace
from typing import Any

import pytest

from ...client.cache.cache import StoredRevision
from ...client.cache.changes import Changes
from ...client.load.loader import Loader
from ...client.load.request import ALONE, Request
from ...client.session.access import Session
from ...protocol import limits
from ...protocol.checksum import checksum, matches
from ...protocol.packets import Invalidate, ReadSnapshot
from ...protocol.types import CHUNKS, MAX_ID, Found
from ..counting import calls_of
from .conversation import Conversation


def found(oid: int, tid: int = 5) -> Found:
    return Found(oid, tid, 0, checksum(b'data'), b'data')


def answer(*records: Found, trail: tuple[int, ...] = ()) -> ReadSnapshot.Answer:
    return ReadSnapshot.Answer(records, array('q', trail).tobytes())


class Thread(Conversation):

    def __init__(self, **options: Any) -> None:
        super().__init__(**{'read_ahead': True, **options})
        self.up(last_tid=10)
        self.loader = Loader()
        self.walk = self.loader._thread()
        self.reports: list[Any] = []
        readers = SimpleNamespace(
            now=float, serves=self.serves, tell=lambda *report: self.reports.append(report),
            ask=lambda peer, packet, meanwhile: answer(found(packet.oid)))
        self.session = Session(self.client, SimpleNamespace(end=None, call=call), readers)
        self.without_readers: set[str] = set()

    def serves(self, peer: Any) -> bool:
        return peer.id not in self.without_readers

    def plan(self, oid: int, before: int = 11, expected: tuple[int, ...] = ()) -> Any:
        if expected:
            self.walk.expected = array('q', expected).tobytes()
        request = Request(oid, before)
        request.guess(self.client, self.walk)
        return request if request.choose_reader(self.client, self.serves) else None

    def accept(self, planned: Any, *answers: Any, seconds: float = 0.0) -> Any:
        planned.answer, *planned.other_answers = answers
        planned.seconds = seconds
        needed = planned.accept(self.client, self.walk)
        return needed and (needed.tid, needed.next_tid)

    def peek(self, planned: Any, answered: Any) -> Any:
        planned.answer = answered
        return planned.peek(self.client)

    def loads(self, oid: int) -> None:
        """Run the whole procedure, with a reader that answers at once."""
        self.loader.load(self.session, oid, 11, True)

    def reads(self, oids: range) -> None:
        for oid in oids:
            self.loads(oid)

    def trails(self, is_over: bool = False) -> list[tuple[str, list[int]]]:
        if is_over:
            self.loader.end_trail(self.session)
        reports = self.reports
        self.reports = []
        return [(peer.id, array('q', packet.trail).tolist()) for peer, packet in reports]

    def reconnects(self) -> None:
        self.master.breaks()
        self.connecting.clear()
        self.wait(limits.RECONNECT_DELAY)
        self.up(last_tid=10)


def sent(planned: Any) -> list[tuple[Any, ...]]:
    packets = [(planned.peer, planned.packet), *planned.others]
    return [(peer.id, *packet.values()[1:4]) for peer, packet in packets]


def test_the_needed_object_and_the_guesses_are_cached() -> None:
    t = Thread()
    planned = t.plan(1, expected=(1, 2, 3))
    assert sent(planned) == [('S1', 1, (2, 3), 3)]
    assert t.accept(planned, answer(found(1), found(3), trail=(8, 9))) == (5, None)
    assert t.load(1).done and t.load(3).done and not t.load(2).done
    assert sent(t.plan(8)) == [('S1', 8, (9,), 9)]
    statistics = t.client.cache.statistics()
    assert (statistics['along'], statistics['along_used']) == (1, 1)
    assert sum(t.client.activity.reads.counts) == 1


def test_each_storage_is_asked_for_its_own_partitions() -> None:
    t = Thread(storages=2)
    assert sent(t.plan(2, expected=(2, 3, 4, 5))) == [
        ('S1', 2, (4,), None), ('S2', None, (3, 5), 5)]
    t.without_readers.add('S2')
    assert sent(t.plan(2)) == [('S1', 2, (4,), None)]
    assert t.plan(3) is None


@pytest.mark.parametrize('options', [{'read_ahead': False}, {'cache_size': 0}])
def test_readers_are_used_without_read_ahead(options: dict[str, Any]) -> None:
    t = Thread(**options)
    planned = t.plan(1, expected=(1, 2))
    assert sent(planned) == [('S1', 1, (), None)]
    assert t.accept(planned, answer(found(1))) == (5, None)
    t.reads(range(100, 100_000, 100))
    assert not t.trails(True)


def test_an_object_that_was_cached_before_comes_alone() -> None:
    t = Thread()
    t.reads(range(1, 2))
    t.master.says(Invalidate(12, (1,)))
    t.client.delivered(12)
    assert sent(t.plan(1, 13, expected=(1, 2))) == [('S1', 1, (), None)]


def test_only_announced_snapshots_use_readers() -> None:
    t = Thread()
    assert [t.plan(1, before) is not None for before in (10, 11, 12, MAX_ID)] == [
        True, True, False, False]
    t.master.says(Invalidate(12, ()))
    assert t.plan(1, 13) is None        # ZODB does not know it yet
    t.client.delivered(14)              # late news of a timeline that has ended
    assert t.plan(1, 13) and t.plan(1, 15) is None


def test_prefetched_objects_and_outages_go_to_the_storage() -> None:
    t = Thread()
    t.do('prefetch', [1], 11)
    assert t.plan(1) is None and t.plan(2)
    t.master.breaks()
    assert t.plan(2) is None


def test_a_chunk_is_not_cached() -> None:
    t = Thread()
    t.loads(CHUNKS + 2)
    assert not len(t.client.cache) and not t.walk.uncached


def test_an_answer_may_cross_invalidations() -> None:
    t = Thread()
    planned = t.plan(1, expected=(1, 2, 3))
    t.master.says(Invalidate(12, (1, 2)))
    t.client.delivered(12)
    assert t.accept(planned, answer(found(1), found(2), found(3))) == (5, 12)
    assert t.load(3).done and not t.load(2).done


def test_an_answer_is_dropped_once_the_changes_since_are_forgotten() -> None:
    t = Thread()
    t.client.changes = Changes(1)
    planned = t.plan(1)
    t.master.says(Invalidate(12, (1,)))
    t.master.says(Invalidate(13, (4,)))
    assert t.accept(planned, answer(found(1))) is None and not len(t.client.cache)


def test_an_old_snapshot_is_read_ahead_with_the_end_of_each_revision() -> None:
    t = Thread()
    planned = t.plan(1, 7, expected=(1, 2, 3, 4))
    assert planned.packet.horizon == 11
    t.master.says(Invalidate(12, (1, 3)))
    answered = ReadSnapshot.Answer(tuple(map(found, (1, 2, 3, 4))), b'', (8, 9, None, None))
    assert t.accept(planned, answered) == (5, 8)
    assert [t.client.cache.peek(oid, 7).next_tid for oid in (2, 3, 4)] == [9, 12, None]


def test_an_old_snapshot_is_not_believed_without_the_ends() -> None:
    t = Thread()
    planned = t.plan(1, 7)
    assert t.peek(planned, answer(found(1))) is None
    assert t.accept(planned, answer(found(1))) is None
    t.client.changes.forget(12)
    assert t.accept(planned, ReadSnapshot.Answer((found(1),), b'', (None,))) is None
    assert not len(t.client.cache)


def test_many_changed_objects_are_read_ahead() -> None:
    t = Thread()
    for oid in range(20):
        t.client.cache.add(oid, 5, 8 if oid < 12 else None, 0, None, b'')
    others = [sent(t.plan(oid, expected=tuple(range(20))))[0][2] for oid in range(9)]
    assert others == [()] * ALONE + [(9, 10, 11)]


def test_an_answer_from_before_a_reconnection_is_dropped() -> None:
    t = Thread()
    planned = t.plan(1)
    t.reconnects()
    assert t.accept(planned, answer(found(1))) is None and not len(t.client.cache)


@pytest.mark.parametrize('record', [found(1, 13), found(2), found(1, 5)])
def test_an_impossible_record_is_ignored(record: Found) -> None:
    t = Thread()
    t.master.says(Invalidate(12, (1,)))
    t.client.delivered(12)
    assert t.accept(t.plan(1, 13), answer(record)) is None and not len(t.client.cache)


@pytest.mark.parametrize('trouble', ['none', 'omitted', 'other object', 'too new', 'changed',
                                     'forgotten', 'reconnected'])
def test_an_answer_is_used_before_it_is_cached_only_if_nothing_has_happened(trouble: str) -> None:
    t = Thread()
    planned = t.plan(1)
    if trouble == 'changed':
        t.master.says(Invalidate(12, (1,)))
    elif trouble == 'forgotten':
        t.client.changes.forget(12)
    elif trouble == 'reconnected':
        t.reconnects()
    records = {'omitted': [], 'other object': [found(2)], 'too new': [found(1, 11)]}
    peeked = t.peek(planned, answer(*records.get(trouble, [found(1)])))
    assert peeked == ((5, None, *found(1)[2:], None) if trouble == 'none' else None)


def test_impossible_guesses_are_ignored() -> None:
    t = Thread()
    t.accept(t.plan(1, expected=(1, 2, 3)), answer(found(2, 11), found(3), found(3), found(4)))
    assert list(t.client.cache.newest) == [3] and len(t.client.cache) == 1


def test_guesses_stay_within_the_cache_size_and_may_have_arrived_meanwhile() -> None:
    t = Thread(cache_size=10_000)
    planned = t.plan(1, expected=tuple(range(1, 100)))
    t.reads(range(99, 100))
    assert t.accept(planned, answer(*map(found, range(1, 100)))) == (5, None)
    cache = t.client.cache
    assert len(cache) == len(cache.newest) == 32 and cache.size <= 10_000


def test_guesses_are_kept_although_the_needed_object_is_missing() -> None:
    t = Thread(storages=2)
    assert t.accept(t.plan(2, expected=(2, 3)), None, answer(found(3))) is None
    assert t.load(3).done


def test_a_slow_reader_is_reported() -> None:
    t = Thread()
    t.accept(t.plan(1), answer(found(1)), seconds=1.5)
    assert [(it.oid, it.where) for it in t.client.slow.drain()] == [(1, 'from a reader of S1')]


def test_the_wait_for_a_silent_reader_is_not_blamed_on_the_storage_that_answers() -> None:
    t = Conversation()
    storage, = t.up(last_tid=10)
    t.do('load_before', 1, 11, t.now - 2)
    storage.loads(5)
    assert [it.where for it in t.client.slow.drain()] == ['from S1, after 2.00 s for a reader']


def test_trails_go_to_all_copies_in_parts_that_overlap() -> None:
    t = Thread(storages=2, replicas=1)
    oids = range(0, 100 * (limits.TRAIL + 12), 100)
    t.reads(oids)
    assert t.walk.is_random             # the trail continues although guessing has paused
    first, rest = list(oids[:limits.TRAIL]), list(oids[limits.TRAIL - 1:])
    assert t.trails() == [('S1', first), ('S2', first)]
    t.without_readers.add('S1')
    assert t.trails(True) == [('S2', rest)]
    assert not t.trails(True)


def test_a_trail_that_was_only_followed_is_not_reported() -> None:
    t = Thread()
    oids = range(0, 2000, 100)
    for oid in oids:
        t.walk.expected = array('q', [oid]).tobytes()
        t.loads(oid)
    assert not t.trails(True)


def test_an_intact_answer_does_not_vouch_for_a_corrupt_cache_entry() -> None:
    t = Thread()

    def ask(*request: Any) -> ReadSnapshot.Answer:
        t.accept(t.plan(1), answer(found(1)._replace(data=b'corrupt')))     # by another thread
        return answer(found(1))
    t.session.readers.ask = ask
    assert t.loader.load(t.session, 1, 11).data == b'data'
    assert t.loader.cached(t.session, 1, 11) is None


def test_an_uncached_answer_is_not_reused_for_another_snapshot() -> None:
    t = Thread()
    t.walk.is_random = True
    assert t.loader.load(t.session, 1, 11).tid == 5
    t.session.readers.ask = lambda *request: ReadSnapshot.Answer((found(1, 3),), b'', (5,))
    assert t.loader.load(t.session, 1, 4).tid == 3


def test_a_random_load_is_verified_once() -> None:
    t = Thread()
    t.walk.is_random = True
    with calls_of(matches) as checks:
        assert [t.loader.load(t.session, 1, 11).data for _ in range(2)] == [b'data', b'data']
    assert len(checks) == 1 and not len(t.client.cache)


def test_a_corrupt_random_load_is_never_returned() -> None:
    t = Thread()
    t.walk.is_random = True
    t.session.readers.ask = lambda *request: answer(found(1)._replace(data=b'corrupt'))
    intact = SimpleNamespace(result=StoredRevision(5, None, 0, checksum(b'data'), b'data'))
    t.session.threads.run = lambda *request: intact     # the storage's answer
    assert [t.loader.load(t.session, 1, 11).data for _ in range(2)] == [b'data', b'data']

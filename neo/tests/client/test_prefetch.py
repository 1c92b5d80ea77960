"""Prefetching, and the record of recent changes that dates its answers."""
from typing import Any

import pytest

from ...client.cache.changes import Changes
from ...client.exception import NoObject
from ...protocol import limits
from ...protocol.checksum import checksum
from ...protocol.packets import Conflict, Error, Invalidate, Load, LoadSome, Vote
from ...protocol.types import MAX_ID, ErrorCode, Loaded, ObjectSerial
from .conversation import METADATA, NOT_READY, Conversation, record


def loaded(oid: int, tid: int = 5, next_tid: int | None = None, data: bytes = b'data') -> Loaded:
    return Loaded(oid, tid, next_tid, 0, checksum(data), data)


def tells(storage: Any, *records: Loaded, looked_at: int | None = None, **fields: Any) -> None:
    packet, answer = storage.hears(LoadSome, **fields)
    answer(LoadSome.Answer(records, len(packet.oids) if looked_at is None else looked_at))


def conversation(**options: Any) -> tuple[Conversation, Any]:
    c = Conversation(**options)
    return c, c.up(last_tid=10)


def fetch(c: Conversation, oids: list[int]) -> None:
    c.do('prefetch', oids, 11)


def test_a_prefetched_object_takes_no_message() -> None:
    c, (storage,) = conversation()
    fetch(c, [2, 3])
    tells(storage, loaded(2), loaded(3, 4, 11))
    assert c.load(2).result[:2] == (5, None) and c.load(3).result[:2] == (4, 11)
    assert not storage.heard
    c.do('load_before', 3, 12)          # something newer is there
    storage.hears(Load)


def test_what_has_changed_meanwhile_is_not_current() -> None:
    c, (storage,) = conversation()
    fetch(c, [2, 3])
    c.master.says(Invalidate(12, (2, 7)))
    c.master.says(Invalidate(13, (2,)))
    tells(storage, loaded(2), loaded(3))
    assert c.do('load_before', 2, 12).result[:2] == (5, 12)
    c.client.delivered(13)
    assert c.load(3).done and not c.load(2).done


def test_an_old_snapshot_fills_the_cache_as_well() -> None:
    c, (storage,) = conversation()
    c.master.says(Invalidate(12, (2,)))
    c.master.says(Invalidate(13, (2,)))
    fetch(c, [2, 3])
    tells(storage, loaded(2), loaded(3))
    assert c.do('load_before', 2, 12).result[:2] == (5, 12)
    assert c.do('load_before', 3, 14).done
    assert not c.do('load_before', 2, 13).done


def test_rows_of_other_storages_are_asked_for_at_once() -> None:
    c, (one, two) = conversation(storages=2)
    fetch(c, [1, 3, 4])
    tells(one, loaded(4))
    waits = c.load(3)
    assert not waits.done
    tells(two, loaded(1), loaded(3), oids=(1, 3), before=11)
    assert waits.result[0] == 5 and c.client.completed == [waits]
    assert c.load(1).done and not two.heard and not one.heard
    assert not c.client.operations.unfinished and not c.client.prefetches.coming


@pytest.mark.parametrize('how', ['left out', 'refused', 'lost', 'late'])
def test_who_waits_for_what_does_not_come_asks_itself(how: str) -> None:
    c, (one, two) = conversation(storages=2)
    fetch(c, [1, 3])
    waits = c.load(3)
    if how == 'left out':
        tells(two, loaded(1))
    elif how == 'refused':
        two.refuses(LoadSome, NOT_READY)
    elif how == 'lost':
        two.breaks()
        c.connecting.clear()
        c.wait(limits.RECONNECT_DELAY)
        two = c.meet('S2')
    else:
        c.wait(limits.READ_PATIENCE + 1)
        _, answer = two.hears(LoadSome)
        answer(Error(NOT_READY, 'late, and no harm'))
    two.loads(6, oid=3)
    assert waits.result[0] == 6 and not c.client.prefetches.coming


def test_who_wants_what_is_current_does_not_wait_for_a_snapshot() -> None:
    c, (storage,) = conversation()
    c.do('prefetch', [1], 11)
    storage.hears(LoadSome)
    load = c.do('load_before', 1, MAX_ID)
    storage.loads(12, oid=1)
    assert load.result[0] == 12


def test_broken_data_that_somebody_has_waited_for() -> None:
    c, (storage,) = conversation()
    c.do('prefetch', [1], 11)
    load = c.load(1)
    tells(storage, loaded(1)._replace(data=b'dada'))
    assert load.result[4] == b'dada'
    again = c.do('load_elsewhere', load, 1, 11)
    storage.loads(5, oid=1)
    assert again.result[4] == b'data' and c.load(1).result[4] == b'data'


def test_what_was_lost_before_it_was_heard_of() -> None:
    """An older copy of the database was restored, which has all that this client had heard of."""
    c, (storage,) = conversation()
    c.do('load_before', 1, MAX_ID)
    _, answer = storage.hears(Load)
    answer(Load.Answer(1, 12, None, 0, checksum(b'lost'), b'lost', None))
    c.master.breaks()
    c.connecting.clear()
    c.wait(limits.RECONNECT_DELAY)
    c.welcome(last_tid=11)
    c.catches_up([(11, (9,))])
    c.master.says(Invalidate(14, (7,)))
    c.client.delivered(14)
    assert not c.load(1).done


def test_prefetched_objects_come_together() -> None:
    c, (storage,) = conversation()
    c.do('prefetch', [1, 2, 2, 3], 11)
    c.do('prefetch', [3], 11)
    tells(storage, loaded(1), loaded(2), oids=(1, 2, 3))
    storage.loads(7, oid=3)             # a large one, maybe
    assert [c.load(oid).result[0] for oid in (1, 2, 3)] == [5, 5, 7]
    assert not storage.heard and not c.client.completed


def test_prefetched_objects_stay_in_a_full_cache_until_they_are_used() -> None:
    c, (storage,) = conversation(cache_size=100_000)
    cache, data = c.client.cache, bytes(100)
    for oid in range(1000, 1400):
        entry = cache.add(oid, 5, None, 0, None, data)
        for _ in range(2):
            cache.use(entry)
    c.do('prefetch', range(100), 11)
    tells(storage, *[loaded(oid, data=data) for oid in range(100)])
    assert all(c.load(oid).done for oid in range(100))


def test_a_long_answer_is_continued() -> None:
    c, (storage,) = conversation()
    c.do('prefetch', range(1, 2 * limits.LOADS_AT_ONCE), 11)
    tells(storage, loaded(1), looked_at=1)
    packet, answer = storage.hears(LoadSome)
    assert len(packet.oids) == limits.LOADS_AT_ONCE - 1
    tells(storage, oids=tuple(range(2, limits.LOADS_AT_ONCE + 1)))


def prefetch(c: Conversation, count: int) -> None:
    """As Reads does it."""
    for start in range(0, count, limits.PREFETCHED_AT_ONCE):
        c.do('prefetch', range(start, min(count, start + limits.PREFETCHED_AT_ONCE)), 11)


def test_any_number_of_objects_is_prefetched() -> None:
    c, (storage,) = conversation()
    count, asked = 3 * limits.AHEAD_WINDOW + 10, 0
    prefetch(c, count)
    while storage.heard:
        assert len(c.client.prefetches.coming) <= limits.AHEAD_WINDOW
        packet, answer = storage.hears(LoadSome)
        asked += len(packet.oids)
        answer(LoadSome.Answer(tuple([loaded(oid, data=b'') for oid in packet.oids]),
                               len(packet.oids)))
    assert asked == count and all(c.load(oid).done for oid in range(0, count, 100))


def test_no_more_is_prefetched_than_the_cache_can_hold() -> None:
    c, (storage,) = conversation(cache_size=100_000)
    prefetch(c, 10 * limits.AHEAD_WINDOW)
    assert sum([len(some) for some, _ in c.client.prefetches.later]) <= limits.PREFETCHED_AT_ONCE


def test_what_waits_to_be_prefetched_is_forgotten_with_its_storage() -> None:
    c, (storage,) = conversation()
    prefetch(c, 2 * limits.AHEAD_WINDOW)
    assert c.client.prefetches.later
    storage.breaks()
    assert not c.client.prefetches.later and not c.client.prefetches.coming


@pytest.mark.parametrize('records, looked_at', [
    ([loaded(3)], 2), ([loaded(1, 11)], 2), ([loaded(1, 5, 7)], 2), ([], 0), ([], 3)])
def test_an_answer_that_makes_no_sense(records: list[Loaded], looked_at: int) -> None:
    c, (storage,) = conversation()
    c.do('prefetch', [1, 2], 11)
    waits = c.load(2)
    tells(storage, *records, looked_at=looked_at)
    assert c.closed == [storage.connection] and not waits.done


def test_what_does_not_exist_comes_alone_too() -> None:
    c, (storage,) = conversation()
    c.do('prefetch', [1], 11)
    waits = c.load(1)
    tells(storage)
    while storage.heard:
        storage.refuses(Load, ErrorCode.NO_OBJECT)
    assert isinstance(waits.error, NoObject)


def test_what_is_known_of_changes() -> None:
    changes = Changes(4)
    changes.forget(10)
    changes.add(12, (1, 2))
    changes.add(14, (1,))
    assert changes.since == 11
    assert [changes.after(1, tid) for tid in (10, 11, 12, 13, 14)] == [12, 12, 14, 14, None]
    assert changes.after(2, 12) is None and changes.after(3, 0) is None
    changes.add(16, (1, 3))
    assert changes.since == 13 and changes.after(2, 5) is None and changes.after(1, 5) == 14
    changes.add(18, (1, 2, 3, 4, 5))            # too many
    assert changes.since == 19 and changes.after(1, 5) is None
    changes.add(20, (1,))
    assert changes.after(1, 19) == 20


def test_another_copy_is_asked_where_one_says_nothing() -> None:
    c = Conversation(storages=2, replicas=1)
    storages = c.up(last_tid=10)
    c.do('prefetch', [2], 11)
    silent, = [storage for storage in storages if storage.heard]
    other, = [storage for storage in storages if storage is not silent]
    waits = c.load(2)
    c.wait(limits.READ_PATIENCE + 1)
    assert Load in [type(packet) for packet, _ in other.heard]
    assert not waits.done


def test_without_a_cache_nothing_is_prefetched() -> None:
    c, (storage,) = conversation(cache_size=0)
    c.do('prefetch', [2, 3], 11)
    assert not storage.heard


def test_transactions_without_objects_take_no_memory() -> None:
    changes = Changes(4)
    for tid in range(1, 100):
        changes.add(tid, ())
    changes.add(100, (1,))
    assert len(changes._order) == 1 and changes.since == 0


@pytest.mark.parametrize('heard', [False, True])
def test_who_has_to_merge_has_the_other_revision(heard: bool) -> None:
    c, (storage,) = conversation()
    transaction = c.begin()
    c.do('store', transaction, record(1, 5))
    c.do('vote', transaction, METADATA)
    storage.hears(Vote)
    if heard:
        c.master.says(Invalidate(12, (1,)))
        c.master.says(Invalidate(13, (1,)))
    storage.says(Conflict(transaction.ttid, 0, (ObjectSerial(1, 12),), (loaded(1, 12),)))
    assert c.do('load_before', 1, 13).result[:2] == (12, 13 if heard else None)
    assert not storage.heard and not c.do('load_before', 1, 14).done


def test_nothing_is_fetched_that_is_cached_or_cannot_be() -> None:
    c, (storage,) = conversation()
    c.client.cache.add(1, 5, None, 0, None, b'data')
    fetch(c, [1, 2])
    storage.hears(LoadSome, oids=(2,))
    c.client.cache.max_size = 0
    fetch(c, [3])
    assert not storage.heard


def test_prefetches_wait_for_the_cluster() -> None:
    c = Conversation()
    fetch(c, [1])
    assert len(c.client.operations.unfinished) == 1


def test_an_answer_is_used_only_until_its_request_is_given_up() -> None:
    c, (storage,) = conversation()
    fetch(c, [1])
    request = c.client.prefetches.coming[1]
    request.look(c.client)
    assert not request.done
    c.client.now += limits.READ_PATIENCE
    request.look(c.client)
    tells(storage, loaded(1))
    assert request.done and not c.client.cache.knows(1)

"""What comes along with an object, and what is asked for before anybody needs it."""
from typing import Any

import pytest

from ...client.core.reads.changes import Changes
from ...client.core.reads.read_ahead import MOST, TRIES, WORTH
from ...client.exception import NoObject
from ...protocol import limits
from ...protocol.checksum import checksum
from ...protocol.packets import Conflict, Error, Invalidate, Load, LoadSome, Vote
from ...protocol.types import CHUNKS, MAX_ID, ErrorCode, Loaded, ObjectSerial
from ...protocol.versions import NEO_2_0
from .conversation import METADATA, NOT_READY, Conversation, record


def loaded(oid: int, tid: int = 5, next_tid: int | None = None, data: bytes = b'data') -> Loaded:
    return Loaded(oid, tid, next_tid, 0, checksum(data), data)


def referring(*oids: int) -> bytes:
    return b''.join([b'C\x08%sq' % oid.to_bytes(8, 'big') for oid in oids])


def brings(storage: Any, *around: Loaded, elsewhere: tuple[int, ...] = (), **fields: Any) -> None:
    """Answer a load with these along."""
    load, answer = storage.hears(Load, **fields)
    answer(Load.Answer(load.oid, 5, None, 0, checksum(b'data'), b'data', None, around, elsewhere))


def tells(storage: Any, *records: Loaded, looked_at: int | None = None, **fields: Any) -> None:
    packet, answer = storage.hears(LoadSome, **fields)
    answer(LoadSome.Answer(records, len(packet.oids) if looked_at is None else looked_at))


def conversation(**options: Any) -> tuple[Conversation, Any]:
    c = Conversation(around=30, **options)
    return c, c.up(last_tid=10)


def uses(c: Conversation, oid: int) -> bool:
    """As an application that takes its time.  Was it there?"""
    c.wait(2 * limits.AHEAD_PAUSE)
    return bool(c.load(oid).done)


def test_what_has_come_along_takes_no_message() -> None:
    c, (storage,) = conversation()
    c.load(1)
    brings(storage, loaded(2), loaded(3, 4, 11), around=30)
    assert c.load(2).result[:2] == (5, None) and c.load(3).result[:2] == (4, 11)
    assert not storage.heard
    c.do('load_before', 3, 12)          # something newer is there
    storage.hears(Load)


def test_what_has_changed_meanwhile_is_not_current() -> None:
    c, (storage,) = conversation()
    c.load(1)
    c.master.says(Invalidate(12, (2, 7)))
    c.master.says(Invalidate(13, (2,)))
    brings(storage, loaded(2), loaded(3))
    assert c.do('load_before', 2, 12).result[:2] == (5, 12)
    c.client.delivered(13)
    assert c.load(3).done and not c.load(2).done


def test_an_old_snapshot_fills_the_cache_as_well() -> None:
    c, (storage,) = conversation()
    c.master.says(Invalidate(12, (2,)))
    c.master.says(Invalidate(13, (2,)))
    c.do('load_before', 1, 11)
    brings(storage, loaded(2), loaded(3))
    assert c.do('load_before', 2, 12).result[:2] == (5, 12)
    assert c.do('load_before', 3, 14).done and c.do('load_before', 1, 14).done
    assert not c.do('load_before', 2, 13).done


def test_a_snapshot_that_is_too_old_does_not() -> None:
    c, (storage,) = conversation()
    c.client.changes = Changes(1)
    c.client.changes.forget(10)
    c.master.says(Invalidate(12, (2,)))
    c.master.says(Invalidate(13, (4,)))         # the one before is forgotten
    c.do('load_before', 1, 11)
    brings(storage, loaded(2), loaded(3, 4, 11))
    assert c.do('load_before', 3, 11).done and not c.do('load_before', 2, 11).done


def test_what_is_used_is_followed() -> None:
    """Along a chain, each takes no more than one message, which nobody waits for."""
    c, (storage,) = conversation()
    c.load(1)
    brings(storage, loaded(2, data=referring(3, 4, 1)))
    assert uses(c, 2)
    tells(storage, loaded(3, data=referring(5)), loaded(4), oids=(3, 4))
    assert c.load(2).done and c.load(4).done and not storage.heard
    assert uses(c, 3)
    waits = c.load(5)
    tells(storage, loaded(5, data=referring(6)), oids=(5,))
    assert waits.done and not c.load(6).done
    storage.hears(LoadSome, oids=(6,))
    assert not c.client.ahead.next(c.client.cache, 0, referring(2, 6))


@pytest.mark.parametrize('until', ['one is needed', 'another is needed', 'a pause', 'they are many',
                                   'another snapshot'])
def test_what_is_followed_in_a_hurry_is_asked_for_together(until: str) -> None:
    c, (storage,) = conversation()
    c.load(1)
    brings(storage, loaded(2, data=referring(12)), loaded(3, data=referring(13)), loaded(4),
           loaded(5, data=referring(*range(20, 48))))
    assert c.load(2).done and c.load(3).done and not storage.heard
    if until == 'one is needed':
        waits = c.load(13)
        tells(storage, loaded(12), loaded(13), oids=(12, 13), before=11)
        assert waits.done
    elif until == 'another is needed':
        c.load(7)
        storage.hears(LoadSome, oids=(12, 13))
        storage.hears(Load, oid=7)
    elif until == 'a pause':
        assert uses(c, 4)
        storage.hears(LoadSome, oids=(12, 13))
    elif until == 'they are many':
        assert c.load(5).done
        storage.hears(LoadSome, oids=(12, 13, *range(20, 48)))
    else:
        assert c.do('load_before', 4, 9).done
        storage.hears(LoadSome, oids=(12, 13), before=11)
    assert not storage.heard


def test_what_is_followed_brings_others() -> None:
    c, (storage,) = conversation()
    c.load(1)
    brings(storage, loaded(2, data=referring(3)))
    assert uses(c, 2)
    tells(storage, loaded(3, data=referring(4)), loaded(4), oids=(3,), around=30)
    assert c.load(3).done and c.load(4).done and not storage.heard
    c.do('prefetch', [7], 11)
    storage.hears(LoadSome, around=0)


def test_what_is_followed_brings_nothing_that_may_be_out_of_date_there() -> None:
    c, (one, two) = conversation(storages=2)
    c.load(2)
    brings(one, loaded(4, data=referring(6)))
    assert uses(c, 4)
    tells(one, loaded(6), loaded(1), loaded(8), oids=(6,))
    assert c.load(8).done and not c.load(1).done
    two.hears(Load)


def test_an_object_that_was_here_before_comes_alone() -> None:
    c, (storage,) = conversation()
    c.load(1)
    brings(storage, loaded(2), around=30)
    c.master.says(Invalidate(12, (1,)))
    c.client.delivered(12)
    c.load(1)
    storage.hears(Load, around=0)


def test_rows_of_other_storages_are_asked_for_at_once() -> None:
    c, (one, two) = conversation(storages=2)
    c.load(2)
    brings(one, loaded(4), elsewhere=(1, 3))
    waits = c.load(3)
    assert not waits.done
    tells(two, loaded(1), loaded(3), oids=(1, 3), before=11)
    assert waits.result[0] == 5 and c.client.completed == [waits] or len(c.client.completed) == 2
    assert c.load(1).done and not two.heard and not one.heard
    assert not c.client.operations.unfinished and not c.client.ahead.coming


@pytest.mark.parametrize('how', ['left out', 'refused', 'lost', 'late'])
def test_who_waits_for_what_does_not_come_asks_itself(how: str) -> None:
    c, (one, two) = conversation(storages=2)
    c.load(2)
    brings(one, elsewhere=(1, 3))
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
    assert waits.result[0] == 6 and not c.client.ahead.coming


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


def test_a_storage_that_has_lost_a_row_and_has_not_heard_of_it() -> None:
    """So much was changed in one transaction that it is not known any more what."""
    c, (one, two) = conversation(storages=2)
    c.client.changes = Changes(1)
    c.master.says(Invalidate(12, (1, 3)))
    c.client.delivered(12)
    c.load(2)
    brings(one, loaded(1), loaded(4))
    assert c.load(4).done and not c.load(1).done
    two.hears(Load)


@pytest.mark.parametrize('oid', [1, 2])
def test_what_was_lost_before_it_was_heard_of(oid: int) -> None:
    """An older copy of the database was restored, which has all that this client had heard of."""
    c, (storage,) = conversation()
    c.do('load_before', 1, MAX_ID)
    _, answer = storage.hears(Load)
    answer(Load.Answer(1, 12, None, 0, checksum(b'lost'), b'lost', None, (loaded(2, 12),), ()))
    c.master.breaks()
    c.connecting.clear()
    c.wait(limits.RECONNECT_DELAY)
    c.welcome(last_tid=11)
    c.catches_up([(11, (9,))])
    c.master.says(Invalidate(14, (7,)))
    c.client.delivered(14)
    assert not c.load(oid).done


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
        assert len(c.client.ahead.coming) <= limits.AHEAD_WINDOW
        packet, answer = storage.hears(LoadSome)
        asked += len(packet.oids)
        answer(LoadSome.Answer(tuple([loaded(oid, data=b'') for oid in packet.oids]),
                               len(packet.oids)))
    assert asked == count and all(c.load(oid).done for oid in range(0, count, 100))


def test_no_more_is_prefetched_than_the_cache_can_hold() -> None:
    c, (storage,) = conversation(cache_size=100_000)
    prefetch(c, 10 * limits.AHEAD_WINDOW)
    assert sum([len(some) for some, _ in c.client.ahead.later]) <= limits.PREFETCHED_AT_ONCE


def test_what_waits_to_be_prefetched_is_forgotten_with_its_storage() -> None:
    c, (storage,) = conversation()
    prefetch(c, 2 * limits.AHEAD_WINDOW)
    assert c.client.ahead.later
    storage.breaks()
    assert not c.client.ahead.later and not c.client.ahead.coming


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


def test_what_nobody_uses_does_not_come_any_more() -> None:
    c, (storage,) = conversation()
    asked, oid = [], 0
    for _ in range(2 * TRIES + MOST // 30):
        c.load(oid)
        packet, answer = storage.hears(Load)
        asked.append(packet.around)
        answer(Load.Answer(oid, 5, None, 0, checksum(b''), b'', None, tuple(
            [loaded(oid + i) for i in range(1, 1 + packet.around)])))
        oid += 100
    assert asked.count(30) <= MOST // 30 + 4 and asked[-TRIES:].count(30) == 1
    # It is worth its while again.
    for _ in range(2 * TRIES):
        c.load(oid)
        packet, answer = storage.hears(Load)
        answer(Load.Answer(oid, 5, None, 0, checksum(b''), b'', None, tuple(
            [loaded(oid + i) for i in range(1, 1 + packet.around)])))
        for i in range(1, 1 + packet.around):
            assert c.load(oid + i).done
        oid += 100
    assert packet.around == 30 and WORTH > 1


def test_what_is_here_already_does_not_come_again_and_again() -> None:
    c, (storage,) = conversation()
    asked = []
    for oid in range(100, 100 + 2 * TRIES):
        c.load(oid)
        packet, answer = storage.hears(Load)
        asked.append(packet.around)
        answer(Load.Answer(oid, 5, None, 0, checksum(b''), b'', None, tuple(
            [loaded(i) for i in range(packet.around)])))
    assert asked.count(30) <= MOST // 30 + 4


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
    c = Conversation(around=30, storages=2, replicas=1)
    storages = c.up(last_tid=10)
    c.do('prefetch', [2], 11)
    silent, = [storage for storage in storages if storage.heard]
    other, = [storage for storage in storages if storage is not silent]
    waits = c.load(2)
    c.wait(limits.READ_PATIENCE + 1)
    assert Load in [type(packet) for packet, _ in other.heard]
    assert not waits.done


def test_without_a_cache_nothing_comes_along() -> None:
    c, (storage,) = conversation(cache_size=0)
    c.load(1)
    storage.hears(Load, around=0)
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


# -- what is not read ahead -----------------------------------------------------------------------
def fetch(c: Conversation, oids: Any, wanted: bool = False) -> None:
    c.client.ahead.fetch(c.client, oids, 11, wanted)
    c.act()


def test_a_chunk_of_a_blob_brings_nothing_along() -> None:
    c, _ = conversation()
    assert [c.client.ahead.around(c.client.cache, oid) for oid in (1, CHUNKS)] == [30, 0]


def test_nothing_is_followed_while_reading_ahead_does_not_pay() -> None:
    c, (storage,) = conversation()
    c.client.cache.along += 2 * MOST
    fetch(c, [1])
    storage.hears(LoadSome, around=0)
    assert not c.client.ahead.next(c.client.cache, 0, referring(2))


def test_nothing_is_fetched_that_is_cached_or_cannot_be() -> None:
    c, (storage,) = conversation()
    c.client.cache.add(1, 5, None, 0, None, b'data')
    fetch(c, [1, 2])
    storage.hears(LoadSome, oids=(2,))
    c.client.cache.max_size = 0
    fetch(c, [3])
    assert not storage.heard


@pytest.mark.parametrize('wanted', [False, True])
def test_only_guesses_are_cut_off_at_the_window(wanted: bool) -> None:
    c, _ = conversation()
    fetch(c, range(limits.AHEAD_WINDOW + 1), wanted)
    assert len(c.client.ahead.coming) == limits.AHEAD_WINDOW + wanted


@pytest.mark.parametrize('wanted', [False, True])
def test_only_wanted_objects_wait_for_the_cluster(wanted: bool) -> None:
    c = Conversation(around=30)
    fetch(c, [1], wanted)
    assert len(c.client.operations.unfinished) == wanted


def test_a_storage_of_an_older_release_is_asked_for_one_object_at_a_time() -> None:
    c, (storage,) = conversation()
    c.client.peers[storage.connection].version = NEO_2_0
    fetch(c, [1], True)
    storage.hears(Load, oid=1)


def test_a_guess_that_does_not_come_is_not_asked_for_again() -> None:
    c, (storage,) = conversation()
    fetch(c, [1, 2, 3])
    tells(storage, loaded(1), looked_at=2)
    assert not storage.heard


def test_an_answer_is_used_only_until_its_request_is_given_up() -> None:
    c, (storage,) = conversation()
    fetch(c, [1])
    request = c.client.ahead.coming[1]
    request.look(c.client)
    assert not request.done
    c.client.now += limits.READ_PATIENCE
    request.look(c.client)
    tells(storage, loaded(1))
    assert request.done and not c.client.cache.knows(1)

"""A storage without space: others take what is written, and it catches up when there is room."""
from typing import Any

import pytest

from neo.cluster.placement import Placement
from neo.protocol import limits
from neo.protocol.packets import DiskFull, Filled, Store, Vote
from neo.protocol.types import ErrorCode, Pack
from neo.simulation.engine.memory import MemoryEngine
from neo.storage.pack_slices import PACK

from ..engine import samples
from .filled import SOURCE, Source, cells, copied, fill, put_in_force
from .script import PARTITIONS, ROWS, TTID, Script, record

MiB = limits.MiB
BIG = bytes(3 * MiB)


@pytest.fixture
def script() -> Any:
    """S1 and S2 have all rows; S1 has room for 2 MiB."""
    script: Any = Script(MemoryEngine(capacity=limits.FREE_SPACE_RESERVE + 2 * MiB))
    script.m = script.join()
    script.recover(script.m, cells=cells(1, 1, 'UUUU'))
    script.s2 = Source(script)
    script.a = script.client()
    return script


def room(script: Any, size: int) -> None:
    """So much is free from now on, and that is seen."""
    script.engine.capacity = limits.FREE_SPACE_RESERVE + size
    script.wait(limits.SPACE_INTERVAL)


def left_behind(script: Any) -> None:
    script.a.ask(Store(TTID, (record(1, data=BIG),), ()))
    put_in_force(script, cells(1, 2, 'OOOO'))


def test_the_primary_is_told_and_the_client_does_without(script: Any) -> None:
    answer = script.a.ask(Store(TTID, (record(1, data=BIG),), ()))
    assert answer.error == ErrorCode.NOT_HERE and 'no space for 3.0 MiB' in answer.message
    assert script.m.take(DiskFull)
    # What was on its way does not make it a part of the transaction, nor fail it.
    assert script.a.ask(Store(TTID, (record(2),), ())).error == ErrorCode.NOT_HERE
    assert script.a.ask(Vote(TTID, (), (), (1, 2), ())).error == ErrorCode.NOT_HERE
    assert script.nothing_left()
    script.a.abort(TTID)
    assert not script.node.space.without


def test_the_last_copy_refuses(script: Any) -> None:
    table = cells(1, 2, 'UUUU')
    put_in_force(script, table._replace(rows=(table.rows[0], table.rows[1][:1], *table.rows[2:])))
    assert script.a.ask(Store(TTID, (record(1, data=BIG),), ())).error == ErrorCode.FULL
    assert not script.m.hears(DiskFull)
    assert script.a.ask(Store(TTID, (record(2, data=BIG),), ())).error == ErrorCode.NOT_HERE
    assert script.m.hears(DiskFull)


def test_a_repeated_vote_may_use_the_reserve(script: Any) -> None:
    """Another database may have committed its part."""
    big = record(1, data=BIG), record(2, data=BIG)
    assert type(script.a.ask(Store(TTID + 1, big[:1], (), True))) is Store.Answer
    assert type(script.a.ask(Vote(TTID + 1, big[1:], (), (1, 2), (), (TTID,)))) is Vote.Answer


def test_it_was_full_when_the_other_copy_was_left_behind(script: Any) -> None:
    """Both had refused the same: what is said is what holds for the last copy."""
    script.a.ask(Store(TTID, (record(1, data=BIG),), ()))
    assert 'to the other copies' in script.node.conditions.text
    table = cells(1, 2, 'UUUU')
    put_in_force(script, table._replace(rows=tuple([row[:1] for row in table.rows])))
    assert script.a.ask(Store(TTID + 1, (record(1, data=BIG),), ())).error == ErrorCode.FULL
    assert 'are refused' in script.node.conditions.text


def test_it_comes_back_with_room_for_what_it_missed_and_a_margin(script: Any) -> None:
    left_behind(script)
    script.s2.add(900, 10, record(1, data=BIG))
    room(script, limits.SPACE_BACK - MiB)
    fill(script, 10, *ROWS)
    script.s2.announced()
    assert SOURCE not in script.connecting
    # Now there is enough to begin, and not to be read again.
    room(script, limits.SPACE_BACK + MiB)
    script.s2.connected()
    script.s2.serve()
    assert script.engine.load(1, 1 << 62) and not script.m.hears(Filled)
    room(script, limits.SPACE_BACK + 10 * MiB)
    script.s2.serve()
    assert set(script.m.take(Filled).rows) == set(ROWS)
    put_in_force(script, cells(1, 3, 'UUUU'))
    script.wait(limits.SPACE_INTERVAL)
    assert not script.node.space.full


def test_a_pack_makes_room_there_too(script: Any) -> None:
    base = 0
    for number in range(4):
        script.commit(script.a, script.m, TTID + 10 + number, 100 + number,
                      record(1, base, bytes(MiB // 4)))
        base = 100 + number
    left_behind(script)
    before = script.engine.space().free
    pack = Pack(103, 103, 103)
    put_in_force(script, cells(1, 3, 'OOOO')._replace(packed=pack.tid, last_pack=pack))
    script.slices()
    assert script.engine.space().free >= before + MiB // 2
    # What comes later is packed as well.
    source = script.s2.engine
    for number in range(4):
        script.s2.add(TTID + 10 + number, 100 + number, record(1, data=bytes(MiB // 4)))
    assert samples.pack_all(source, pack, Placement(PARTITIONS), ROWS) == 3
    room(script, 2 * limits.SPACE_BACK)
    copied(script, 110, *ROWS)
    script.slices()
    assert set(script.m.take(Filled).rows) == set(ROWS)
    assert samples.all_records(script.engine) == samples.all_records(source)


def test_what_is_missed_meanwhile_is_no_reason_to_pack_again(script: Any) -> None:
    """It is copied only when there is room: else each commit would cost a look at all that is here,
    and a line in the log."""
    script.commit(script.a, script.m, TTID + 10, 100, record(1))
    left_behind(script)
    pack = Pack(100, 100, 100)
    put_in_force(script, cells(1, 3, 'OOOO')._replace(packed=pack.tid, last_pack=pack))
    script.slices()
    for tid in range(101, 105):
        fill(script, tid, *ROWS)
        assert PACK not in script.node.background
    script.s2.add(TTID + 10, 100, record(1))
    room(script, 2 * limits.SPACE_BACK)
    copied(script, 104, *ROWS)
    assert PACK in script.node.background       # now it is

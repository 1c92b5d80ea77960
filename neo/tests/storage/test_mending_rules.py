"""What a repair may put in or remove, whom it asks and when, and what it tells the primary."""
from typing import Any

import pytest

from neo.cluster.placement import Placement
from neo.protocol.checksum import NO_DATA
from neo.protocol.packets import (ClusterStateChanged, ConditionChanged, CopiedFrom, Error,
                                  ListRecords, ListTransactions)
from neo.protocol.types import Cell, CellState, ClusterState, Encoding, ErrorCode, Pack, Record
from neo.storage.engine.interface import UNREADABLE_TTID, BrokenData
from neo.storage.replication.damage import PLACES
from neo.storage.replication.repair import CONNECT, LATER, UNREADABLE

from .filled import put_in_force
from .script import TTID, Script, record
from .test_mending import connect, same, script

__all__ = ['script']

NOTHING = ListRecords.Answer((), None)


def corrupt(script: Any, tid: int, oid: int | None) -> None:
    script.engine.broken.add((tid, oid))
    script.node.conditions.broken(BrokenData('%s at %s' % (oid, tid), (tid, oid)))
    script.step()


def asked(script: Any, tid: int = 12, oid: int | None = 1) -> None:
    """A record is corrupt, and S2 and S3 have been asked for it."""
    corrupt(script, tid, oid)
    script.wait(.1)
    script.s2.connected()
    script.wait(.1)
    assert not script.s2.party.heard            # S3 is waited for
    script.s3.connected()
    script.wait(.1)
    assert len(script.s2.party.heard) == len(script.s3.party.heard) == 1


def answer(source: Any, packet: Any) -> None:
    source.party.say(packet, source.party.heard.pop(0)[1])


def nobody_has_it(script: Any) -> None:
    for source in script.s2, script.s3:
        answer(source, NOTHING)


def without(script: Any) -> list[tuple[int, str]]:
    """The copies that lack the corrupt records too, as the primary has heard last."""
    return list([packet for packet, _ in script.m.heard
                 if type(packet) is ConditionChanged][-1].without)


def change_table(script: Any, **changes: Any) -> None:
    table = script.node.table.pack()
    put_in_force(script, table._replace(ptid=table.ptid + 1, **changes))


def change_cells(script: Any, **states: CellState) -> None:
    """Partition 1 has these cells."""
    rows = list(script.node.table.pack().rows)
    rows[1] = tuple(Cell(id, int(state)) for id, state in states.items())
    change_table(script, rows=tuple(rows))


UP, OUT = CellState.UP_TO_DATE, CellState.OUT_OF_DATE


# -- which copies lack the record too: the primary may drop these ---------------------------------
@pytest.mark.parametrize('error', ErrorCode, ids=lambda error: error.name)
def test_only_broken_data_among_errors_means_that_a_copy_lacks_the_record(
        script: Any, error: ErrorCode) -> None:
    asked(script)
    answer(script.s2, NOTHING)
    answer(script.s3, Error(error, 'no'))
    assert without(script) == [(1, 'S2'), *[(1, 'S3')] * (error == ErrorCode.BROKEN_DATA)]


def test_a_copy_that_does_not_answer_may_have_the_record(script: Any) -> None:
    asked(script, 12, None)
    answer(script.s2, ListTransactions.Answer((), None, None, ()))
    script.s3.party.leave()
    assert without(script) == [(0, 'S2')]


def test_other_copies_may_have_the_corrupt_records_that_are_not_listed(script: Any) -> None:
    asked(script)
    for tid in range(100, 100 + PLACES):
        script.node.damage.found((tid, 2))
    assert not script.node.damage.found((11, 1))
    nobody_has_it(script)
    assert without(script) == []


def test_what_copies_have_said_is_forgotten_with_the_repair(script: Any) -> None:
    asked(script)
    answer(script.s2, NOTHING)
    script.s3.serve()
    assert same(script)
    corrupt(script, 12, 1)
    assert without(script) == []


def test_copies_are_asked_again_when_the_partition_has_been_replicated(script: Any) -> None:
    asked(script)
    nobody_has_it(script)
    damage = script.node.damage
    damage.retry((2,))
    script.wait(1)
    assert damage.useless_copies() and not script.s2.party.heard
    damage.retry((1,))
    script.step()
    script.wait(1)
    assert not damage.useless_copies() and script.s2.party.heard


def test_a_corrupt_record_holds_back_only_its_own_partition(script: Any) -> None:
    corrupt(script, 12, 1)
    assert [script.node.repair.holds_back(row) for row in (1, 2)] == [True, False]


# -- what is put in -------------------------------------------------------------------------------
def test_a_repair_leaves_the_other_records_of_the_transaction(script: Any) -> None:
    asked(script, 12, 5)
    connect(script, script.s2, script.s3)
    assert same(script) and 'object 0x5 at 0xc was repaired' in script.logged


def test_a_record_that_does_not_match_its_checksum_is_not_put_in(script: Any) -> None:
    asked(script)
    found = script.s2.engine.records(12, 0, 13, Placement(4), (1,), 1, 99)[0][0]
    answer(script.s2, ListRecords.Answer((found._replace(data=b'changed'),), None))
    answer(script.s3, NOTHING)
    assert (12, 1) in script.engine.broken and without(script) == [(1, 'S3')]


def test_the_values_of_a_lost_file_are_repaired_without_pauses(script: Any) -> None:
    """Only the first one has been read.  Small records lie between them."""
    for tid in range(14, 24):
        records = record(tid, data=bytes(100_000)), record(100 + tid)
        script.commit(script.a, script.m, TTID + tid, tid, *records)
        for source in script.s2, script.s3:
            source.add(TTID + tid, tid, *records)
        script.engine.broken.add((tid, tid))
    asked(script, 14, 14)
    for _ in range(10):
        script.s2.serve()
        script.s3.serve()
        script.wait(.001)
    assert not script.engine.broken and same(script)


def test_a_repair_needs_disk_space_for_the_record(script: Any) -> None:
    large = record(9, data=bytes(100_000))
    script.commit(script.a, script.m, TTID + 14, 14, large)
    for source in script.s2, script.s3:
        source.add(TTID + 14, 14, large)
    script.engine.reserve, script.engine.capacity = 0, 150_000
    asked(script, 14, 9)
    connect(script, script.s2, script.s3)
    assert (14, 9) in script.engine.broken


@pytest.mark.parametrize('event', ['stopped', 'outdated'])
def test_an_answer_that_comes_too_late_is_not_put_in(script: Any, event: str) -> None:
    asked(script)
    if event == 'stopped':
        script.node.repair.stop()
    else:
        change_cells(script, S1=OUT, S2=UP, S3=UP)
    script.s2.serve(1)
    script.s3.serve(1)
    assert (12, 1) in script.engine.broken


def test_nothing_is_put_in_beside_a_locked_transaction(script: Any) -> None:
    script.a.voted(TTID + 14, record(9))
    script.m.lock(TTID + 14, 14)
    for source in script.s2, script.s3:
        source.add(TTID + 14, 14, record(9))
    asked(script, 14, 9)
    connect(script, script.s2, script.s3)
    assert (14, 9) in script.engine.broken


@pytest.mark.parametrize('has, lacks', [('s2', 's3'), ('s3', 's2')])
def test_the_origin_of_a_repair_is_the_copy_that_had_the_record(
        script: Any, has: str, lacks: str) -> None:
    change_cells(script, S1=UP, S2=UP, S3=UP, S4=OUT)
    asked(script)
    answer(getattr(script, lacks), NOTHING)
    getattr(script, has).serve()
    assert script.m.take(CopiedFrom).origins == ((1, has.upper(), 12, 12),)


def test_replication_keeps_what_is_intact_here_and_corrupt_in_the_source(script: Any) -> None:
    repair, damage = script.node.repair, script.node.damage
    script.commit(script.a, script.m, TTID + 14, 14, record(0), record(5, 13))
    assert repair.stand_in(12, 5).checksum != UNREADABLE
    assert repair.stand_in(14, 0).data == b'data'
    assert repair.stand_in(12).ttid == TTID + 12 and not damage.places
    assert repair.stand_in(14, 1)[:4] == (1, 14, 0, UNREADABLE)
    assert repair.stand_in(15).ttid == UNREADABLE_TTID
    assert list(damage.places) == [(14, 1), (15, None)]


# -- what is removed ------------------------------------------------------------------------------
def deletion(encoding: int) -> Record:
    return Record(1, 13, None, encoding, NO_DATA, None, None)


@pytest.mark.parametrize('last, place, pack', [
    (record(2), (12, 1), Pack(11, 15, 15)),                     # replaced after the pack time
    (deletion(0), (13, 1), Pack(12, 15, 15)),                   # deleted, but not collected
    (deletion(Encoding.COLLECTED), (14, 1), Pack(12, 15, 15)),  # the mark of the collection
    (record(1, 13)._replace(encoding=Encoding.COLLECTED), (13, 1), Pack(12, 15, 15)),   # has data
    (deletion(Encoding.COLLECTED), (13, 1), Pack(0, 15, 15)),   # an adopted pack removes nothing
    (record(9), (14, 9), Pack(12, 15, 15)),                     # created after the pack time
    (record(2), (12, None), Pack(14, 15, 15))])                 # metadata
def test_a_corrupt_record_that_the_pack_keeps_is_not_removed(
        script: Any, last: Record, place: tuple[int, int | None], pack: Pack) -> None:
    script.commit(script.a, script.m, TTID + 14, 14, last)
    script.commit(script.a, script.m, TTID + 15, 15, record(3))
    change_table(script, packed=pack.tid, last_pack=pack)
    script.slices()
    asked(script, *place)
    assert place in script.engine.broken


def test_a_corrupt_record_is_removed_only_after_its_partition_is_packed(script: Any) -> None:
    change_table(script, packed=12, last_pack=Pack(12, 13, 0))
    corrupt(script, 11, 1)
    script.wait(1)
    assert (11, 1) in script.engine.broken
    script.slices()
    script.wait(1)
    assert 'object 0x1 at 0xb was removed: no other copy has it' in script.logged


# -- when it asks ---------------------------------------------------------------------------------
def test_one_record_is_asked_for_at_a_time_and_not_again_at_once(script: Any) -> None:
    corrupt(script, 11, 1)
    asked(script)
    script.node.repair.timer()
    script.step()
    for tid in 11, 12:
        assert [packet.start for packet, _ in script.s2.party.heard] == [tid]
        nobody_has_it(script)
        script.wait(.1)
    script.wait(LATER / 2)
    assert not script.s2.party.heard
    script.wait(LATER / 2)
    assert script.s2.party.heard


def test_it_asks_again_soon_if_a_copy_could_not_be_reached(script: Any) -> None:
    corrupt(script, 12, 1)
    script.wait(.1)
    script.s2.connected()
    script.wait(CONNECT + .1)
    answer(script.s2, NOTHING)
    script.wait(2 * CONNECT + .2)
    assert script.s2.party.hears(ListRecords)


@pytest.mark.parametrize('event', ['recovering', 'outdated', 'moved'])
def test_nobody_is_asked_while_the_partition_is_not_served_here(script: Any, event: str) -> None:
    if event == 'recovering':
        script.m.say(ClusterStateChanged(ClusterState.RECOVERING, ''))
    else:
        change_cells(script, **{'S1': OUT} if event == 'outdated' else {}, S2=UP, S3=UP)
        script.wait(60)
    script.node.damage.found((11, 1))          # it is intact, which is not looked at either
    corrupt(script, 12, 1)
    script.wait(1)
    assert script.s2.address not in script.connecting
    assert len(script.node.damage.places) == (0 if event == 'moved' else 2)


# -- what is listed as corrupt --------------------------------------------------------------------
def test_a_storage_without_a_table_repairs_nothing() -> None:
    assert not Script().node.damage.found((12, 1))


def test_a_record_that_is_gone_is_not_corrupt_because_the_next_one_is(script: Any) -> None:
    script.engine._drop_record(1, 12)
    script.engine.broken.add((12, 5))
    script.node.damage.found((12, 1))
    script.step()
    script.wait(1)
    assert (12, 1) not in script.node.damage.places


def test_replication_clears_only_what_it_has_repaired(script: Any) -> None:
    corrupt(script, 12, 1)
    for place in (11, 1), (12, None):
        script.node.damage.found(place)
    script.node.repair.replicated({1})
    assert list(script.node.damage.places) == [(12, 1), (12, None)]

"""What is broken in a row that can be read is mended in place, from others that have it."""
from typing import Any

import pytest

from neo.cluster.nodes import events
from neo.cluster.placement import Placement
from neo.protocol import limits
from neo.protocol.checksum import NO_DATA, checksum
from neo.protocol.packets import (ConditionChanged, CopiedFrom, Digest, FoundEqual, ListRecords,
                                  ListTransactions, TableInForce, WriteTable)
from neo.protocol.types import (NO_PACK, Cell, CellState, Encoding, ErrorCode, Member, Pack,
                                Record, RecordPosition, Table, TableKey)
from neo.simulation.engine.memory import MemoryEngine
from neo.storage.engine.interface import BrokenData
from neo.storage.replication.damage import PLACES

from ..engine import samples
from .filled import Source, put_in_force
from .script import CLUSTER_ID, HISTORY, PARTITIONS, TTID, Script, record

OTHER = '127.0.0.1', 30001
UP = int(CellState.UP_TO_DATE)


class Fragile(MemoryEngine):
    """Where something is broken, nothing can be written."""

    stuck = False

    def replace_records(self, *args: Any) -> None:
        if self.stuck:
            raise BrokenData('a page is broken')
        super().replace_records(*args)

    def outlines(self, wanted: Any) -> Any:
        assert all(oid is not None for oid, _ in wanted)
        return super().outlines(wanted)


@pytest.fixture
def script() -> Any:
    """Three copies of all: S1, and S2 and S3, to which there is no connection yet."""
    script: Any = Script(Fragile())
    script.m = script.join()
    script.recover(script.m, cells=Table(1, 1, 2, tuple(
        tuple(Cell(id, UP) for id in ('S1', 'S2', 'S3')) for _ in range(PARTITIONS)),
        (), (), 0, NO_PACK))
    script.s2, script.s3 = Source(script), Source(script, 'S3', OTHER)
    script.a = script.client()
    for tid in range(10, 14):
        script.commit(script.a, script.m, TTID + tid, tid, record(1, data=b'%d' % tid, base=(
            tid - 1 if tid > 10 else 0)), record(5, data=b'', base=tid - 1 if tid > 10 else 0))
    for source in script.s2, script.s3:
        for tid in range(10, 14):
            source.add(TTID + tid, tid, record(1, data=b'%d' % tid), record(5, data=b''))
        source.announced()
    script.m.heard.clear()
    return script


def connect(script: Any, *sources: Any) -> None:
    """They are reached, and answer."""
    for _ in range(20):
        script.wait(.2)
        for source in sources:
            if source.party is None and source.address in script.connecting:
                source.connected()
            if source.party is not None and source.party.open:
                source.serve()


def conditions(script: Any) -> list[tuple[str, tuple[int, ...]]]:
    told = [(packet.condition, packet.broken) for packet, _ in script.m.heard
            if type(packet) is ConditionChanged]
    script.m.heard.clear()
    return told


def same(script: Any) -> bool:
    return samples.all_records(script.engine) == samples.all_records(script.s2.engine)


def test_a_broken_record_is_mended_from_others(script: Any) -> None:
    before = samples.all_records(script.engine)
    script.engine.broken.add((12, 1))
    assert script.a.load(1, 13).error == ErrorCode.BROKEN_DATA
    assert conditions(script) == [('corrupt data: object 0x1 is corrupt at 0xc', (1,))]
    connect(script, script.s2, script.s3)
    assert script.a.load(1, 13).data == b'12' and samples.all_records(script.engine) == before
    assert [type(packet) for packet in script.s2.asked + script.s3.asked] == 2 * [ListRecords]
    assert conditions(script) == [('', ())] and not script.engine.get('broken')


def test_broken_metadata_are_mended(script: Any) -> None:
    script.engine.broken.add((12, None))
    wanted = ListTransactions(12, 13, (0,))
    assert script.a.ask(wanted).error == ErrorCode.BROKEN_DATA
    connect(script, script.s2, script.s3)
    assert [it.tid for it in script.a.ask(wanted).transactions] == [12]


def test_the_rest_of_the_row_is_served_meanwhile(script: Any) -> None:
    script.engine.broken.add((12, 1))
    script.a.load(1, 13)
    script.wait(60)
    assert script.a.load(1, 12).data == b'11' and script.a.load(1).data == b'13'
    assert script.a.load(1, 13).error == ErrorCode.BROKEN_DATA


def test_what_is_broken_is_known_after_a_crash(script: Any) -> None:
    script.engine.broken.add((12, 1))
    script.a.load(1, 13)
    script.wait(limits.LAZY_COMMIT + 1)
    script.crash()
    script.m = script.join()
    assert conditions(script) == [('corrupt data: object 0x1 is corrupt at 0xc', (1,))]


def test_one_that_can_not_be_reached_is_not_waited_for(script: Any) -> None:
    script.engine.broken.add((12, 1))
    script.a.load(1, 13)
    connect(script, script.s3)
    assert same(script)


@pytest.mark.parametrize('alone', [True, False])
def test_who_has_mended_from_one_alone_is_no_witness_for_it(script: Any, alone: bool) -> None:
    """The other one may come back, and have something else."""
    script.engine.broken.add((12, 1))
    script.a.load(1, 13)
    connect(script, script.s2, *[script.s3] * (not alone))
    assert same(script)
    told = [packet.origins for packet, _ in script.m.heard if type(packet) is CopiedFrom]
    assert told == [((1, 'S2', 12, 12),)] * alone


def test_where_others_differ_nobody_knows_what_is_right(script: Any) -> None:
    script.engine.broken.add((12, 1))
    other = script.s3.engine._data
    other[1, 12] = (0, checksum(b'else'), b'else', None)
    script.a.load(1, 13)
    connect(script, script.s2, script.s3)
    assert script.a.load(1, 13).error == ErrorCode.BROKEN_DATA
    other[1, 12] = script.s2.engine._data[1, 12]
    for _ in range(10):
        connect(script, script.s2, script.s3)
    assert same(script)


def test_who_lacks_it_does_not_take_it_away(script: Any) -> None:
    """Another disk may have lost it."""
    script.engine.broken.add((12, 1))
    for source in script.s2, script.s3:
        source.engine._drop_record(1, 12)
    script.a.load(1, 13)
    connect(script, script.s2, script.s3)
    assert script.a.load(1, 13).error == ErrorCode.BROKEN_DATA


def test_what_does_not_match_its_checksum_is_not_put_in(script: Any) -> None:
    script.engine.broken.add((12, 1))
    script.a.load(1, 13)
    for _ in range(10):
        script.wait(.2)
        if OTHER in script.connecting:
            script.s3.connected()
        if script.s3.party and script.s3.party.heard:
            packet, request_id = script.s3.party.heard.pop(0)
            (found, *_), _ = script.s3.engine.records(12, 0, 13, Placement(PARTITIONS), (1,), 9, 99)
            script.s3.party.say(ListRecords.Answer((found._replace(data=b'changed'),), None),
                                request_id)
    assert script.a.load(1, 13).error == ErrorCode.BROKEN_DATA


def test_a_check_hears_what_is_mended_and_what_can_not_be(script: Any) -> None:
    script.engine.broken.add((12, 1))
    ask = Digest(1, False, RecordPosition(12, 0), RecordPosition(20, None))
    answer = script.m.ask(ask)
    assert (answer.count, answer.broken, answer.mends) == (1, True, True)
    script.engine.stuck = True
    connect(script, script.s2, script.s3)
    answer = script.m.ask(ask)
    assert (answer.broken, answer.mends) == (True, False)


def test_very_many_are_too_many(script: Any) -> None:
    damage = script.node.damage
    assert all([damage.found((tid, 1)) for tid in range(100, 100 + PLACES)])
    assert not damage.found((99, 1)) and damage.found((100, 1))
    connect(script, script.s2)                  # nothing is there: it is not named any more
    connect(script, script.s2)
    assert not damage.places


def test_rows_in_which_more_is_broken_than_is_named_stay_known(script: Any) -> None:
    """Other copies of them may be the only whole ones, also when this storage was started again."""
    damage = script.node.damage
    for tid in range(100, 100 + PLACES):
        damage.found((tid, 1))
    damage.found((99, 2))
    script.wait(limits.LAZY_COMMIT)
    script.crash()
    script.m = script.join()
    assert conditions(script)[-1][1] == (1, 2)
    script.recover(script.m)
    script.m.say(FoundEqual((2,)))              # all there was read, and is whole
    assert conditions(script)[-1][1] == (1,)


def test_the_primary_is_lost_meanwhile(script: Any) -> None:
    script.engine.broken.add((12, 1))
    script.a.load(1, 13)
    script.wait(.2)
    script.s2.connected()
    script.wait(3)
    assert script.s2.party.heard
    script.step(events.Closed(script.m.connection, 'lost'))
    assert script.exit is None and (12, 1) in script.node.damage.places



def test_what_a_pack_had_to_leave_is_removed(script: Any) -> None:
    """Others have packed it: they can't tell what it was."""
    script.engine.broken.add((11, 1))
    packed = Pack(12, 13, 0)
    cells = Table(1, 2, 2, script.node.table.pack().rows, (), (), 12, packed)
    assert script.m.ask(WriteTable(CLUSTER_ID, HISTORY, PARTITIONS, cells, (
        Member('S1', script.node.identity, '', None, True),))).key == (1, 2)
    script.m.say(TableInForce(TableKey(1, 2)))
    script.slices()
    script.wait(1)
    assert [it.tid for it in script.engine.history(1, 99, 9)] == [13, 12]
    assert not script.node.damage.places


def collected(script: Any, pack: Pack) -> list[int]:
    """Object 1 was collected at 14; where it is broken, nothing of it is packed."""
    deletion = Record(1, 13, None, Encoding.COLLECTED, NO_DATA, None, None)
    script.commit(script.a, script.m, TTID + 14, 14, deletion)
    for source in script.s2, script.s3:
        source.add(TTID + 14, 14, deletion)
    script.engine.broken.add((13, 1))
    put_in_force(script, Table(1, 2, 2, script.node.table.pack().rows, (), (), pack.tid, pack))
    script.slices()
    for source in script.s2, script.s3:
        samples.pack_all(source.engine, pack, Placement(PARTITIONS), range(PARTITIONS))
    script.a.load(1, 14)
    connect(script, script.s2, script.s3)
    return [it.tid for it in script.engine.history(1, 99, 9)]


def test_what_was_left_beside_that_is_removed_too(script: Any) -> None:
    """A pack passes over more than what is broken, of other rows too."""
    script.engine.broken |= {(10, 1), (10, 5), (11, 5), (12, 5)}
    for tid in 14, 15:
        script.commit(script.a, script.m, TTID + tid, tid, record(2, data=b'', base=(
            tid - 1 if tid > 14 else 0)))
    pack = Pack(15, 15, 0)
    put_in_force(script, Table(1, 2, 2, script.node.table.pack().rows, (), (), pack.tid, pack))
    script.slices()
    for _ in range(3):                          # one after the other, and not with long pauses
        script.wait(.5)
        script.slices()
    assert [it.tid for oid in (1, 2, 5) for it in script.engine.history(oid, 99, 9)] == [
        13, 15, 13]
    assert not script.node.state.passed and not script.node.packing.lacks([1])


def test_what_a_pack_has_kept_is_not_removed(script: Any) -> None:
    """It was collected after what the pack knows of: all others have it still."""
    assert collected(script, Pack(14, 14, 0)) == [14, 13]
    assert same(script) and not script.node.damage.places


def test_what_was_collected_is_removed(script: Any) -> None:
    """… later than the time of the pack."""
    assert collected(script, Pack(12, 14, 14)) == [14]
    assert same(script) and not script.node.damage.places


def test_a_row_is_known_to_have_something_broken_however_much_there_is_elsewhere(
        script: Any) -> None:
    """Other copies may go as soon as nobody knows what they are good for."""
    for tid in range(100, 100 + 2 * PLACES):
        script.node.conditions.broken(BrokenData('%d' % tid, (tid, 1)))
    script.node.conditions.broken(BrokenData('one more', (99, 2)))
    script.step()
    assert conditions(script)[-1][1] == (1, 2)


def test_what_was_not_named_is_named_when_there_is_room(script: Any) -> None:
    for tid in range(100, 100 + PLACES):
        script.node.damage.found((tid, 5))
    script.engine.broken.add((12, 1))
    script.a.load(1, 13)
    assert (12, 1) not in script.node.damage.places
    connect(script, script.s2, script.s3)       # all others are whole
    script.a.load(1, 13)
    connect(script, script.s2, script.s3)
    assert script.a.load(1, 13).data == b'12'


def test_what_was_not_named_is_packed_and_forgotten_once_it_is_whole(script: Any) -> None:
    for tid in range(100, 100 + PLACES):
        script.node.damage.found((tid, 1))
    for tid in 14, 15:
        script.commit(script.a, script.m, TTID + tid, tid, record(2, data=b'', base=(
            tid - 1 if tid > 14 else 0)))
    script.engine.broken.add((14, 2))
    pack = Pack(15, 15, 0)
    put_in_force(script, Table(1, 2, 2, script.node.table.pack().rows, (), (), pack.tid, pack))
    script.slices()
    assert [it.tid for it in script.engine.history(2, 99, 9)] == [15, 14]
    script.engine.broken.clear()                # the disk is right again
    script.m.say(FoundEqual((1, 2)))
    script.slices()
    assert [it.tid for it in script.engine.history(2, 99, 9)] == [15]
    assert 'corrupt' not in conditions(script)[-1][0]


def test_what_is_still_to_be_packed_is_not_compared(script: Any) -> None:
    """Others have packed it: they differ, and nothing is wrong."""
    script.engine.broken.add((12, 1))
    pack = Pack(13, 13, 0)
    put_in_force(script, Table(1, 2, 2, script.node.table.pack().rows, (), (), pack.tid, pack))
    script.slices()
    ask = Digest(1, False, RecordPosition(0, None), RecordPosition(14, None))
    assert script.m.ask(ask).broken
    script.engine.broken.clear()
    script.wait(1)                              # it is seen, and the pack begins again
    assert script.m.ask(ask).error == ErrorCode.NOT_READY
    script.slices()
    assert script.m.ask(ask).count == 2         # as elsewhere: the last revisions of 1 and 5

"""From whom rows are copied, when some of those who have them are of no use."""
import pytest

from neo.cluster.nodes import events
from neo.cluster.placement import Placement
from neo.protocol import limits
from neo.protocol.checksum import checksum
from neo.protocol.packets import (ConditionChanged, CopiedFrom, Error, Filled, FoundEqual,
                                  ListRecords, ListTransactions, RowsTold)
from neo.protocol.types import (NO_PACK, Cell, CellState, ErrorCode, Origin, RecordPosition,
                                RowTid, StoredMetadata, StoredRecord, Table)
from neo.storage.engine.columns import split
from neo.storage.engine.interface import COPIED, BrokenData
from neo.storage.replication.replicator import FILL

from ..engine import samples
from .filled import Source, complete, fill
from .script import PARTITIONS, Script, record

OTHER = '127.0.0.1', 30001


@pytest.fixture
def script():
    """Of row 0, S2 and S3 have all and S1 has nothing."""
    script = Script()
    script.m = script.join()
    script.recover(script.m, cells=Table(1, 1, 2, tuple(
        (Cell('S1', int(CellState.OUT_OF_DATE if row == 0 else CellState.UP_TO_DATE)),
         Cell('S2', int(CellState.UP_TO_DATE)), Cell('S3', int(CellState.UP_TO_DATE)))
        for row in range(PARTITIONS)), (), (), 0, NO_PACK))
    script.s2, script.s3 = Source(script), Source(script, 'S3', OTHER)
    for source in script.s2, script.s3:
        for tid in range(10, 14):
            source.add(900 + tid, tid, record(0, data=b'%d' % tid))
        source.announced()
    fill(script, 13, 0)
    return script


def both(script):
    script.s2.connected()
    script.s3.connected()


def filled(script):
    """Is all there, after a while?"""
    for _ in range(100):
        script.wait(.1)
        for source in script.s2, script.s3:
            if source.party is not None and source.party.open:
                source.serve()
        if script.m.hears(Filled):
            assert script.engine.load(0, 14)[0] == 13 and complete(script) == {0: 13}
            return True
    return False


def test_one_of_them_is_asked(script):
    both(script)
    assert filled(script)
    assert script.s2.asked and not script.s3.asked


def test_what_was_asked_of_one_that_is_lost_is_asked_of_another(script):
    both(script)
    script.s2.serve(2)
    script.fire(FILL)                   # what has come is put in
    assert complete(script)[0] in range(10, 13)
    script.s2.party.leave()
    assert filled(script)
    assert script.s3.asked[0].start > 10            # not from the beginning


def stored(oid, tid, data=b'x', sum=None):
    return StoredRecord(oid, tid, 0, sum or checksum(data), data, None)


def columns(*small, others=(), next=None, **changed):
    _, found = split(small)
    assert found
    return ListRecords.Answer(others, next, False, found._replace(**changed))


def described(tid):
    return StoredMetadata(tid, 800 + tid, ' ', b'', b'', b'', (0,))


@pytest.mark.parametrize('answer', [
    Error(ErrorCode.NOT_HERE, 'no more'),
    Error(ErrorCode.BROKEN_DATA, 'broken page'),
    ListTransactions.Answer((described(1),), None),                      # of row 1
    ListTransactions.Answer((described(16),), None),                     # too late
    ListTransactions.Answer((described(12), described(8)), None),       # not in order
    ListTransactions.Answer((described(12),), 12),                       # again and again
    ListTransactions.Answer((), 1),
    ListTransactions.Answer((), 14),
    ListRecords.Answer((stored(1, 12),), None),
    ListRecords.Answer((stored(0, 14),), None),
    ListRecords.Answer((stored(0, 12), stored(0, 11)), None),
    ListRecords.Answer((stored(4, 12), stored(0, 12)), None),
    ListRecords.Answer((stored(0, 12), stored(0, 12)), None),
    ListRecords.Answer((stored(0, 12),), RecordPosition(11, 0)),
    ListRecords.Answer((stored(0, 12),), RecordPosition(14, 0)),
    ListRecords.Answer((), RecordPosition(1, None)),
    ListRecords.Answer((stored(0, 12, sum=checksum(b'y')),), None),
    columns(stored(1, 12)),
    columns(stored(0, 14)),
    columns(stored(4, 12), stored(0, 12)),
    columns(stored(0, 12), others=(stored(0, 12),)),
    columns(stored(0, 12), others=(stored(0, 10),), next=RecordPosition(11, 0)),
    columns(stored(0, 12), oids=(0, 4)),
    columns(stored(0, 12), encodings=()),
    columns(stored(0, 12), checksums=b''),
    columns(stored(0, 12), sizes=(2,)),
    columns(stored(0, 12), sizes=(5000,), data=bytes(5000), checksums=checksum(bytes(5000))),
    columns(stored(0, 12), oids=(), tids=(), encodings=(), checksums=b'', sizes=(), data=b''),
    RowsTold.Answer((RowTid(1, 99),)),
])
def test_one_that_refuses_or_sends_what_it_should_not_is_left_for_another(script, answer):
    both(script)
    party = script.s2.party
    while type(answer) not in (Error, type(party.heard[0][0]).Answer):
        script.s2.serve(1, rows=1000)
    _, request_id = party.heard.pop(0)
    told = script.engine.told()
    party.say(answer, request_id)
    assert script.engine.told() == told
    assert filled(script)
    assert samples.all_records(script.engine) == samples.all_records(script.s3.engine)
    assert samples.all_transactions(script.engine) == samples.all_transactions(
        script.s3.engine, placement=Placement(PARTITIONS), rows=(0,))
    assert script.s3.asked and party.open


def test_columns_that_do_not_match_are_requested_again_as_verified_records(script):
    both(script)
    party = script.s2.party
    script.s2.serve(1, rows=1000)
    asked, request_id = party.pop(ListRecords)
    party.say(columns(stored(0, 10, sum=checksum(b'y'))), request_id)
    assert filled(script) and not script.s3.asked
    again, following = [it for it in script.s2.asked if type(it) is ListRecords][:2]
    assert again.values()[:2] == asked.values()[:2]
    assert [it.columns for it in (asked, again, following)] == [True, False, True]
    assert samples.all_records(script.engine) == samples.all_records(script.s2.engine)


# -- nobody is of use -----------------------------------------------------------------------
def conditions(script):
    heard = [packet.condition for packet, _ in script.m.heard if type(packet) is ConditionChanged]
    script.m.heard[:] = [it for it in script.m.heard if type(it[0]) is not ConditionChanged]
    return heard


def refuse_all(script, error, message, seconds):
    """Both refuse the records, for so long."""
    count = 0
    end = script.now + seconds
    while script.now < end:
        script.wait(.1)
        for source in script.s2, script.s3:
            while source.party.heard:
                if type(source.party.heard[0][0]) is ListRecords:
                    _, request_id = source.party.heard.pop(0)
                    source.party.say(Error(error, message), request_id)
                    count += 1
                else:
                    source.serve(1)
    return count


def test_the_operator_hears_that_nobody_is_of_use_and_why(script):
    both(script)
    assert refuse_all(script, ErrorCode.BROKEN_DATA, 'broken page', 60) <= 8
    assert conditions(script) == [
        'cannot replicate partition 0: S2: broken page, S3: broken page']
    assert len([line for line in script.logged if 'broken page' in line]) == 3
    script.wait(30)
    assert filled(script)
    assert conditions(script) == ['']


def test_a_short_trouble_is_no_condition(script):
    both(script)
    assert refuse_all(script, ErrorCode.NOT_HERE, 'another table', 3) > 4
    assert filled(script)
    assert conditions(script) == []


def test_the_operator_hears_that_nobody_can_be_reached(script):
    for _ in range(80):
        while script.connecting:
            script.step(events.ConnectFailed(script.connecting.pop(), 'refused'))
        script.wait(.1)
    assert conditions(script) == ['cannot replicate partition 0: S2: refused, S3: refused']
    script.wait(2)
    both(script)
    assert filled(script)
    assert conditions(script) == ['']


def test_what_is_broken_on_all_of_them_is_left_out(script):
    """The rest of the row is copied; what is asked for there is broken here too, until others have
    it."""
    both(script)
    for source in script.s2, script.s3:
        source.engine.broken.add((12, 0))
    assert filled(script)
    assert script.engine.get('broken') == ((12, 0),)
    assert {packet.around for source in (script.s2, script.s3) for packet in source.asked
            if type(packet) is ListRecords} == {False, True}
    with pytest.raises(BrokenData):
        script.engine.load(0, 13)
    assert script.engine.load(0, 12)[0] == 11


def test_what_is_whole_here_and_broken_on_all_of_them_stays(script):
    both(script)
    for source in script.s2, script.s3:
        source.engine.broken.add((12, 0))
    copied = script.s2.engine._data[0, 12]
    assert script.engine.promise(COPIED, 100, 1)
    script.engine.replace_records((12, -1), (12, 0), Placement(PARTITIONS), (0,), [
        StoredRecord(0, 12, *copied)])
    assert filled(script) and script.engine.load(0, 13)[0] == 12


def test_it_waits_for_space(script):
    both(script)
    script.engine.full = True
    script.s2.serve()
    text, = conditions(script)
    assert text.startswith('no space to replicate ')
    script.engine.full = False
    assert filled(script)
    assert conditions(script) == ['']


def test_what_only_a_copy_has_that_goes_is_put_in_before():
    """It was broken there for a moment, and when it is whole again there is no space here."""
    script = Script()
    script.m = script.join()
    script.recover(script.m, cells=Table(1, 1, 0, tuple(
        (Cell('S1', int(CellState.OUT_OF_DATE)), Cell('S2', int(CellState.FEEDING)))
        for row in range(PARTITIONS)), (), (), 0, NO_PACK))
    source = Source(script)
    for tid in range(10, 14):
        source.add(900 + tid, tid, record(0, data=b'%d' % tid))
    source.announced()
    source.engine.broken.add((12, 0))
    fill(script, 13, 0)
    source.connected()
    while not script.node.cells.copied:
        script.wait(.1)
        source.serve(1)
    source.engine.broken.clear()
    script.engine.full = True
    for _ in range(40):
        script.wait(1)
        source.serve()
    assert not script.m.hears(Filled)
    script.engine.full = False
    for _ in range(40):
        script.wait(1)
        source.serve()
    assert script.m.hears(Filled) and script.engine.load(0, 13)[:1] == (12,)


def test_from_whom_it_was_copied_is_remembered_until_all_are_equal(script):
    both(script)
    assert filled(script)
    told = script.m.take(CopiedFrom)
    assert told.origins == ((0, 'S2', 1, 13),)
    script.wait(limits.LAZY_COMMIT)
    for term, remembered in (2, True), (3, False):
        script.crash()
        script.m = script.join()
        script.recover(script.m, term, cells=whole_table(term))
        assert script.m.hears(CopiedFrom) == remembered
        if remembered:
            assert script.m.take(CopiedFrom) == told
        script.m.say(FoundEqual((0,)))
        script.wait(limits.LAZY_COMMIT)


def whole_table(term):
    return Table(term, 1, 2, tuple(tuple(Cell(id, int(CellState.UP_TO_DATE))
                                         for id in ('S1', 'S2'))
                                   for _ in range(PARTITIONS)), (), (), 0, NO_PACK)


def test_where_a_source_has_its_copy_from_is_known_though_it_is_lost_half_way(script):
    """What S2 has copied from S4 is as wrong as S4, wherever the rest comes from."""
    both(script)
    script.s2.origins = Origin(0, 'S4', 1, 13),
    while complete(script)[0] < 11:
        script.s2.serve(1, rows=1)
        script.wait(.1)
    script.s2.party.leave()
    assert filled(script)
    told = {it.storage for it in script.m.take(CopiedFrom).origins}
    assert told == {'S2', 'S3', 'S4'}


def test_partitions_with_other_partners_are_copied_from_other_sources():
    script = Script()
    script.m = script.join()
    script.recover(script.m, cells=Table(1, 1, 2, tuple(
        (Cell('S1', int(CellState.OUT_OF_DATE)), Cell('S2', int(CellState.FEEDING)),
         Cell('S%d' % (3 + row % 2), int(CellState.UP_TO_DATE)))
        for row in range(PARTITIONS)), (), (), 0, NO_PACK))
    sources = [Source(script), Source(script, 'S3', OTHER), Source(script, 'S4', ('::1', 30002))]
    for source in sources:
        source.announced()
    fill(script, 13, 0, 1)
    for source in sources[2], *sources[:2]:
        source.connected()
    for _ in range(20):
        script.wait(.1)
        for source in sources:
            source.serve()
    assert [{it.rows for it in source.asked} for source in sources] == [{(0,)}, set(), {(1,)}]
    assert complete(script)[0] == complete(script)[1] == 13

"""What the table says of a pack is done in slices, and told."""
import pytest

from neo.cluster.nodes import events
from neo.cluster.placement import Placement
from neo.protocol.packets import (ClusterStateChanged, ConditionChanged, Conflict, Filled,
                                  ListRecords, NodesChanged, PackProgress, RequestTerm, Settle,
                                  Shrink, Store)
from neo.protocol.types import (CHUNKS, MAX_ID, NO_PACK, ClusterState, Encoding, ErrorCode,
                                NodeInfo, NodeKind, NodeState, Pack)
from neo.simulation.engine.memory import MemoryEngine
from neo.storage.engine.interface import BrokenData
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from ..engine import samples
from . import filled
from .filled import FAR, cells, complete, copied, fill, from_s2, put_in_force
from .script import CANDIDATE, PARTITIONS, ROWS, TTID, kept, record
from .test_moved_rows import beginning

STORAGE = NodeKind.STORAGE
OIDS = 0, 1, 2, 5, 6
PACK = Pack(105, 109, 109)


@pytest.fixture
def script():
    return beginning()


def packed(term, ptid, pack=PACK):
    return cells(term, ptid, 'UUUU')._replace(packed=pack.tid, last_pack=pack)


def order(script, ptid=2, pack=PACK):
    put_in_force(script, packed(1, ptid, pack))


def told(script):
    """All, and forget it."""
    found = []
    while any(type(packet) is PackProgress for packet, _ in script.m.heard):
        found.append(script.m.take(PackProgress))
    return found


def revisions(script):
    return [len(script.engine.history(oid, 1 << 62, 99)) for oid in OIDS]


def test_it_is_told_when_it_is_done(script):
    order(script)
    assert script.slices(3) > 7
    assert revisions(script) == [5] * 5
    first, *_, last = told(script)
    assert first.done < 1000 and last == PackProgress(PACK, 1000, 25)
    order(script, 3)                            # with the same pack
    assert script.slices() == 0 and told(script) == []
    order(script, 4, Pack(107, 109, 109))
    script.slices()
    assert told(script) == [PackProgress(Pack(107, 109, 109), 1000, 10)]


def test_what_was_collected_since_goes_with_another_one_up_to_the_same_tid(script):
    collected = record(1, 109, None)._replace(encoding=Encoding.COLLECTED)
    script.commit(script.a, script.m, TTID + 110, 110, collected)
    for ptid, pack, left in (2, Pack(109, 110, 109), 2), (3, Pack(109, 110, 110), 1):
        order(script, ptid, pack)
        script.slices()
        assert told(script)[-1].pack == pack and revisions(script)[1] == left


def test_an_adopted_pack_removes_nothing(script):
    collected = record(1, 109, None)._replace(encoding=Encoding.COLLECTED)
    script.commit(script.a, script.m, TTID + 110, 110, collected)
    before, adopted = revisions(script), Pack(0, 110, 110)
    order(script, pack=adopted)
    script.slices()
    assert told(script) == [PackProgress(adopted, 1000, 0)] and revisions(script) == before


def test_a_crash_costs_what_was_not_committed(script):
    order(script)
    for _ in range(4):
        script.step(events.Slice(2))
    script.wait(2)
    left = revisions(script)
    assert sum(left) == 50 - 8
    script.crash()
    script.m = script.join(session=2, term=2)
    script.recover(script.m, 2, cells=packed(2, 3))
    assert revisions(script) == left
    script.slices()
    assert told(script)[-1] == PackProgress(PACK, 1000, 25)


def test_what_was_told_is_true_after_a_crash(script):
    order(script)
    script.slices()
    assert told(script)[-1].done == 1000
    script.crash()
    assert revisions(script) == [5] * 5


@pytest.mark.parametrize('older', [False, True])
def test_the_engine_learns_of_the_last_pack_of_an_older_release(script, older):
    order(script)
    script.slices()
    if older:
        script.node.state.put(marked=(1, 0))        # it has served under a later table
        script.node.durable()
        script.act()
    script.crash()
    assert script.engine.unmarked_pack == (PACK if older else NO_PACK)
    script.m = script.join(session=2, term=2)
    script.recover(script.m, 2, cells=packed(2, 3, Pack(107, 109, 109)))
    script.slices()
    script.crash()
    assert script.engine.unmarked_pack == (PACK if older else NO_PACK)


def test_the_next_primary_is_told_as_well(script):
    order(script)
    script.slices()
    assert told(script)[-1].done == 1000
    script.m.leave()
    script.m = script.join(session=2, term=2)
    script.recover(script.m, 2, cells=packed(2, 3))
    script.slices()
    assert told(script)[-1].done == 1000


def test_an_object_that_was_deleted_can_be_created_again(script):
    """By somebody who finds nothing of it any more."""
    script.commit(script.a, script.m, TTID + 110, 110, record(1, 109, None))
    order(script, pack=Pack(110, 110, 110))
    assert script.a.answer_to(script.a.vote(TTID + 111, record(1, 0))) is None
    assert script.a.take(Conflict).conflicts == ((1, 110),)
    script.a.abort(TTID + 111)
    script.slices()
    script.a.voted(TTID + 112, record(1, 0))


def test_what_is_broken_stays_and_the_rest_goes(script):
    script.engine.broken.add((103, 1))
    order(script)
    script.slices()
    assert revisions(script)[0] == 5 and 5 < revisions(script)[1] < 10
    assert revisions(script)[3:] == [5, 5]
    assert told(script)[-1].done == 1000
    assert 'corrupt' in script.m.take(ConditionChanged).condition


def test_what_is_broken_does_not_keep_parts_of_blobs(script):
    """Their oids are far from those of objects."""
    parts = range(CHUNKS, CHUNKS + 20)
    script.commit(script.a, script.m, TTID + 1, 110, *[record(oid) for oid in parts])
    script.commit(script.a, script.m, TTID + 2, 120, *[record(oid, 110, None) for oid in parts])
    script.engine.broken.add((110, parts[1]))
    order(script, pack=Pack(120, 120, 120))
    script.slices()
    left = [oid for oid in parts if script.engine.history(oid, FAR, 9)]
    assert parts[1] in left and len(left) < 10


def test_who_copies_is_given_what_is_packed(script):
    script.m.say(NodesChanged(
        [NodeInfo('S3', STORAGE, ('10.0.0.3', 1), NodeState.RUNNING, '', '', '', '')], ()))
    other = script.knock('S3', kind=STORAGE)
    order(script)
    later = Pack(107, 109, 109)
    for start, packed, refused in ((100, PACK, True), (105, PACK, True), (106, PACK, False),
                                   (106, later, True), (108, later, False)):
        answer = other.ask(ListRecords(start, None, 110, ROWS, packed))
        assert (getattr(answer, 'error', None) == ErrorCode.NOT_READY) == refused
    script.slices()
    request = other.say(ListRecords(100, None, 110, ROWS, PACK))
    script.wait(.1)                 # a client is active
    assert type(other.answer_to(request)) is ListRecords.Answer
    for packed in NO_PACK, PACK._replace(collected=0):      # something else is left by these
        assert other.ask(ListRecords(100, None, 110, ROWS, packed)).error == ErrorCode.NOT_READY


def test_an_import_does_not_point_to_what_is_gone(script):
    order(script)
    script.slices()
    for data_tid, refused in (104, True), (105, False), (106, False):
        ttid = TTID + 1000 + data_tid
        undone = samples.record(1, None, 200 + data_tid, data_tid=data_tid)
        answer = script.a.ask(Store(ttid, (undone,), ()))
        assert (getattr(answer, 'error', None) == ErrorCode.REFUSED) == refused


def test_unused_space_is_given_back(tmp_path):
    script = beginning(engine=SqliteEngine(str(tmp_path / 'data.sqlite')))
    script.engine.pend(5, [samples.record(oid, bytes(9000)) for oid in range(500)])
    script.engine.commit()
    script.engine.forget(5)
    samples.clean(script.engine)
    before = script.engine.measure()[1]
    assert 'releasing ' in script.m.ask(Shrink()).message
    script.slices(100)
    assert script.engine.measure()[1] < before / 5
    assert 'nothing to release' in script.m.ask(Shrink()).message
    begun, ended, nothing = [line for line in script.logged if 'database' in line]
    assert begun.startswith('shrinking the database: it has ')
    assert ended == 'the database has shrunk'
    assert nothing == 'the database has no space to release'
    assert revisions(script) == [10] * 5
    script.engine.close()


# -- rows that are being filled ---------------------------------------------------------------
def test_what_was_written_here_does_not_point_to_what_others_have_removed():
    """Tid 30 restores what 10 has written, which is gone at the source when it is copied again."""
    script = filled.beginning()
    a, b, source = script.client('C1'), script.client('C2'), script.s2
    source.add(900, 10, record(2, data=b'old'))
    source.add(901, 20, record(2, data=b'undone'))
    a.voted(TTID + 9, record(6))                # that keeps the row from being filled
    copied(script, 20, 2)
    undo = samples.record(2, None, base=20, data_tid=10)
    script.commit(b, script.m, TTID, 30, undo)
    source.add(TTID, 30, undo)
    pack = Pack(30, 30, 30)
    assert samples.pack_all(source.engine, pack, Placement(PARTITIONS), ROWS) == 2
    put_in_force(script, cells(1, 2, 'UUOO')._replace(packed=pack.tid, last_pack=pack))
    source.serve()
    a.abort(TTID + 9)
    script.slices()
    fill(script, 30, 2)
    source.serve()
    script.slices()
    assert script.m.take(Filled) == from_s2((2,), 30) and not script.m.hears(Filled)
    assert script.engine.load(2, FAR) == source.engine.load(2, FAR)


def test_a_deletion_that_was_settled_and_not_told_for_good_is_not_lost_with_a_pack():
    """It is told after a recovery, and then this storage dies: it drops what it has locked, and
    others have nothing of that any more."""
    script = filled.beginning()
    client = script.client('C1')
    script.commit(client, script.m, TTID, 100, record(0))
    client.voted(TTID + 1, record(0, 100, None))
    script.m.lock(TTID + 1, 110)
    script.crash()
    pack = dict(packed=115, last_pack=Pack(115, 120, 120))
    script.m = script.join(session=2, term=2)
    script.recover(script.m, 2, [kept(TTID + 1, 110)], cells=cells(2, 2, 'UUOO')._replace(**pack))
    script.crash()
    script.m = script.join(session=3, term=2)
    assert script.m.ask(RequestTerm(2, CANDIDATE)).granted
    put_in_force(script, cells(2, 3, 'OUOO')._replace(**pack))
    assert type(script.m.ask(Settle(()))) is Settle.Answer
    assert script.engine.load(0, FAR)[0] == 100 and complete(script)[0] == 0


def test_what_was_copied_before_another_pack_of_the_same_time_does_not_stay():
    """The first one has kept what was collected, as something might have referred to it; of the
    second nothing is left that would tell."""
    script = filled.beginning()
    source = script.s2
    source.add(900, 10, record(2), record(6))
    source.add(901, 11, record(6, data=b'later'), record(10))
    source.add(902, 20, samples.record(2, None, encoding=Encoding.COLLECTED))
    first, second = Pack(30, 30, 0), Pack(30, 40, 40)
    put_in_force(script, cells(1, 2, 'UUOO')._replace(packed=30, last_pack=first))
    fill(script, 30, 2)
    source.announced()
    script.wait(1)
    source.connected()
    while complete(script)[2] < 10:
        source.serve(1)
    assert source.pack(second, 2) == 3
    put_in_force(script, cells(1, 3, 'UUOO')._replace(packed=30, last_pack=second))
    fill(script, 40, 2)
    source.serve()
    script.slices()
    source.serve()
    assert script.m.take(Filled) == from_s2((2,), 40)
    assert samples.all_records(script.engine) == samples.all_records(source.engine)


def test_who_has_missed_little_does_not_look_at_all_again(script):
    """Nothing of what is copied is for that pack: the row can be read as soon as it is here."""
    order(script)
    script.slices()
    put_in_force(script, packed(1, 3)._replace(rows=cells(1, 3, 'OOOO').rows))
    script.s2 = filled.Source(script)
    for tid in range(100, 110):
        script.s2.add(TTID + tid, tid, *[record(oid, data=b'%d' % tid) for oid in OIDS])
    samples.pack_all(script.s2.engine, PACK, Placement(PARTITIONS), ROWS)
    script.s2.add(TTID + 120, 120, record(1, data=b'missed'))
    copied(script, 120, *ROWS)
    assert script.slices() == 0 and script.m.take(Filled) == from_s2(ROWS, 120)
    assert samples.all_records(script.engine) == samples.all_records(script.s2.engine)


# -- which partitions are packed, and when ----------------------------------------------------
def test_nothing_is_packed_while_the_cluster_recovers(script):
    script.m.say(ClusterStateChanged(ClusterState.RECOVERING, ''))
    order(script)
    assert not script.slices() and revisions(script) == [10] * 5


def test_a_partition_that_lacks_what_the_pack_is_about_is_not_packed(script):
    pack = Pack(105, 120, 120)
    put_in_force(script, packed(1, 2, pack)._replace(rows=cells(1, 2, 'UOUU').rows))
    script.slices()
    assert revisions(script) == [5, 10, 5, 10, 5]


def test_the_pack_goes_on_without_a_partition_that_is_taken_away(script):
    order(script)
    for _ in range(3):
        script.step(events.Slice(2))
    _, after, _ = script.node.state.packing
    put_in_force(script, packed(1, 3)._replace(rows=cells(1, 3, 'UU.U').rows))
    assert script.node.packing._active == (0, 1, 3) and script.node.packing._after == after


def test_a_partition_is_packed_again_when_older_records_are_replicated(script):
    order(script, pack=Pack(105, 120, 120))
    script.slices()
    script.node.packing.replicated_further([1])
    assert [script.node.packing.lacks([row]) for row in (0, 1)] == [False, True]


def test_a_full_disk_does_not_keep_a_packed_partition_from_being_read(script):
    order(script)
    script.slices()
    script.engine.full = script.node.space.full = True
    script.engine.capacity = 1
    assert not script.node.space.may_be_read() and not script.node.packing.lacks(ROWS)


def test_progress_is_not_told_with_every_slice(script):
    order(script)
    assert script.slices(1) > 20 and len(told(script)) == 2


def test_only_the_surroundings_of_a_corrupt_record_are_left(script):
    """The pack meets it after a long run of objects from which it removes nothing."""
    order(script, pack=Pack(109, 109, 109))
    script.slices()
    script.commit(script.a, script.m, TTID + 110, 110, *[record(oid) for oid in range(10, 600)])
    script.commit(script.a, script.m, TTID + 111, 111,
                  *[record(oid, 110) for oid in range(300, 600)])
    script.engine.broken.add((110, 300))
    order(script, 3, Pack(111, 111, 111))
    assert script.slices() < 150
    left = [oid for oid in range(600) if len(script.engine.history(oid, FAR, 9)) > 1]
    assert 0 < len(left) < 5 and {oid % PARTITIONS for oid in left} == {0}


class Unpackable(MemoryEngine):

    def pack(self, after, *args):
        assert after[0] <= MAX_ID and not 10 < after[0] < CHUNKS
        raise BrokenData('the index is broken')


def test_a_pack_ends_even_if_it_can_read_nothing():
    script = beginning(engine=Unpackable())
    order(script)
    script.slices()
    assert told(script)[-1].done == 1000 and script.node.state.passed == ROWS

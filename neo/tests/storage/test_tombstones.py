"""The log of packed deletions, and the purge that uses it."""
from random import Random

import pytest

from neo.protocol.limits import AMOUNTS
from neo.protocol.packets import (Error, FillProgress, Filled, FindMissing, ListRecords,
                                  ListTombstones, NodesChanged)
from neo.protocol.types import (MAX_ID, Address, ErrorCode, NodeInfo, NodeKind, NodeState,
                                ObjectSerial, OidRange, Pack, TombstoneSegment)
from neo.storage.replication.tombstones import Tombstones

from . import filled
from .filled import FAR, cells, complete, copied, fill, put_in_force
from .script import ROWS, TTID, Script, record

PACK = Pack(30, 30, 0)


def named(ranges):
    return {oid for first, last in ranges for oid in range(first, last + 1)}


@pytest.mark.parametrize('size', [1, 3, 4000])
def test_the_log_is_bounded_and_durable_and_forgets_nothing(size):
    script, rnd, deleted = Script(amounts=AMOUNTS._replace(fill_rows=size)), Random(size), {}
    log = Tombstones(script.node)
    for tid in range(1, 60):
        deleted[tid] = rnd.sample(range(2000), rnd.randrange(40))
        log.packed(tid, deleted[tid])
        log = Tombstones(script.node) if tid % 7 == 0 else log
    for since in range(60):
        assert named(log.ranges(since)) >= {
            oid for tid in deleted if tid > since for oid in deleted[tid]}
    assert len(log.segments(0)) <= size + 1 and not log.ranges(59)
    assert all(len(it.ranges) <= size for it in log.segments(0))
    if size == 4000:
        assert named(log.ranges(0)) == set().union(*deleted.values())
        assert len(log.segments(0)) < 20 and len(named(log.ranges(56))) < 100


def test_wide_ranges_stay_old():
    log = Tombstones(Script(amounts=AMOUNTS._replace(fill_rows=1)).node)
    log.packed(1, [5])
    log.unknown(2)
    log.inherit(3, [(8, 8)])
    log.packed(4, [9])
    log.packed(5, [])
    assert not log.ranges(4)
    assert log.ranges(0) == [(0, MAX_ID)] and log.ranges(3) == [(9, 9)]


def test_a_segment_is_inherited_once():
    log = Tombstones(Script().node)
    for tid, oid in (0, 1), (5, 2), (5, 2), (4, 2), (6, 2), (5, 3):
        log.inherit(tid, [(oid, oid)])
    assert [(it.tid, it.ranges[0].first) for it in log.segments(-1)] == [(5, 2), (6, 2), (5, 3)]


@pytest.fixture
def script():
    """S1 has missed the deletion of object 4 and a pack; partition 0 is replicated and packed."""
    script = filled.beginning(amounts=AMOUNTS._replace(fill_rows=2))
    script.a = script.client('C1')
    records = [record(oid) for oid in (0, 1, 4, 8, 12, 16)]
    script.commit(script.a, script.m, TTID, 10, *records)
    script.s2.add(TTID, 10, *records)
    script.s2.add(901, 20, record(4, data=None))
    script.s2.pack(PACK, 4)
    put_in_force(script, cells(1, 2, 'OUOO')._replace(packed=30, last_pack=PACK))
    copied(script, 30, 0)
    assert complete(script)[0] == 0 and not script.m.hears(Filled)
    return script


def purge(script):
    script.slices()
    script.s2.serve()
    return [oid for oid in (0, 1, 4, 8, 12, 16) if script.engine.current(oid) is None]


def test_only_named_objects_are_asked_for(script):
    script.s2.engine.discard([(8, 10)])
    assert purge(script) == [4] and script.m.take(Filled) == Filled((0,), 30)
    assert [it.keys for it in script.s2.asked if type(it) is FindMissing] == [((4, 10),)]
    assert complete(script)[0] == 30 and script.engine.measure()[0] == 5
    assert script.node.origins.of([0]) == [(0, 'S2', 10, 30)]


def test_the_source_is_not_asked_about_objects_that_are_not_here(script):
    script.engine.discard([(4, 10)])
    assert purge(script) == [4] and script.m.hears(Filled)
    assert FindMissing not in map(type, script.s2.asked)


def test_wide_tombstones_remove_only_what_the_pack_is_about(script):
    script.node.tombstones.unknown(30)
    script.s2.engine.discard([(1, 10)])                     # in another partition
    script.commit(script.a, script.m, TTID + 1, 40, record(12, 10))     # not in the source yet
    assert purge(script) == [4] and script.engine.current(12) == 40
    assert script.m.hears(Filled)


def test_writes_are_not_checked_against_an_object_that_is_gone(script):
    script.a.voted(TTID + 1, record(4, 0))
    assert script.a.quiet() and purge(script) == [4] and not script.m.hears(Filled)
    script.a.abort(TTID + 1)
    assert script.m.hears(Filled)


@pytest.mark.parametrize('answer', [FindMissing.Answer((1,)), FindMissing.Answer((0, 0)),
                                    Error(ErrorCode.BROKEN_DATA, 'corrupt index')])
def test_nothing_is_removed_without_a_valid_answer(script, answer):
    script.slices()
    script.wait(.1)
    _, request_id = script.s2.party.pop(FindMissing)
    script.s2.party.say(answer, request_id)
    script.wait(1)
    assert script.engine.current(4) == 10 and not script.m.hears(Filled)
    script.wait(31)
    assert purge(script) == [4] and script.m.hears(Filled)


def test_the_next_pack_waits_for_the_local_one(script):
    script.m.heard.clear()
    script.wait(11)
    assert [type(packet) for packet, _ in script.m.heard].count(FillProgress) >= 1
    purge(script)
    script.m.heard.clear()
    script.wait(11)
    assert not script.m.hears(FillProgress)


def test_a_missed_transaction_does_not_restart_the_local_pack(script):
    script.slices()
    script.s2.add(902, 40, record(0, data=b'missed'))
    fill(script, 40, 0, since=40)
    script.s2.serve()
    assert script.m.take(Filled) == Filled((0,), 40) and script.engine.load(4, FAR) is None


@pytest.mark.parametrize('changed', [None, 'cells', 'in_force'])
def test_the_position_is_void_if_an_older_release_has_worked_on_the_database(script, changed):
    if changed:
        script.node.state.put(**{changed: {
            'cells': ((5, (0,)), (0, (2, 3))),
            'in_force': script.node.state.in_force._replace(ptid=9)}[changed]})
    script.node.durable()
    script.act()
    script.crash()
    assert script.node.cells.positions()[0] == {None: 30, 'cells': 5, 'in_force': 0}[changed]


def test_a_copy_that_was_found_wrong_starts_from_scratch(script):
    for ptid, letters in (3, 'CUOO'), (4, 'OUOO'):
        put_in_force(script, cells(1, ptid, letters)._replace(packed=30, last_pack=PACK))
    assert script.node.cells.positions()[0] == 0


def test_a_source_answers_once_it_has_packed():
    script = Script()
    script.m = script.join()
    script.recover(script.m, cells=cells(1, 1, 'UUUO'))
    client = script.client('C1')
    script.commit(client, script.m, TTID, 10, record(0), record(4))
    script.commit(client, script.m, TTID + 1, 20, record(4, 10, None))
    script.m.say(NodesChanged((NodeInfo(
        'S3', NodeKind.STORAGE, Address('10.0.0.3', 1), NodeState.RUNNING, '', '', '', ''),), ()))
    client.leave()
    other = script.knock('S3', kind=NodeKind.STORAGE)
    put_in_force(script, cells(1, 2, 'UUUO')._replace(packed=30, last_pack=PACK))
    script.wait(1)
    find = FindMissing((0,), PACK, (ObjectSerial(0, 10), ObjectSerial(4, 10)))
    assert other.ask(find).error == ErrorCode.NOT_READY
    script.slices()
    script.engine.broken.add((10, 0))
    assert tuple(other.ask(find).missing) == (1,)
    assert list(other.ask(ListTombstones(30, (0,), PACK)).segments) == [
        TombstoneSegment(30, (OidRange(4, 4),))]
    assert not other.ask(ListTombstones(31, (0,), PACK)).segments
    for packet, error in ((ListTombstones(1, (0,), Pack(20, 20, 0)), ErrorCode.NOT_READY),
                          (ListTombstones(1, ROWS, PACK), ErrorCode.NOT_HERE),
                          (FindMissing((1,), PACK, find.keys), ErrorCode.REFUSED)):
        assert other.ask(packet).error == error


def test_a_source_sends_no_back_pointer_that_its_pack_may_still_remove():
    """The destination would keep it, or even purge the revision that has the data."""
    script = Script()
    script.m = script.join()
    script.recover(script.m, cells=cells(1, 1, 'UUUO'))
    client = script.client('C1')
    script.commit(client, script.m, TTID, 10, record(4))
    script.commit(client, script.m, TTID + 1, 20, record(4, 10, None))
    script.commit(client, script.m, TTID + 2, 40, record(0))
    script.commit(client, script.m, TTID + 3, 50, record(4, 20, None)._replace(data_tid=10))
    script.commit(client, script.m, TTID + 4, 60, record(0, 40, None)._replace(data_tid=40))
    script.m.say(NodesChanged((NodeInfo(
        'S3', NodeKind.STORAGE, Address('10.0.0.3', 1), NodeState.RUNNING, '', '', '', ''),), ()))
    client.leave()
    other, pack = script.knock('S3', kind=NodeKind.STORAGE), Pack(30, 50, 0)
    script.wait(1)

    def pointers(start, stop):
        answer = other.ask(ListRecords(start, None, stop, (0,), pack))
        return answer.error if type(answer) is Error else [it.data_tid for it in answer.records]
    assert pointers(31, 61) == ErrorCode.NOT_READY
    put_in_force(script, cells(1, 2, 'UUUO')._replace(packed=30, last_pack=pack))
    assert pointers(31, 61) == ErrorCode.NOT_READY
    assert pointers(31, 50) == [None] and pointers(51, 61) == [40]
    script.slices()
    assert pointers(31, 61) == [None, None, 40]


def test_a_pack_that_made_room_is_repeated_after_a_restart():
    """What is replicated after that pack supersedes revisions that it has kept."""
    script = filled.beginning()
    script.commit(script.client('C1'), script.m, TTID, 10, record(0))
    script.s2.add(TTID, 10, record(0))
    script.s2.add(901, 20, record(0, data=b'later'))
    script.s2.add(902, 40, record(4), record(8), record(12))
    script.s2.pack(PACK)
    script.engine.capacity, script.node.space.full = 1, True
    table = cells(1, 2, 'OUOO')._replace(packed=30, last_pack=PACK)
    put_in_force(script, table)
    script.slices()
    script.engine.capacity, script.node.space.full = None, False
    fill(script, 40, 0)
    script.s2.announced()
    script.wait(1)
    script.s2.connected()
    while script.node.cells.positions()[0] < 30:
        script.s2.serve(1)
    script.node.durable()
    script.act()
    script.crash()
    script.m = script.join(session=2)
    script.recover(script.m, cells=table._replace(ptid=3))
    script.s2.party = None
    copied(script, 40, 0)
    purge(script)
    assert script.m.hears(Filled) and [it.tid for it in script.engine.history(0, FAR, 9)] == [20]

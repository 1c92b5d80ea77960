"""Rows that are out of date here: what is written to them, and how they are copied."""
import pytest

from neo.cluster.nodes import events
from neo.cluster.nodes.misdirection import ANOTHER_NODE
from neo.cluster.placement import Placement
from neo.protocol import limits
from neo.protocol.packets import (ClientIsSilent, ClusterStateChanged, Conflict, FillProgress,
                                  Filled, ListRecords, ListTransactions, Load, Lock, ProbeStorage,
                                  RowsTold, Vote)
from neo.protocol.types import NO_PACK, ClusterState, ErrorCode
from neo.storage.replication.blind_writes import BLIND
from neo.storage.replication.replicator import FILL

from ..engine import samples
from .filled import (FAR, SOURCE, again, beginning, cells, complete, copied, fill, from_s2,
                     put_in_force, with_clients)
from .script import PARTITIONS, TTID, Script, record


@pytest.fixture
def script():
    return with_clients()


# -- what is written blindly ----------------------------------------------------------------
@pytest.mark.parametrize('base', [0, 50, None])
def test_what_is_out_of_date_is_written_to_and_not_compared(script, base):
    script.commit(script.a, script.m, TTID, 100, record(2), record(0))
    script.a.voted(TTID + 1, record(2, base, b'new'), checks=[(6, 77)])
    assert script.a.quiet()
    assert type(script.m.lock(TTID + 1, 101)) is Lock.Answer
    script.m.unlock(TTID + 1)
    assert script.engine.load(2, FAR)[4] == b'new'
    assert script.nothing_left()


def test_what_is_not_out_of_date_is_compared(script):
    script.commit(script.a, script.m, TTID, 100, record(2), record(0))
    script.a.store(TTID + 1, record(2, 50), record(0, 50))
    assert script.a.take(Conflict).conflicts == ((0, 100),)


def test_blind_writes_exclude_each_other(script):
    script.a.voted(TTID, record(2))
    waits = script.b.vote(TTID + 1, record(2, 7))
    assert script.b.quiet()
    script.m.lock(TTID, 100)
    script.m.unlock(TTID)
    assert type(script.b.answer_to(waits)) is Vote.Answer


def test_what_is_out_of_date_is_not_read(script):
    script.commit(script.a, script.m, TTID, 100, record(2))
    for packet in (Load(2, FAR), ListRecords(0, None, FAR, (2,), NO_PACK),
                   ListTransactions(0, FAR, (0, 3))):
        assert script.a.ask(packet).error == ErrorCode.NOT_HERE


@pytest.mark.parametrize('filled', [False, True])
def test_blind_writes_are_blind_when_the_cluster_has_paused(script, filled):
    """Nobody tells which table is in force again; something may have been missed meanwhile."""
    if filled:
        copied(script, 50, 2)
    script.m.say(ClusterStateChanged(ClusterState.RECOVERING, ''))
    script.m.say(ClusterStateChanged(ClusterState.RUNNING, ''))
    script.announce('C9')
    client = script.client('C9')
    script.commit(client, script.m, TTID, 100, record(2))
    client.voted(TTID + 1, record(2, 50))
    assert client.quiet()


def test_an_import_gives_metadata_only_where_it_knows_of_a_cell(script):
    """Tid 202 is of a row that has only just got its cell here."""
    script.a.voted(TTID, record(0, None, tid=202), transactions=[])
    script.a.abort(TTID)
    answer = script.a.ask(Vote(TTID + 1, [record(0, None, tid=201)], (), (0,), []))
    assert answer.error == ErrorCode.RETRY and 'no metadata' in answer.message


# -- copying --------------------------------------------------------------------------------
def test_a_row_is_copied(script):
    source = script.s2
    source.add(900, 10, record(2), record(3), record(6, data=bytes(5000)))
    source.add(901, 11, record(2, data=None), record(0))
    source.add(902, 12, record(3, data=b'later'))
    copied(script, 11, 2, 3)
    assert script.m.take(Filled) == from_s2((2, 3), 11)
    assert samples.all_records(script.engine)[0] == samples.all_records(
        source.engine, stop=12, placement=Placement(PARTITIONS), rows=(2, 3))[0]
    assert script.engine.load(0, FAR) is None
    assert [it.tid for it in samples.all_transactions(script.engine)[0]] == [10, 11]
    assert script.engine.tid_of(900) == 10
    assert complete(script) == {2: 11, 3: 11}


def test_what_is_there_already_and_what_should_not_be(script):
    """A row that it had long ago, and of which something else became the truth."""
    script.commit(script.a, script.m, TTID, 5, record(2, data=b'other'))
    script.commit(script.a, script.m, TTID + 1, 6, record(6, data=b'never was'))
    script.s2.add(TTID, 5, record(2))
    script.s2.add(901, 7, record(2))
    copied(script, 10, 2)
    script.m.take(Filled)
    assert samples.all_records(script.engine, placement=Placement(PARTITIONS), rows=(2,)) == (
        samples.all_records(script.s2.engine, placement=Placement(PARTITIONS), rows=(2,)))
    assert script.engine.tid_of(TTID) == 5         # of another row
    assert script.engine.tid_of(TTID + 1) is None
    assert script.engine.measure()[0] == 1


def test_it_is_filled_once_no_blind_write_is_left(script):
    script.a.voted(TTID, record(2, 7))
    script.b.voted(TTID + 1, record(3))
    copied(script, 10, 2, 3)
    assert not script.m.hears(Filled)
    script.m.lock(TTID, 100)
    assert not script.m.hears(Filled)
    script.m.unlock(TTID)
    assert script.m.take(Filled).rows == (2,)
    script.b.abort(TTID + 1)
    assert script.m.take(Filled).rows == (3,)
    assert script.nothing_left()


def look_again(script):
    """At what was written blindly, since that does not end."""
    script.fire(BLIND)
    return script.slices(1)


def test_a_transaction_that_lasts_keeps_no_row_from_being_filled(script):
    script.s2.add(900, 10, record(2), record(6), record(3))
    script.a.store(TTID, record(2, 10), record(14), checks=[(6, 10)])
    script.b.voted(TTID + 1, record(3, 10), record(7, None))
    copied(script, 10, 2, 3)
    assert not script.m.hears(Filled) and look_again(script) == 5
    assert [script.m.take(Filled).rows for _ in range(2)] == [(3,), (2,)]
    script.a.voted(TTID, record(10))
    assert script.a.quiet() and script.b.quiet() and BLIND not in script.timers


def test_what_lasts_is_told_of_conflicts_with_what_was_copied(script):
    script.s2.add(900, 10, record(2), record(3))
    script.a.store(TTID, record(2, 7))
    script.b.voted(TTID + 1, record(3, 7))
    copied(script, 10, 2, 3)
    look_again(script)
    assert script.a.take(Conflict).conflicts == ((2, 10),)
    assert script.m.take(Filled).rows == (2,)
    for _ in range(2):                  # a vote that was given can't be taken back
        look_again(script)
        assert script.b.quiet() and not script.m.hears(Filled)
    script.b.abort(TTID + 1)
    assert script.m.take(Filled).rows == (3,)


def test_one_conflict_among_the_writes_of_a_vote_keeps_a_partition_unreadable(
        script: Script) -> None:
    script.s2.add(900, 10, record(2), record(6))
    script.a.voted(TTID, record(2, 7), record(6, 10))
    copied(script, 10, 2)
    script.fire(BLIND)
    script.slices()                     # both are compared in one slice
    assert not script.m.hears(Filled)
    script.a.abort(TTID)
    assert script.m.take(Filled).rows == (2,)


def test_a_vote_that_conflicts_keeps_a_row_from_being_filled_for_a_minute(script):
    script.s2.add(900, 10, record(2))
    script.a.voted(TTID, record(2, 7))
    copied(script, 10, 2)
    look_again(script)
    script.wait(limits.FILL_PATIENCE - 5)
    script.slices()
    assert not script.m.hears(ClientIsSilent)
    script.wait(6)
    script.slices()
    assert script.m.take(ClientIsSilent).client == 'C1' and not script.m.hears(Filled)
    script.announce(removed=['C1'])
    assert script.m.take(Filled).rows == (2,)


def test_what_is_missed_while_blind_writes_are_compared_counts(script):
    script.s2.add(900, 10, record(2), record(6))
    script.a.voted(TTID, record(2, 10), record(6, 10))
    copied(script, 10, 2)
    script.fire(BLIND)
    script.turn(events.Slice(1))        # one of them is as it should be
    script.s2.add(901, 20, record(6, data=b'missed'))
    fill(script, 20, 2, since=20)
    script.s2.serve()
    script.slices()
    assert script.engine.load(6, FAR)[0] == 20 and not script.m.hears(Filled)
    look_again(script)
    assert not script.m.hears(Filled)


@pytest.mark.parametrize('end', ['removed', 'lost'])
def test_a_client_that_is_gone_has_nothing_blind_left(script, end):
    script.a.store(TTID, record(2))
    copied(script, 10, 2)
    assert not script.m.hears(Filled)
    if end == 'removed':
        script.announce(removed=['C1'])
    else:
        script.a.leave()
    assert script.m.take(Filled).rows == (2,)


def test_what_comes_after_the_copy_is_compared(script):
    """… with what was copied, and with what was written blindly."""
    script.s2.add(900, 10, record(2), record(6))
    script.commit(script.a, script.m, TTID, 50, record(6, 7))
    script.a.voted(TTID + 1, record(10, 7))
    copied(script, 10, 2)
    script.b.store(TTID + 2, record(2, 9), record(6, 10), record(14, 3))
    assert script.b.take(Conflict).conflicts == ((2, 10), (6, 50), (14, 0))
    script.b.abort(TTID + 2)
    script.b.voted(TTID + 3, record(2, 10), record(6, 50), record(14, 0))
    assert not script.m.hears(Filled)
    script.m.lock(TTID + 1, 51)
    script.m.unlock(TTID + 1)
    assert script.m.take(Filled).rows == (2,)


def test_who_waits_for_a_blind_write_is_compared_with_it(script):
    script.a.voted(TTID, record(2, 7))
    copied(script, 10, 2)
    script.b.store(TTID + 1, record(2, 10))
    script.m.lock(TTID, 50)
    script.m.unlock(TTID)
    assert script.b.take(Conflict).conflicts == ((2, 50),)
    assert script.m.take(Filled).rows == (2,)


def test_another_order_copies_the_rest(script):
    script.s2.add(900, 10, record(2))
    copied(script, 10, 2)
    script.m.take(Filled)
    script.s2.add(901, 20, record(2, data=b'missed'))
    script.s2.asked.clear()
    copied(script, 20, 2)
    assert script.m.take(Filled) == from_s2((2,), 20)
    assert {packet.start for packet in script.s2.asked if type(packet) is ListRecords} == {11}
    assert script.engine.load(2, FAR)[4] == b'missed'


def test_who_waits_because_of_what_was_not_copied_yet(script):
    """Tid 20 was committed without this storage, which learns of it by the next order only."""
    script.s2.add(900, 10, record(2))
    copied(script, 10, 2)
    waits = script.a.vote(TTID, record(2, 20))
    assert script.a.take(Conflict).conflicts == ((2, 10),)
    fill(script, 20, 2)
    assert type(script.a.answer_to(waits)) is Vote.Answer


@pytest.mark.parametrize('checked', [True, False])
def test_what_was_compared_before_something_missed_was_copied_counts_as_blind(script, checked):
    """Tid 20 was committed without this storage, which has granted locks by what it had then.  If
    it were the only copy from now on, nobody would see that conflict."""
    script.s2.add(900, 10, record(2))
    copied(script, 10, 2)
    script.m.take(Filled)
    script.a.voted(TTID, *[record(0)] if checked else [record(2, 10)],
                   checks=[(2, 10)] if checked else ())
    script.b.voted(TTID + 1, record(1))
    script.s2.add(901, 20, record(2, data=b'missed'))
    fill(script, 20, 2, since=20)
    script.s2.serve()
    assert script.engine.load(2, FAR)[0] == 20 and not script.m.hears(Filled)
    script.a.abort(TTID)
    assert script.m.take(Filled) == from_s2((2,), 20)


def test_what_was_compared_before_a_row_is_out_of_date_counts_as_blind(script):
    """Something is committed without this storage, whose vote for something else was given."""
    script.commit(script.a, script.m, TTID, 10, record(0))
    script.s2.add(TTID, 10, record(0))
    script.a.voted(TTID + 1, record(0, 10))
    put_in_force(script, cells(1, 2, 'OUOO'))
    script.s2.add(901, 20, record(0, data=b'missed'))
    copied(script, 20, 0)
    assert script.engine.load(0, FAR)[0] == 20 and not script.m.hears(Filled)
    script.a.abort(TTID + 1)
    assert script.m.take(Filled) == from_s2((0,), 20)


def test_what_was_copied_before_a_crash_is_not_copied_again(script):
    for tid in range(10, 20):
        script.s2.add(900 + tid, tid, record(2, data=b'%d' % tid))
    fill(script, 19, 2)
    script.s2.announced()
    script.wait(1)
    script.s2.connected()
    while not any(type(packet) is ListRecords and packet.start > 16 for packet in script.s2.asked):
        script.s2.serve(1)
    script.make_durable()
    script.crash()
    assert 13 <= complete(script)[2] < 19
    again(script, 'UUOO')
    start = complete(script)[2] + 1
    script.s2.party, script.s2.asked = None, []
    copied(script, 19, 2)
    assert script.s2.asked[0].start == start
    assert samples.all_records(script.engine)[0] == samples.all_records(script.s2.engine)[0]


def test_a_transaction_that_was_copied_in_part_is_copied_again(script):
    """A chunk ends within it, that is committed, and then there is a crash."""
    script.s2.add(900, 10, record(2))
    script.s2.add(901, 11, *[record(oid) for oid in (2, 6, 10)])
    fill(script, 11, 2)
    script.s2.announced()
    script.wait(1)
    script.s2.connected()
    while script.engine.load(2, FAR) is None or script.engine.load(2, FAR)[0] < 11:
        script.s2.serve(1)
    assert script.engine.load(10, FAR) is None
    script.make_durable()
    script.crash()
    again(script, 'UUOO')
    script.s2.party = None
    copied(script, 11, 2)
    assert script.m.take(Filled) == from_s2((2,), 11)
    assert samples.all_records(script.engine)[0] == samples.all_records(script.s2.engine)[0]


def test_another_order_during_a_copy(script):
    """That ends up to where it began to go, and then the rest is copied."""
    script.s2.add(900, 10, record(2), record(6), record(10))
    fill(script, 10, 2)
    script.s2.announced()
    script.wait(1)
    script.s2.connected()
    script.s2.serve(2)
    script.s2.add(901, 20, record(2, data=b'missed'))
    fill(script, 20, 2)
    script.s2.serve()
    assert script.m.take(Filled) == from_s2((2,), 20) and not script.m.hears(Filled)
    assert complete(script)[2] == 20 and script.engine.load(2, FAR)[4] == b'missed'


def ranges_asked(source):
    """Of records, in the order in which they were asked for."""
    return [(packet.start, packet.stop - 1) for packet in source.asked
            if type(packet) is ListRecords and packet.after_oid is None]


@pytest.mark.parametrize('during', [True, False])
def test_what_was_written_here_before_something_was_missed_is_not_copied(script, during):
    """Tids 20 and 40 were committed without this storage, and 30 with it."""
    source = script.s2
    source.add(900, 10, record(2))
    copied(script, 9 if during else 10, 2)
    script.m.take(Filled)
    if during:
        fill(script, 10, 2)
    source.asked.clear()
    source.add(901, 20, record(2, data=b'missed'))
    fill(script, 20, 2, since=20)
    script.commit(script.a, script.m, TTID, 30, record(6))
    source.add(TTID, 30, record(6))
    source.add(902, 40, record(10), record(2, data=b'again'))
    fill(script, 41, 2, since=40)
    source.serve()
    assert ranges_asked(source) == [(10, 10)] * during + [(20, 20), (40, 41)]
    assert script.m.take(Filled) == from_s2((2,), 41) and complete(script)[2] == 41
    assert samples.all_records(script.engine, placement=Placement(PARTITIONS), rows=(2,)) == (
        samples.all_records(source.engine, placement=Placement(PARTITIONS), rows=(2,)))


def test_a_row_that_misses_very_much_copies_what_is_between_as_well(script):
    copied(script, 10, 2)
    script.s2.asked.clear()
    last = 20 + 10 * limits.FILL_PARTS
    for tid in range(20, last + 1, 10):
        fill(script, tid, 2, since=tid)
    script.s2.serve()
    ranges = ranges_asked(script.s2)
    assert len(ranges) == limits.FILL_PARTS and ranges[-1] == (last - 10, last)


def test_an_order_from_the_beginning_takes_the_place_of_others(script):
    copied(script, 10, 2)
    script.s2.asked.clear()
    for tid in 20, 30:
        fill(script, tid, 2, since=tid)
    fill(script, 40, 2)
    script.s2.serve()
    assert ranges_asked(script.s2) == [(20, 40)]


def test_a_copy_of_what_is_not_to_be_filled_any_more(script):
    script.s2.add(900, 10, record(2), record(6), record(10))
    fill(script, 10, 2)
    script.s2.announced()
    script.wait(1)
    script.s2.connected()
    script.s2.serve(2)
    put_in_force(script, cells(1, 2, 'UU.O'))
    script.s2.serve()
    assert complete(script) == {3: 0} and not script.m.hears(Filled)
    fill(script, 10, 3)
    script.s2.serve()
    assert script.m.take(Filled) == from_s2((3,), 10)


def test_a_source_that_was_started_elsewhere_is_called_there(script):
    fill(script, 10, 2)
    script.s2.announced()
    script.wait(1)
    assert SOURCE in script.connecting
    script.s2.address = '127.0.0.1', 30009
    script.s2.announced()
    script.wait(1)
    script.s2.connected()
    script.s2.serve()
    assert script.m.take(Filled) == from_s2((2,), 10)


# -- how fast ---------------------------------------------------------------------------------
def time_to_copy(script, latency):
    """Seconds until row 2, of 40000 bytes, is filled, if each answer takes `latency`."""
    for tid in range(10, 20):
        script.s2.add(900 + tid, tid, record(2, data=bytes(4000)))
    copied(script, 9, 2)
    fill(script, 19, 2)
    began = script.now
    while not script.m.hears(Filled) or script.m.take(Filled).upto < 19:
        if script.s2.party.heard:
            script.wait(latency)
            script.s2.serve(1)
        else:
            script.wait(.01)
    return script.now - began


def test_it_copies_at_the_rate_that_the_operator_has_set():
    assert time_to_copy(beginning(), 0) < .5
    assert 4 < time_to_copy(beginning(fill_rate=1e4), 0) < 5


def pause_after_page(seconds, active, is_read=True, **options):
    """Return the script and its pause after a page that takes `seconds` to write."""
    script = beginning(**options)
    client = script.client('C1')
    if not is_read:
        put_in_force(script, cells(1, 2, 'OOOO'))
    for tid in range(10, 20):
        script.s2.add(900 + tid, tid, record(2))
    copied(script, 9, 2)
    script.m.take(Filled)
    script.wait(1)
    fill(script, 19, 2)
    script.s2.serve(3)                  # one page has just been written, and two wait
    script.now += seconds
    if active:
        client.ask(Load(0, FAR))
    else:
        client.leave()
    script.fire(FILL)
    return script, script.timers[FILL] - script.now


@pytest.mark.parametrize('active, share, pause', [
    (False, 1 / 3, 0), (True, 1 / 3, .2), (True, .1, .9), (True, 1, 0)])
def test_clients_have_their_share(active, share, pause):
    script, found = pause_after_page(.1, active, background_share=share)
    assert found == pytest.approx(pause, abs=.03)
    assert sum(len(job.pages) for job in script.node.filling.jobs) == (2 if pause else 1)


def test_a_storage_that_gets_neither_reads_nor_commits_does_not_pause():
    _, pause = pause_after_page(.1, True, is_read=False, background_share=.1)
    assert pause == pytest.approx(0, abs=.03)


def test_who_was_stopped_does_not_pause_for_as_long():
    script, pause = pause_after_page(3600, True)
    assert 1 < pause <= limits.FILL_BUSY
    script.s2.serve()
    assert script.m.take(Filled) == from_s2((2,), 19)


def progress(script):
    """All that the primary was told by now."""
    told = [packet for packet, _ in script.m.heard if type(packet) is FillProgress]
    script.m.heard[:] = [it for it in script.m.heard if type(it[0]) is not FillProgress]
    return told


def test_the_operator_hears_how_far_it_has_come():
    script = beginning(fill_rate=1e3)
    for tid in range(1000, 1020):
        script.s2.add(tid, tid, record(2, data=bytes(1000)))
    copied(script, 999, 3)                              # nothing is there
    assert progress(script) == [FillProgress(1, 0, 0)]
    script.m.take(Filled)
    began = script.now
    fill(script, 1019, 2)
    while not script.m.hears(Filled):
        script.wait(.5)
        while script.s2.party.heard:
            script.s2.serve(1)
    told = progress(script)
    assert [it.rows for it in told] == [1] * len(told)
    assert 3 <= len(told) <= (script.now - began) / 5 + 1
    for before, after in zip(told, told[1:]):
        assert before.bytes < after.bytes and before.done < after.done
        assert abs(after.bytes / 20 - after.done) < 150
    script.m.take(Filled)
    copied(script, 1019, 2)
    assert progress(script) == []                       # nothing is missing


def test_a_source_that_asks_what_has_to_wait(script):
    """It was called to answer."""
    copied(script, 100, 2)
    script.a.voted(TTID, record(0))
    script.m.lock(TTID, 200)
    script.s2.party.say(RowsTold(300, (0,)))
    assert not script.s2.party.open and script.a.open


# -- probes of other storages ---------------------------------------------------------------
def test_a_probe_fails_if_another_storage_answers() -> None:
    script = beginning()
    script.s2.announced()
    probe = script.m.say(ProbeStorage('S2'))
    script.s2.id = 'S3'
    script.s2.connected()
    assert script.m.answer_to(probe).failure == ANOTHER_NODE and not script.s2.party.open


def test_a_probe_ends_with_the_master_that_asked_for_it() -> None:
    script = beginning()
    script.s2.announced()
    assert script.m.ask(ProbeStorage('S2')) is None
    link = script.node.links.known['S2']
    script.m.leave()
    assert not link.probes and not script.node.links.known


def test_a_probe_fails_while_its_address_is_tried_for_another_storage() -> None:
    script = beginning()
    script.s2.announced()
    assert script.m.ask(ProbeStorage('S2')) is None
    script.s2.id = 'S3'
    script.s2.announced()
    assert script.m.ask(ProbeStorage('S3')) == ProbeStorage.Answer(
        'its address is being tried for another storage')
    assert script.connecting.count(SOURCE) == 1

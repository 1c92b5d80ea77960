"""The reader node, and what its storage publishes to it."""
from array import array
from functools import partial
from typing import Any

import pytest

from ...cluster.nodes import events, roles
from ...protocol import limits
from ...protocol.packets import (Abort, ClusterStateChanged, DropLocked, Error, Identify,
                                 LeaveTrail, Load, Lock, ReadSnapshot, RemoveAbove, RequestTerm,
                                 Settle, TableChanged, TellActivity)
from ...protocol.types import Cell, CellState, ClusterState, ErrorCode, NodeKind
from .script import CANDIDATE, HISTORY, ROWS, TTID, Script, record, table
from .test_checking import broken
from .with_reader import END, WithReader, hello, read

ALL = [(1, 100), (2, 100), (3, 100)]


def filled(**options: Any) -> WithReader:
    script = WithReader(**options)
    script.commit(script.a, script.m, TTID, 100, record(1), record(2), record(3))
    return script


@pytest.fixture
def script() -> WithReader:
    return filled()


def table_with(cell: Cell, ptid: int = 2) -> Any:
    """Return a table in which this is the cell of partition 3."""
    usual = table(1, ptid)
    return usual._replace(rows=(*usual.rows[:3], (cell,)))


# -- reads ----------------------------------------------------------------------------------
def test_reads_are_of_one_snapshot(script: WithReader) -> None:
    script.commit(script.a, script.m, TTID + 1, 200, record(2, 100, data=b'new'))
    party = script.reading()
    assert read(party, 2, 1, 9) == [(1, 100), (2, 200)]
    assert read(party, 2, before=200) == read(party, None, 2, before=200) == [(2, 100)]
    assert read(party, 9) == read(party, 1, before=100) == []
    first, _ = party.ask(ReadSnapshot(END, 2, (1,), None)).records
    assert (first.oid, first.data) == (2, b'new')


def test_an_answer_is_bounded(script: WithReader) -> None:
    oids = range(10, 10 + limits.LOADS_AT_ONCE)
    script.commit(script.a, script.m, TTID + 1, 200,
                  *[record(oid, data=bytes(4000)) for oid in oids])
    assert 1 <= 4000 * len(read(script.reading(), None, *oids)) / limits.LARGEST_READ < 2


def test_a_trail_is_kept_for_readable_objects(script: WithReader) -> None:
    script.m.say(TableChanged(table_with(Cell('S2', CellState.UP_TO_DATE))))
    script.reading('C2').say(LeaveTrail(array('q', [1, 3, 2]).tobytes()))
    party = script.reading()
    assert [list(array('q', party.ask(ReadSnapshot(END, None, (), oid)).trail))
            for oid in (1, 3)] == [[3, 2], []]


def test_reads_count_in_the_activity_of_the_storage(script: WithReader) -> None:
    def activity() -> tuple[int, int]:
        answer = script.m.ask(TellActivity())
        return answer.objects, answer.read
    read(script.reading(), 1, 2, 9)
    script.new_reader()
    read(script.reading(), 1)
    script.a.load(1)
    assert activity() == (4, 16) and activity() == (0, 0)


def test_all_else_is_refused(script: WithReader) -> None:
    party = script.reading()
    assert party.ask(Load(1, END)).error == ErrorCode.REFUSED
    party.say(Abort((TTID,)))
    assert not party.open
    stranger = script.connect()
    assert stranger.ask(ReadSnapshot(END, 1, (), None)) is None and not stranger.open


# -- who may connect ------------------------------------------------------------------------
def test_clients_learn_whether_there_are_readers(script: WithReader) -> None:
    assert script.knock('C1').take(Identify.Answer).readers == 'name'
    plain = Script()
    plain.serve()
    plain.announce('C1')
    assert plain.knock('C1').take(Identify.Answer).readers is None


@pytest.mark.parametrize('changed', [
    {'id': 'C3'}, {'id': 'C4'}, {'id': None}, {'identity': b'x' * 16}, {'cluster': 'other'},
    {'cluster_id': None}, {'term': 0}, {'term': 2}, {'kind': NodeKind.STORAGE}], ids=str)
def test_only_clients_that_the_storage_has_admitted(script: WithReader, changed: Any) -> None:
    script.announce('C3')               # it has not connected
    party = script.connect()
    assert type(party.ask(hello(**changed))) is Error
    assert party.ask(ReadSnapshot(END, 1, (), None)) is None and not party.open


def test_roles(script: WithReader) -> None:
    def answer(kind: Any, value: Any) -> type:
        return type(script.connect(lambda number: kind(number, value)).ask(hello()))
    assert answer(events.Certified, roles.READER) is Identify.Answer
    assert answer(events.Certified, roles.STORAGE) is answer(events.Certified, '') is Error


@pytest.mark.parametrize('end', ['leaves', 'is removed', 'reconnects'])
def test_read_connections_end_with_the_ordinary_one(script: WithReader, end: str) -> None:
    ours, other = [script.reading(), script.reading()], script.reading('C2')
    {'leaves': script.a.leave, 'is removed': partial(script.announce, removed=['C1']),
     'reconnects': script.client}[end]()
    assert not any(party.open for party in ours) and read(other, 1) == [(1, 100)]
    assert (type(script.connect().ask(hello())) is Error) == (end != 'reconnects')


def test_read_connections_end_with_the_term(script: WithReader) -> None:
    party = script.reading()
    script.held = []
    script.recover(script.m, term=2)
    script.client('C1', 2)
    assert read(party, 1, 2) == []      # before the reader has been notified
    script.release()
    assert not party.open and type(script.connect().ask(hello())) is Error
    assert read(script.reading(term=2), 1) == [(1, 100)]


def test_nobody_is_admitted_while_the_storage_does_not_serve(script: WithReader) -> None:
    script.m.say(ClusterStateChanged(ClusterState.RECOVERING, ''))
    assert script.connect().ask(hello()).error == ErrorCode.NOT_READY
    script.new_reader()
    assert script.connect().ask(hello()).error == ErrorCode.NOT_READY


def test_only_strangers_time_out(script: WithReader) -> None:
    party, first = script.reading(), script.connect()
    script.reader.wait(limits.IDENTIFY_TIMEOUT / 2)
    second = script.connect()
    script.reader.wait(limits.IDENTIFY_TIMEOUT / 2)
    assert (first.open, second.open) == (False, True)
    script.reader.wait(10 * limits.PEER_TIMEOUT)
    assert not second.open and party.open and party.quiet() and not script.reader.timers


def test_connections_are_limited(script: WithReader, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, 'MAX_READ_CONNECTIONS', 2)
    monkeypatch.setattr(limits, 'MAX_CLIENTS', 3)
    parties = [script.reading() for _ in range(3)] + [script.reading('C2')]
    assert [party.open for party in parties] == [False, True, True, True]
    assert script.connect().ask(hello(id='C2')).error == ErrorCode.NOT_READY
    script.reading('C2', 'elsewhere')
    assert not parties[-1].open


# -- withdrawals ----------------------------------------------------------------------------
@pytest.mark.parametrize('cell', [Cell('S2', CellState.UP_TO_DATE), Cell('S1', CellState.CORRUPTED),
                                  Cell('S1', CellState.OUT_OF_DATE)], ids=str)
def test_a_partition_is_withdrawn_at_once(script: WithReader, cell: Cell) -> None:
    party = script.reading()
    script.held = []
    script.m.say(TableChanged(table_with(cell)))
    assert read(party, 3, 1) == []
    script.release()
    assert read(party, 3, 1) == read(party, 1, 3) == [(1, 100)]
    script.m.say(TableChanged(table(1, 3)))
    assert read(party, 3, 1, 2) == ALL


def test_a_partition_is_withdrawn_during_a_query(script: WithReader) -> None:
    party = script.reading()
    script.held = []
    script.during = [lambda: script.m.say(TableChanged(
        table_with(Cell('S2', CellState.UP_TO_DATE))))]
    assert read(party, 3) == []


def test_a_table_that_changes_nothing_here_withdraws_nothing(script: WithReader) -> None:
    script.held = []
    script.write_table(script.m, table(1, 2))
    assert script.held == [] and read(script.reading(), 1, 2, 3) == ALL


def test_a_partition_with_a_corrupt_record_is_withdrawn(script: WithReader) -> None:
    broken(script, 3, 100)
    assert script.a.load(3).error == ErrorCode.BROKEN_DATA
    assert read(script.reading(), 3, 1, 2) == ALL[:2]


def test_what_recovery_drops_is_committed_before_readers_serve(script: WithReader) -> None:
    script.a.voted(TTID + 1, record(1, 100))
    script.m.lock(TTID + 1, 200)
    script.recover(script.m, term=2)
    assert not script.engine.changed
    script.client('C1', 2)
    assert read(script.reading(term=2), 1) in ([], [(1, 100)])


def truncated(script: WithReader, tid: int = 200) -> Any:
    """Truncate a revision of object 1 at this tid away, and return a read connection."""
    script.commit(script.a, script.m, TTID + 1, tid, record(1, 100))
    script.m.ask(RequestTerm(2, CANDIDATE))
    script.write_table(script.m, table(2, 2))
    script.m.ask(Settle(()))
    script.m.ask(RemoveAbove(tid=100, last=200, history=HISTORY))
    script.m.say(ClusterStateChanged(ClusterState.RUNNING, ''))
    script.client('C1', 2)
    return script.reading(term=2)


def test_truncated_revisions_are_hidden_until_their_removal_is_committed(script: WithReader
                                                                        ) -> None:
    party = truncated(script)
    assert read(party, 1, 2) == [(2, 100)] and read(party, 1, before=200) == [(1, 100)]
    script.slices()
    assert script.engine.changed and read(party, 1, 2) == [(2, 100)]
    script.wait(limits.LAZY_COMMIT)
    script.commit(script.client('C2', 2), script.m, 2 * TTID, 300, record(2, 100))
    assert read(party, 1, 2) == [(1, 100), (2, 300)]


def test_a_truncated_revision_is_not_the_end_of_another(script: WithReader) -> None:
    def ends(horizon: int) -> dict[int, int | None]:
        answer = party.ask(ReadSnapshot(101, 1, (2,), None, horizon))
        return {it[0]: end for it, end in zip(answer.records, answer.ends, strict=True)}
    party = truncated(script, 101)      # the first hidden tid
    assert ends(301) == {2: None}
    script.slices()
    script.wait(limits.LAZY_COMMIT)
    script.commit(script.client('C2', 2), script.m, 2 * TTID, 300, record(2, 100))
    assert ends(301) == {1: None, 2: 300} and ends(300) == {1: None, 2: None}


def test_a_query_is_repeated_if_a_hidden_range_ends_meanwhile(script: WithReader) -> None:
    party = truncated(script)
    script.during = [lambda: (script.slices(), script.wait(limits.LAZY_COMMIT))]
    assert read(party, 1) == [(1, 100)]


def test_a_large_transaction_that_is_dropped_stays_hidden() -> None:
    script = filled(amounts=limits.AMOUNTS._replace(pending_in_memory=1))
    party = script.reading()
    script.a.voted(TTID + 1, *[record(oid, 100 * (oid < 4)) for oid in range(1, 1500)])
    script.m.say(Lock(TTID + 1, 200, 200, ROWS))
    script.slices()
    assert read(party, 1, 2, 3, before=200) == ALL
    script.m.ask(DropLocked(TTID + 1))
    assert script.engine.needs_cleaning and read(party, 1, 2, 3, 4) == []
    script.slices()
    script.wait(limits.LAZY_COMMIT)
    assert read(party, 1, 2, 3, 4) == ALL


def test_an_ordinary_commit_publishes_nothing(script: WithReader) -> None:
    script.held, before = [], bytes(script.memory)
    script.commit(script.a, script.m, TTID + 1, 200, record(1, 100))
    assert script.held == [] and script.memory == before

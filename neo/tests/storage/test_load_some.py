"""Many objects at once, and the revisions that come with a conflict."""
from typing import Any

import pytest

from ...protocol.packets import Conflict, Load, LoadSome, TableChanged, Vote
from ...protocol.types import Cell, CellState, ErrorCode
from .script import PARTITIONS, TTID, record, table
from .test_checking import broken

END = 1 << 62


def referring(*oids: int) -> bytes:
    return b''.join([b'C\x08%sq' % oid.to_bytes(8, 'big') for oid in oids])


def some(script: Any, *oids: int, before: int = END) -> list[tuple[int, int]]:
    answer = script.a.ask(LoadSome(oids, before, 0))
    assert answer.looked_at == len(oids)
    return sorted([(loaded.oid, loaded.tid) for loaded in answer.records])


def test_all_are_of_one_snapshot(script: Any) -> None:
    script.commit(script.a, script.m, TTID, 100, record(2, data=b'2'), record(3, data=b'3'))
    script.commit(script.a, script.m, TTID + 1, 200, record(3, 100, data=b'new'))
    assert some(script, 2, 3, 9) == [(2, 100), (3, 200)]
    assert some(script, 2, 3, before=200) == [(2, 100), (3, 100)]
    old, = script.a.ask(LoadSome((3,), 200, 0)).records
    assert (old.next_tid, old.data) == (200, b'3')


def test_what_would_have_to_wait_is_left_out(script: Any) -> None:
    script.commit(script.a, script.m, TTID, 100, record(1, data=referring(2, 3)), record(2),
                  record(3))
    script.a.voted(TTID + 1, record(2, 100))
    script.m.lock(TTID + 1, 200)
    assert some(script, 2, 3) == [(3, 100)]
    # What follows may still be dropped.
    assert some(script, 2, 3, before=150) == [(3, 100)]
    script.m.unlock(TTID + 1)
    assert some(script, 2, 3) == [(2, 200), (3, 100)]
    assert some(script, 2, before=150) == [(2, 100)]


def test_no_revision_below_the_horizon_is_concealed(script: Any) -> None:
    script.commit(script.a, script.m, TTID, 100, record(2))
    script.a.voted(TTID + 1, record(2, 100))
    script.m.lock(TTID + 1, 200)
    assert script.a.ask(Load(2, 150, 0, 200)).next_tid is None
    one, many = script.a.say(Load(2, 150, 0, 201)), script.a.say(LoadSome((2,), 150, 0, 201))
    script.m.unlock(TTID + 1)
    assert script.a.answer_to(one).next_tid == script.a.answer_to(many).records[0].next_tid == 200


def test_what_is_broken_deleted_or_large_is_left_out(script: Any) -> None:
    script.commit(script.a, script.m, TTID, 100, record(1, data=referring(2, 3, 4, 5)),
                  record(2), record(3, data=None),
                  record(4, data=bytes(5000)), record(5))
    broken(script, 2, 100)
    assert some(script, 2, 3, 4, 5) == [(5, 100)]
    assert script.a.load(2).error == ErrorCode.BROKEN_DATA


@pytest.mark.parametrize('state', [CellState.OUT_OF_DATE, CellState.CORRUPTED])
def test_rows_that_are_elsewhere(script: Any, state: CellState) -> None:
    row = 3 % PARTITIONS
    script.commit(script.a, script.m, TTID, 100, record(1, data=referring(2, 3)), record(2),
                  record(3))
    there = table(1, 2)
    rows = [*there.rows[:row], (Cell('S1', int(state)),), *there.rows[row + 1:]]
    script.m.say(TableChanged(there._replace(rows=tuple(rows))))
    assert some(script, 2, 3) == [(2, 100)]


def test_many_objects_at_once(script: Any) -> None:
    script.commit(script.a, script.m, TTID, 100, *[
        record(oid, data=bytes(4000)) for oid in range(1, 301)])
    oids, found = tuple(range(1, 400)), []
    while oids:
        answer = script.a.ask(LoadSome(oids, END, 0))
        assert answer.looked_at
        found += [loaded.oid for loaded in answer.records]
        oids = oids[answer.looked_at:]
    assert sorted(found) == list(range(1, 301))


def test_what_conflicts_brings_the_current_revision(script: Any) -> None:
    script.commit(script.a, script.m, TTID, 100, record(1, data=b'1'), record(2, data=bytes(5000)))
    script.commit(script.a, script.m, TTID + 1, 200, record(1, 100, data=b'2'),
                  record(2, 100, data=bytes(5001)))
    script.a.say(Vote(TTID + 2, (record(1, 100), record(2, 100)), (), (), ()))
    conflict = script.a.take(Conflict)
    assert conflict.conflicts == ((1, 200), (2, 200))
    assert [(it.oid, it.tid, it.data) for it in conflict.current] == [(1, 200, b'2')]

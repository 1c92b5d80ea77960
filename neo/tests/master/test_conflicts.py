"""Conflicts of all clients are added up, hour by hour, in bounded tables."""
from typing import Any

from neo.cluster.monitoring.conflicts import ConflictTable
from neo.master.activity import HOUR, ConflictHistory
from neo.protocol.packets import ConflictsMet, DescribeConflicts
from neo.protocol.types import MAX_ID, Conflicts

from .conversation import running


def described(admin: Any) -> Any:
    admin.say(DescribeConflicts(0.0))
    return admin.take(DescribeConflicts.Answer)[0]


def test_those_of_all_clients_are_added_up() -> None:
    talk, _ = running()
    admin = talk.admin()
    assert not described(admin).conflicts
    talk.client().say(ConflictsMet((Conflicts(1, 'a.A', 2, 1, 10, '/edit'),
                                    Conflicts(None, 'a.A', 2, 1, 10),
                                    Conflicts(2, 'b.B', 4, 0, 5))))
    talk.client().say(ConflictsMet((Conflicts(1, '', 3, 0, 20), Conflicts(None, 'a.A', 3, 0, 20))))
    found = described(admin)
    assert found.conflicts == ((1, 'a.A', 5, 1, 30, '/edit'), (2, 'b.B', 4, 0, 5, ''),
                               (None, 'a.A', 5, 1, 30, ''))
    assert talk.now - 60 < found.since <= talk.now


def test_what_a_client_claims_can_be_told() -> None:
    talk, _ = running()
    talk.client().say(ConflictsMet((Conflicts(1, '', MAX_ID, MAX_ID, MAX_ID),) * 3))
    found, = described(talk.admin()).conflicts
    assert max(found[2:5]) <= MAX_ID


def test_a_hot_object_stays_among_many_others() -> None:
    table = ConflictTable(10)
    for oid in range(1, 1000):
        table.add([Conflicts(oid, '', 1, 0, 0)] + [Conflicts(0, '', 1, 0, 0)] * (oid % 5 == 0))
    assert len(table.most()) == 10 and table.most()[0] == (0, '', 199, 0, 0, '')


def test_resolved_conflicts_displace_no_failure() -> None:
    table = ConflictTable(10)
    table.add([Conflicts(0, '', 1, 1, 0, '/edit')])
    table.add([Conflicts(oid, '', 50, 0, 0) for oid in range(1, 1000)])
    assert table.most()[0] == (0, '', 1, 1, 0, '/edit')


def test_whole_hours_of_the_last_day_count() -> None:
    history = ConflictHistory()
    history.begin(100.0)
    for hour in range(30):
        history.add(hour * HOUR + 200, ConflictsMet((Conflicts(1, '', 1, 0, 0),)))

    def seen(now: float, since: float) -> tuple[float, int]:
        answer = history.describe(now * HOUR, since * HOUR)
        return answer.since / HOUR, sum([it.met for it in answer.conflicts])
    assert seen(29.5, 0) == (5, 25) and seen(29.5, 27.9) == (27, 3) and seen(60, 0) == (36, 0)
    history.forget()
    history.begin(29.25 * HOUR)
    assert seen(29.5, 0) == (29.25, 0)

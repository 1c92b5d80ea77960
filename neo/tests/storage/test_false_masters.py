"""What a master says that makes no sense is refused, or ends its connection."""
from __future__ import annotations

import pytest

from neo.cluster.nodes import events, roles
from neo.protocol.limits import MAX_ANNOUNCED
from neo.protocol.packets import (ClusterStateChanged, Error, Fill, RemoveAbove, RequestTerm,
                                  Settle, TableChanged)
from neo.protocol.types import MAX_ID, ClusterState, TableKey, Unfinished

from .script import CANDIDATE, HISTORY, TTID, Script, table


def test_a_truncation_before_any_table() -> None:
    script = Script()
    master = script.join()
    assert master.ask(RequestTerm(1, CANDIDATE)).granted
    assert type(master.ask(RemoveAbove(HISTORY, 5, 9))) is Error


def test_a_transaction_is_to_be_kept_without_its_first_tid() -> None:
    script = Script()
    master = script.join()
    assert master.ask(RequestTerm(1, CANDIDATE)).granted
    assert type(master.ask(Settle((Unfinished(TTID, None, 9, ()),)))) is Error


def test_the_cluster_runs_with_a_table_that_was_never_written() -> None:
    script = Script()
    script.serve()
    script.crash()                  # it knows its members from its database
    master = script.join(session=2, term=2)
    assert master.ask(RequestTerm(2, CANDIDATE)).granted
    master.say(TableChanged(table(2, 2)))
    master.say(ClusterStateChanged(ClusterState.RUNNING, ''))
    assert script.node.phase == ClusterState.RUNNING


def test_rows_are_to_be_copied_up_to_what_no_tid_can_be() -> None:
    script = Script()
    master = script.serve()
    master.say(Fill(TableKey(1, 1), (0,), 0, MAX_ID, 0))
    assert not master.open


@pytest.mark.parametrize('role, leads', [
    (roles.MASTER, True), (roles.NODE, True), (roles.STORAGE, False), (roles.ADMIN, False),
    (roles.OPERATOR, False)])
def test_the_key_of_another_node_leads_no_storage(role: str, leads: bool) -> None:
    """Somebody has it, and listens where a master should."""
    script = Script()
    master = script.master()
    script.step(events.Certified(master.connection, role))
    assert master.open == leads


def test_more_clients_than_a_cluster_has() -> None:
    script = Script()
    master = script.serve()
    script.announce(*['C%d' % number for number in range(1, MAX_ANNOUNCED + 2)])
    assert not master.open and not script.node.clients

"""Requests to the primary that read and adopt the facts of a history (neo/cluster/facts.py)."""
from typing import Any

from ...cluster.facts import Facts
from ...protocol.packets import AdoptFacts, MayBeAhead, NextOid
from ...protocol.types import ClusterState
from .pack_requests import Order


class ReadFacts(Order):
    """Result: the Facts of the cluster.  A primary of NEO 2.1 does not report `next_oid`."""

    __slots__ = ()

    def resume(self, client: Any) -> None:
        if client.phase != ClusterState.RUNNING:
            client.operations.stall(self)
        elif client.primary.knows(NextOid):
            client.ask(client.primary, NextOid(), self)
        else:
            self.succeed(client, Facts.of_table(client.table))

    def answered(self, client: Any, peer: Any, answer: Any) -> None:
        self.succeed(client, Facts.of_table(client.table, answer.next_oid))


class Adopt(Order):
    """Have the cluster adopt the pack and the oids of these Facts, or note whether it is
    `restoring`.  Result: False if its primary is older than NEO 2.2, and cannot do that."""

    __slots__ = 'facts', 'restoring'

    def __init__(self, facts: Facts, restoring: bool | None = None) -> None:
        super().__init__()
        self.facts, self.restoring = facts, restoring

    def resume(self, client: Any) -> None:
        if client.phase != ClusterState.RUNNING:
            client.operations.stall(self)
        elif client.primary.knows(AdoptFacts):
            client.send(client.primary, MayBeAhead())   # another cluster has given out these oids
            client.ask(client.primary, AdoptFacts(
                self.facts.packed, self.facts.collected, self.facts.next_oid, self.restoring), self)
        else:
            self.succeed(client, False)

    def answered(self, client: Any, peer: Any, answer: Any) -> None:
        self.succeed(client, True)

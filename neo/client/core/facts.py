"""Requests to the primary that read and adopt the facts of a history (neo/cluster/facts.py)."""
from typing import TYPE_CHECKING, Any

from ...cluster.facts import Facts
from ...cluster.node import Peer
from ...protocol.packets import AdoptFacts, MayBeAhead, NextOid
from .pack_requests import PrimaryRequest

if TYPE_CHECKING:
    from .client import Client


class ReadFacts(PrimaryRequest):
    """Result: the Facts of the cluster.  A primary of NEO 2.1 does not report `next_oid`."""

    __slots__ = ()

    def send(self, client: 'Client') -> None:
        if client.primary.knows(NextOid):
            client.ask(client.primary, NextOid(), self)
        else:
            self.succeed(client, Facts.of_table(client.table))

    def answered(self, client: 'Client', peer: Peer, answer: Any) -> None:
        self.succeed(client, Facts.of_table(client.table, answer.next_oid))


class Adopt(PrimaryRequest):
    """Have the cluster adopt the pack and the oids of these Facts, or note whether it is
    `restoring`.  Result: False if its primary is older than NEO 2.2, and cannot do that."""

    __slots__ = 'facts', 'restoring'

    def __init__(self, facts: Facts, restoring: bool | None = None) -> None:
        super().__init__()
        self.facts, self.restoring = facts, restoring

    def send(self, client: 'Client') -> None:
        if client.primary.knows(AdoptFacts):
            client.send(client.primary, MayBeAhead())   # another cluster has given out these oids
            client.ask(client.primary, AdoptFacts(
                self.facts.packed, self.facts.collected, self.facts.next_oid, self.restoring), self)
        else:
            self.succeed(client, False)

    def answered(self, client: 'Client', peer: Peer, answer: Any) -> None:
        self.succeed(client, True)

"""Process figures of all daemons, for the admin nodes that show them.  Daemons are polled only when
an admin node asks."""
from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING

from ..cluster.context import Context
from ..cluster.node import Node, Peer, handles
from ..cluster.vitals import vitals_of
from ..protocol.limits import MAX_NODES
from ..protocol.packets import DescribeVitals, Error, TellVitals
from ..protocol.types import NodeKind, Vitals
from .members import Members

if TYPE_CHECKING:
    from .node import Master

PAUSE = 1.0                     # seconds between two questions, however many admin nodes ask


class AllVitals(Context):
    """Also the context of each TellVitals."""

    def __init__(self, node: Node, members: Members) -> None:
        self._node, self._members = node, members
        self._asked = -inf              # time of the last poll
        self._waiting: set[Peer] = set()        # peers that have not answered yet
        self._told: dict[Peer, Vitals | None] = {}

    def describe(self) -> DescribeVitals.Answer:
        """Return the figures of the last poll, and start the next one if it is due."""
        peers = [*self._members.reached().values(), *self._members.admins.values()]
        self._told = {peer: self._told.get(peer) for peer in peers}
        if self._node.now - self._asked >= PAUSE:
            self._asked = self._node.now
            for peer in peers:
                if peer.knows(TellVitals) and peer not in self._waiting:
                    self._waiting.add(peer)
                    self._node.ask(peer, TellVitals(), self)
        # A peer reports only on itself, whatever id it gives.
        found = [vitals_of(self._node), *[
            told._replace(node=peer.id) for peer, told in self._told.items() if told]]
        return DescribeVitals.Answer(tuple(filter(None, found))[:MAX_NODES])

    def answered(self, node: Node, peer: Peer, answer: TellVitals.Answer) -> None:
        self._waiting.discard(peer)
        self._told[peer] = answer.vitals

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        self._waiting.discard(peer)

    def lost(self, node: Node, peer: Peer) -> None:
        self._waiting.discard(peer)


@handles(DescribeVitals, sender=NodeKind.ADMIN)
def describe_vitals(master: Master, peer: Peer, packet: DescribeVitals, request_id: int) -> None:
    master.answer(peer, request_id, master.vitals.describe())

"""Clients that keep coming back to a master that is not the primary.

A client that cannot reach the primary has no connection on which to report that.  It does ask the
other masters in turn, and they pass its name on (serving/reachability.py).
"""
from typing import NamedTuple

from ...cluster.node import Node, Peer
from ...cluster.roles import READER
from ...protocol import limits
from ...protocol.packets import ClientRedirected, Identify


class Visits(NamedTuple):
    primary: Peer                       # to which the client was sent
    first: float
    last: float


class RedirectedClients:

    def __init__(self, node: Node) -> None:
        self._node = node
        self._visits: dict[bytes, Visits] = {}      # by identity, the least recent first

    def note(self, client: Peer, packet: Identify, primary: Peer) -> None:
        now = self._node.now
        before = self._visits.pop(packet.identity, None)
        first = before.first if before is not None and before.primary is primary and (
            now - before.last < limits.REDIRECTED_EXPIRY) else now
        self._visits[packet.identity] = Visits(primary, first, now)
        if len(self._visits) > limits.MAX_CLIENTS:
            del self._visits[next(iter(self._visits))]
        if now - first >= limits.CONNECT_TIMEOUT and not primary.silent:
            self._node.send(primary, ClientRedirected(
                packet.identity, packet.name, client.host, client.role == READER))

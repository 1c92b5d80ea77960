"""A master that is not the primary tells callers which one is, and lists all masters."""
from typing import NamedTuple

from ...cluster.nodes.node import Node, Peer
from ...cluster.nodes.roles import READER, parse_client_label
from ...protocol import limits
from ...protocol.packets import ClientRedirected, Identify, MastersKnown
from ...protocol.types import NO_LIST, Address, ErrorCode
from ..members import Members
from ..status import PRIMARY, Status
from .voter import Voter


class Redirection:

    def __init__(self, node: Node, status: Status, members: Members, voter: Voter) -> None:
        self._node, self._status = node, status
        self._members, self._voter = members, voter

    def text(self) -> str:
        primary = self._voter.primary
        assert primary is not None
        return 'the primary is %s' % self._members.describe(primary.id)

    def send_masters(self, peer: Peer, primary: Address | None = None) -> None:
        """Send the list of masters, and which of them is or is about to be the primary."""
        fellows, leader = self._members.fellows, self._voter.primary
        if fellows or fellows.agreed != NO_LIST:
            if primary is None and self._node.phase in PRIMARY:
                primary = fellows.own
            elif primary is None and leader is not None:
                primary = leader.data.address
            masters = (fellows.own,) if self._members.may_be_a_copy() else fellows.listed
            self._node.send(peer, MastersKnown(masters, fellows.own, primary, fellows.agreed))

    def send_on(self) -> None:
        """Disconnect admins and waiting clients, so that they find the other primary."""
        node, members = self._node, self._members
        for peer, _, request_id in list(node.waiting.values()):
            self.send_masters(peer)
            node.refuse(peer, request_id, ErrorCode.NOT_READY, self._status.reason)
            node.close(peer)
        for peer in list(members.admins.values()):
            self.send_masters(peer)
            node.part(peer, 'another master is the primary')


class Visits(NamedTuple):
    primary: Peer                       # to which the client was sent
    first: float
    last: float


class RedirectedClients:
    """A client that cannot reach the primary has no connection on which to report that.  It does
    ask the other masters in turn, and they pass its name on
    (serving/reachability/reachability.py)."""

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
            kind, read_only = parse_client_label(packet.database)
            self._node.send(primary, ClientRedirected(
                packet.identity, packet.name, client.host, read_only or client.role == READER,
                kind))

"""Watching one site: a connection of its own to the primary, which is asked for the site's role."""
from collections.abc import Sequence
from math import inf
from typing import Any, Protocol

from ....cluster.addresses import readable
from ....cluster.nodes.context import Context
from ....cluster.nodes.discovery import FINAL, Seek
from ....cluster.nodes.node import Peer
from ....cluster.nodes.roles import WATCHER
from ....protocol import limits
from ....protocol.packets import DescribeRole, Error, Identify, RefusePrimary
from ....protocol.types import NodeKind
from ..operation import Messenger
from .state import OLD_TERM, WENT_BACK, SiteState

Address = tuple[str, int]


class Watcher(Messenger, Protocol):
    """The client, as a Watch needs it for its own connections."""

    name: str
    identity: bytes

    def connect(self, address: Address) -> None: ...
    def accept(self, peer: Peer, kind: NodeKind, id: str) -> None: ...
    def close(self, peer: Peer) -> None: ...
    def site_described(self, watch: 'Watch', state: SiteState) -> None: ...


class Watch(Context):
    """One listed site, and the context of the requests to its masters.  Until the primary is known,
    all masters are asked at once: a dead machine must not hide a site that has taken over."""

    def __init__(self, name: str, masters: Sequence[Address]) -> None:
        self.name = name
        self.seek = Seek(masters)               # used by the client while it is at this site
        self.state: SiteState | None = None     # the latest one, however old
        self.cluster_id: bytes | None = None    # in the latest answer, even an ignored one
        self.answered_at = -inf
        self.problem = ''                       # why its answers are ignored
        self.primary: Peer | None = None
        self._peers: dict[Address, Peer | None] = {}    # None: connecting
        self._reasons: dict[Address, str] = {}          # why each master is of no use
        self._final: set[Address] = set()               # retrying cannot change these

    def poll(self, client: Watcher) -> None:
        for address in self.seek.masters if self.primary is None else ():
            if address not in self._peers:
                self._peers[address] = None
                client.connect(address)
        for peer in self._peers.values():
            if peer is not None and peer.identified and not peer.requests:
                client.ask(peer, DescribeRole(), self)

    def refuses(self) -> bool:
        """Return whether all masters refuse this client for good."""
        return self._final.issuperset(self.seek.masters)

    def trouble(self) -> str:
        return '; '.join('%s: %s' % (readable(address), self._reasons.get(address, 'no answer'))
                         for address in self.seek.masters)

    # -- connections ----------------------------------------------------------------------------
    def is_connecting(self, address: Address) -> bool:
        return address in self._peers and self._peers[address] is None

    def connected(self, client: Watcher, peer: Peer) -> None:
        peer.kind, peer.data = NodeKind.MASTER, self
        self._peers[peer.address] = peer
        client.ask(peer, Identify(NodeKind.CLIENT, None, client.identity, self.name, None, None, 0,
                                  client.name, None, client.now, '', WATCHER), self)

    def failed(self, address: Address, reason: str, final: bool = False) -> None:
        peer = self._peers.pop(address, None)
        if peer is self.primary:
            self.primary = None
        self._reasons[address] = reason
        (self._final.add if final else self._final.discard)(address)

    def _close(self, client: Watcher, peer: Peer, reason: str, final: bool = False) -> None:
        client.close(peer)
        self.failed(peer.address, reason, final)

    # -- as the context of Identify and DescribeRole --------------------------------------------
    def answered(self, client: Watcher, peer: Peer, answer: Any) -> None:
        if type(answer) is DescribeRole.Answer:
            self._described(client, peer, SiteState(*answer.values()))
        else:
            client.accept(peer, NodeKind.MASTER, 'the master of %s at %s' % (
                self.name, readable(peer.address)))
            self._final.discard(peer.address)
            client.ask(peer, DescribeRole(), self)

    def _described(self, client: Watcher, peer: Peer, state: SiteState) -> None:
        known = self.state
        if known is not None and known.cluster_id == state.cluster_id and (
                state.key.term < known.key.term):
            client.send(peer, RefusePrimary(client.name))
            self._close(client, peer, '%s. %s' % (OLD_TERM, WENT_BACK))
            return
        self.primary = peer
        for other in list(self._peers.values()):
            if other is not None and other is not peer:
                self._close(client, other, 'it is not the primary')
        self._reasons.pop(peer.address, None)
        client.site_described(self, state)

    def refused(self, client: Watcher, peer: Peer, error: Error) -> None:
        if not peer.identified:
            self._close(client, peer, error.message, error.error in FINAL)
            return
        self._reasons[peer.address] = error.message
        if peer is self.primary:
            self.primary = None

    def answers(self, client: Watcher) -> bool:
        """Return whether the site has described itself lately."""
        return client.now - self.answered_at < limits.SITE_SILENCE

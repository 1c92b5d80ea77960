"""Looks for a primary while the admin node's master is recovering.

That master may be cut off from the others, which have elected a new primary.  A client leaves it
after a while.  An admin node must stay, because only a master can say what the cluster waits for,
or force its start.  So it watches the other masters on connections of their own, as a client
watches a second site, which makes it no member there.
"""
from collections.abc import Callable
from typing import Any

from ..cluster.addresses import readable
from ..cluster.nodes.context import Context
from ..cluster.nodes.node import Node, Peer
from ..cluster.nodes.roles import WATCHER
from ..protocol.packets import DescribeRole, Error, Identify
from ..protocol.types import NodeKind

TIMER = 'lookout'
INTERVAL = .5                   # seconds between questions to each master

Address = tuple[str, int]


class Lookout(Context):
    """`on_found(address, cluster_id)` is called when another master serves a cluster."""

    def __init__(self, node: Node, cluster: str, others: Callable[[], list[Address]],
                 on_found: Callable[[Address, bytes], None]) -> None:
        self._node, self._cluster = node, cluster
        self._others, self._on_found = others, on_found
        self._is_active = False
        self._connecting: set[Address] = set()

    def start(self) -> None:
        if not self._is_active:
            self._is_active = True
            self._node.set_timer(TIMER, self._node.now + INTERVAL, self._poll)

    def stop(self) -> None:
        self._is_active = False
        for peer in self._peers():
            self._node.close(peer)

    def _peers(self) -> list[Peer]:
        return [peer for peer in self._node.peers.values() if peer.data is self]

    def _poll(self, node: Node) -> None:
        others = self._others() if self._is_active else []
        if not others:
            self.stop()
            return
        node.set_timer(TIMER, node.now + INTERVAL, self._poll)
        peers = {peer.address: peer for peer in self._peers()}
        for address in others:
            peer = peers.get(address)
            if peer is None and address not in self._connecting:
                self._connecting.add(address)
                node.connect(address)
            elif peer is not None and peer.identified and not peer.requests:
                node.ask(peer, DescribeRole(), self)

    def claims(self, address: Address) -> bool:
        """Return whether the connection attempt that has just ended was one of these."""
        is_own = address in self._connecting
        self._connecting.discard(address)
        return is_own

    def connected(self, peer: Peer) -> None:
        node = self._node
        if not self._is_active:
            node.close(peer)
            return
        peer.data = self
        node.ask(peer, Identify(NodeKind.CLIENT, None, node.identity, self._cluster, None, None, 0,
                                node.name, None, node.now, '', WATCHER), self)

    def answered(self, node: Node, peer: Peer, answer: Any) -> None:
        if type(answer) is DescribeRole.Answer:
            self._on_found(peer.address, answer.cluster_id)
        else:
            node.accept(peer, NodeKind.MASTER, 'the master at %s' % readable(peer.address))
            node.ask(peer, DescribeRole(), self)

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        """Wait for the next poll.  A master that has refused `Identify` closes the connection."""

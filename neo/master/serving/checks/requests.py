"""The requests of one step of a comparison."""
from collections.abc import Callable, Mapping
from typing import Any

from ....cluster.nodes.context import Context
from ....cluster.nodes.node import Node, Peer
from ....protocol.packets import Digest, DigestRows, Error

Answers = dict[str, Any]        # by storage id


class Requests(Context):
    """Sends one round of requests after the other.  Calls `on_failure(id, reason)` as soon as a
    storage refuses or is lost; after that, or after `cancel`, answers are ignored."""

    def __init__(self, node: Node, on_failure: Callable[[str, str], None]) -> None:
        self._node, self._on_failure = node, on_failure
        self._waiting: dict[Peer, Any] = {}
        self._answers: Answers = {}
        self._then: Callable[[Answers], None] | None = None     # refers back to this object

    def ask(self, packets: Mapping[Peer, Any], then: Callable[[Answers], None]) -> None:
        self._waiting, self._answers, self._then = dict(packets), {}, then
        for peer, packet in packets.items():
            self._node.ask(peer, packet, self)

    def cancel(self) -> None:
        self._waiting = {}
        self._then = None

    def answered(self, node: Node, peer: Peer, answer: Any) -> None:
        packet = self._waiting.get(peer)
        if packet is None:
            return
        if isinstance(packet, (Digest, DigestRows)) and not (
                packet.start.place < answer.next.place <= packet.stop.place):
            node.drop(peer, 'it sent a digest that was not requested')
            self.lost(node, peer)
            return
        del self._waiting[peer]
        self._answers[peer.id] = answer
        if not self._waiting and (then := self._then):
            self._then = None
            then(self._answers)

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        self._fail(peer, '%s: %s' % (peer.id, error.message))

    def lost(self, node: Node, peer: Peer) -> None:
        self._fail(peer, 'the connection to %s was lost' % peer.id)

    def _fail(self, peer: Peer, reason: str) -> None:
        if peer in self._waiting:
            self.cancel()
            self._on_failure(peer.id, reason)

"""Runs the primary's collections and rounds of deletion in workers, since a server never reads
pickles or waits for a bucket itself.

The node asks for a worker with an effect, and receives its reports as WorkerReported."""
from typing import Any

from ..cluster.nodes.node import Node, Peer, handles, refused
from ..protocol.packets import Collect, CollectProgress, StopCollecting, StopSweeping, Sweep
from ..protocol.types import ErrorCode, NodeKind


class Worker:
    """One run at a time, which ends with the primary that requested it."""

    def __init__(self, node: Node, effect: Any, subject: str) -> None:
        self._node, self._effect, self._subject = node, effect, subject
        self.is_available = False       # set by whatever drives the node, if it can run a worker
        self._request: tuple[Peer, Collect | Sweep, int] | None = None

    def start(self, primary: Peer, packet: Collect | Sweep, request_id: int) -> None:
        if not self.is_available:
            raise refused('this admin node cannot start a worker')
        self.stop('the primary has requested another run')
        self._request = primary, packet, request_id
        self._node.batch.effects.append(self._effect(packet))

    def stop(self, reason: str) -> None:
        if self._request is not None:
            (primary, _, request_id), self._request = self._request, None
            self._node.batch.effects.append(self._effect(None))
            self._node.log('stopping %s: %s', self._subject, reason)
            if primary.connection in self._node.peers:
                self._node.refuse(primary, request_id, ErrorCode.NOT_READY, reason)

    def reported(self, key: int, report: Any) -> None:
        if self._request is not None and self._request[1].key == key:
            primary, _, request_id = self._request
            if isinstance(report, CollectProgress):
                self._node.send(primary, report)
            else:
                self._request = None
                self._node.answer(primary, request_id, report)


@handles(Collect, sender=NodeKind.MASTER)
def collect(admin: Any, peer: Peer, packet: Collect, request_id: int) -> None:
    admin.worker.start(peer, packet, request_id)


@handles(StopCollecting, sender=NodeKind.MASTER)
def stop_collecting(admin: Any, peer: Peer, packet: StopCollecting, request_id: int) -> None:
    admin.worker.stop(packet.reason)


@handles(Sweep, sender=NodeKind.MASTER)
def sweep(admin: Any, peer: Peer, packet: Sweep, request_id: int) -> None:
    admin.sweeper.start(peer, packet, request_id)


@handles(StopSweeping, sender=NodeKind.MASTER)
def stop_sweeping(admin: Any, peer: Peer, packet: StopSweeping, request_id: int) -> None:
    admin.sweeper.stop(packet.reason)

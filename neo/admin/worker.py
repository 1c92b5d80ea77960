"""Runs the primary's collections in a worker, since a server never reads pickles itself.

The node asks for the worker with the effect RunWorker, and hears from it by WorkerReported."""
from typing import Any

from ..cluster import events
from ..cluster.node import Node, Peer, handles, refused
from ..protocol.packets import Collect, CollectProgress, StopCollecting
from ..protocol.types import ErrorCode, NodeKind


class Worker:
    """One run at a time, which ends with the primary that requested it."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self.is_available = False       # set by whatever drives the node, if it can run a worker
        self._request: tuple[Peer, Collect, int] | None = None

    def start(self, primary: Peer, packet: Collect, request_id: int) -> None:
        if not self.is_available:
            raise refused('this admin node cannot start a worker')
        self.stop('the primary has requested another run')
        self._request = primary, packet, request_id
        self._node.batch.effects.append(events.RunWorker(packet))

    def stop(self, reason: str) -> None:
        if self._request is not None:
            (primary, _, request_id), self._request = self._request, None
            self._node.batch.effects.append(events.RunWorker(None))
            self._node.log('stopping the collection: %s', reason)
            if primary.connection in self._node.peers:
                self._node.refuse(primary, request_id, ErrorCode.NOT_READY, reason)

    def reported(self, key: int, report: CollectProgress | Collect.Answer) -> None:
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

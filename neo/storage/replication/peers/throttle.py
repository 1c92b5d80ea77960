"""Replication from this storage, and background scans, leave time to clients: while a client is
active, each chunk is followed by a pause."""
from collections import deque
from typing import Any

from ....cluster.nodes.node import Peer
from ....protocol.limits import FILL_BUSY, FILL_SHARE
from ...base import StorageBase

SEND, SCAN = 'send', 'scan'     # timers


def pause_after(seconds: float, share: float = FILL_SHARE) -> float:
    return min(seconds * (1 / share - 1), FILL_BUSY)


class Throttle:
    """Chunks get this `share` of the time."""

    def __init__(self, timer: str = SEND, share: float = FILL_SHARE) -> None:
        self._timer, self._share = timer, share
        self._began: float | None = None    # when a chunk was read, until the next turn
        self._until = 0.0                   # clients have their time until then
        self._waiting: deque[tuple[Peer, Any, int]] = deque()   # (peer, packet, request id)
        self._next: tuple[Peer, int] | None = None      # the delayed request being served
        self.seconds = 0.0                  # that chunks have taken while clients were active

    def must_wait(self, node: StorageBase, peer: Peer, packet: Any, request_id: int) -> bool:
        """Return whether this request was queued, to be served later."""
        if not node.has_active_clients():
            return False
        if self._next != (peer, request_id) and (
                self._began is not None or self._until > node.now or self._waiting):
            self._waiting.append((peer, packet, request_id))
            if self._began is None:
                node.set_timer(self._timer, self._until, self._resume)
            return True
        self._began = node.now              # how long it takes is known in the next turn
        node.set_timer(self._timer, node.now, self._resume)
        return False

    def stop(self) -> None:
        self._began = None
        self._waiting.clear()

    def _resume(self, node: StorageBase) -> None:
        if self._began is not None:
            self.seconds += node.now - self._began
            self._until = node.now + pause_after(node.now - self._began, self._share)
            self._began = None
        elif self._waiting:
            peer, packet, request_id = self._waiting.popleft()
            self._next = peer, request_id
            handler = node.handlers[packet.code, peer.kind, node.phase]
            node.handle_late(handler, [(peer, packet, request_id)])
            self._next = None
        if self._waiting and self._began is None:
            node.set_timer(self._timer, max(self._until, node.now), self._resume)

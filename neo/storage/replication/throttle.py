"""What other storages copy from here, and what clients scan in the background, leaves clients their
time: while one is active, each chunk is followed by a pause."""
from collections import deque
from typing import Any

from ...cluster.node import Refused
from ...protocol.limits import FILL_BUSY, FILL_SHARE

LEND, SCAN = 'lend', 'scan'     # timers


def pause_after(seconds: float, share: float = FILL_SHARE) -> float:
    """What clients get after a chunk that took so long."""
    return min(seconds * (1 / share - 1), FILL_BUSY)


class Lending:
    """Chunks get this `share` of the time."""

    def __init__(self, timer: str = LEND, share: float = FILL_SHARE) -> None:
        self._timer, self._share = timer, share
        self._began: float | None = None    # when a chunk was read, until the next turn
        self._until = 0.0                   # clients have their time until then
        self._waiting: deque[tuple[Any, Any, int]] = deque()    # (Peer, packet, request id)
        self._next: tuple[Any, int] | None = None       # who has waited, while it is served

    def must_wait(self, node: Any, peer: Any, packet: Any, request_id: int) -> bool:
        """Is this request served later?"""
        if not node.has_active_clients():
            return False
        if self._next != (peer, request_id) and (
                self._began is not None or self._until > node.now or self._waiting):
            self._waiting.append((peer, packet, request_id))
            if self._began is None:
                node.set_timer(self._timer, self._until, self._go_on)
            return True
        self._began = node.now              # how long it takes is known in the next turn
        node.set_timer(self._timer, node.now, self._go_on)
        return False

    def stop(self) -> None:
        self._began = None
        self._waiting.clear()

    def _go_on(self, node: Any) -> None:
        if self._began is not None:
            self._until = node.now + pause_after(node.now - self._began, self._share)
            self._began = None
        elif self._waiting:
            peer, packet, request_id = self._waiting.popleft()
            self._next = peer, request_id
            try:
                if peer.connection in node.peers:
                    node.handlers[packet.code, peer.kind, node.phase](
                        node, peer, packet, request_id)
            except Refused as refusal:
                node.refuse(peer, request_id, refusal.error, str(refusal))
            finally:
                self._next = None
        if self._waiting and self._began is None:
            node.set_timer(self._timer, max(self._until, node.now), self._go_on)

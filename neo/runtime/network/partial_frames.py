"""Tracks partially received frames, so that peers cannot exhaust a node's memory with them."""
from typing import Any

from ...protocol import limits


class Unfinished:

    def __init__(self) -> None:
        # Connection -> (bytes received, when the incomplete frame began)
        self._frames: dict[Any, tuple[int, float]] = {}
        self._total = 0

    def __len__(self) -> int:
        return len(self._frames)

    def has(self, connection: Any, size: int, is_new: bool, now: float) -> None:
        """Record that `size` bytes have arrived, of the same frame or of a new one."""
        known, since = self._frames.pop(connection, (0, now))
        self._total += size - known
        if size:
            self._frames[connection] = size, now if is_new else since

    def forget(self, connection: Any) -> None:
        self._total -= self._frames.pop(connection, (0, 0.0))[0]

    def worst(self, now: float) -> Any:
        """If the total is over the limit, return the connection with the most byte-seconds."""
        if self._total <= limits.INPUT_TOTAL:
            return None

        def weight(connection: Any) -> float:
            size, since = self._frames[connection]
            return size * (now - since)
        return max(self._frames, key=weight)

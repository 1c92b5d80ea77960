"""Rate limit for log messages that peers can trigger repeatedly, such as closed connections."""
from typing import Any

from ...protocol.limits import MAX_COMPLAINTS, REMIND_MAX


class Complaints:
    """Allows each message once per REMIND_MAX, and at most `most` different messages."""

    def __init__(self, most: int = MAX_COMPLAINTS) -> None:
        self._most = most
        self._made: dict[Any, float] = {}

    def is_due(self, now: float, address: Any, outgoing: bool, reason: str) -> bool:
        # Peers retry every few seconds, from a different port each time.
        complaint = address if outgoing else address and address[0], reason
        if now < self._made.get(complaint, 0):
            return False
        if len(self._made) >= self._most:
            self._made = {made: until for made, until in self._made.items() if now < until}
            if len(self._made) >= self._most:
                return False
        self._made[complaint] = now + REMIND_MAX
        return True

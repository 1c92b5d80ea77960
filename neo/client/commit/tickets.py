"""The order in which votes get contended locks (docs/design/transactions.md, "The order of
votes")."""
from ...protocol.types import Ticket

FIRST = Ticket(0, 0)


class Tickets:
    """A clock that the primary sets with each commit.  No wall clock affects it."""

    __slots__ = 'sequence', '_set_at'

    def __init__(self) -> None:
        self.sequence = 0               # until a primary has sent one
        self._set_at = 0.0

    def advance(self, sequence: int, now: float) -> None:
        self.sequence = sequence
        self._set_at = now

    def draw(self, now: float) -> Ticket:
        elapsed = int((now - self._set_at) * 1e6)
        return Ticket(self.sequence, max(1, elapsed))

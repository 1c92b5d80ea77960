"""When a storage counts as slow for reads, and for how long (docs/design/reads.md)."""
from math import inf

from ...protocol import limits

TOLERATED = 1.0         # seconds of stalls that make a storage slow …
FORGIVEN = 0.02         # … after subtracting this share of the time between them
SLOWEST_LINK = limits.MiB       # per second: a transfer at this rate is not a stall


class Stalls:
    """The stalls of one storage, as one client has seen them."""

    def __init__(self) -> None:
        self.last = -inf                # when the last one ended
        self.slow_until = 0.0           # 0: the storage is not slow
        self._counted_until = -inf
        self._seconds = 0.0
        self._pause = 0.0
        self._remembered_until = -inf   # a relapse before then doubles the pause

    def progress(self, asked: float, now: float, expected: float) -> None:
        """Note an answer for which nobody has waited.  Reads behind it begin their wait now,
        unless it is late: then they count its stall."""
        due = max(asked, self._counted_until) + expected
        self._counted_until = now if now - due < limits.READ_STALL else due

    def add(self, since: float, now: float, expected: float) -> float:
        """Count a wait, of which `expected` seconds were work.  Overlapping waits count once.
        Return the seconds of recent stalls if they make the storage slow, otherwise 0."""
        since, self._counted_until = max(since, self._counted_until), now
        stall = round(now - since - expected, 3)
        if stall < limits.READ_STALL:
            return 0.0
        seconds = stall + max(0.0, self._seconds - (since - self.last) * FORGIVEN)
        self.last = now
        if seconds < TOLERATED:
            self._seconds = seconds
            return 0.0
        if now > self._remembered_until:
            self._pause = limits.SLOW_PAUSE
        elif not self.slow_until:
            self._pause = min(2 * self._pause, limits.SLOW_PAUSE_MAX)
        self._seconds, self.slow_until = 0.0, now + self._pause
        self._remembered_until = self.slow_until + limits.SLOW_PAUSE_MAX
        return seconds

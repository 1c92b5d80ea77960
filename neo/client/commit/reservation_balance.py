"""Reservations pause while they waste more time than they use (docs/design/retries.md)."""
from math import inf

from ...protocol.limits import IDLE_MARGIN

LEAST, MOST = -2.0, 30.0        # the bounds of the balance, in seconds
PAUSE_FACTOR = 50               # so wasted reservations take at most 2 % of the time
LONGEST_PAUSE = 600.0
FORGIVEN = 2 * LONGEST_PAUSE    # a negative balance lapses after so long without waste


class ReservationBalance:
    """Compares the time for which reservations were held for a retry's vote, and in vain."""

    def __init__(self) -> None:
        self._seconds = 0.0
        self._last_waste = -inf
        self._paused_until = -inf

    def is_paused(self, now: float) -> bool:
        return now < self._paused_until

    def add_used(self, seconds: float) -> None:
        self._seconds = min(MOST, self._seconds + seconds)

    def add_wasted(self, seconds: float, now: float) -> None:
        if seconds < IDLE_MARGIN:       # no stall: the retry may have found nothing left to do
            return
        if now - self._last_waste > FORGIVEN:
            self._seconds = max(0.0, self._seconds)
        self._last_waste = now
        # One is no pattern: a retry that was too slow gets a longer lease the next time.
        if self._seconds < 0:
            pause = min(LONGEST_PAUSE, PAUSE_FACTOR * seconds)
            self._paused_until = max(self._paused_until, now + pause)
        self._seconds = max(LEAST, self._seconds - seconds)

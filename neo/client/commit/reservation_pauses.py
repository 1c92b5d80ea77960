"""Reservations pause while they keep running out of time (docs/design/retries.md)."""
from math import inf

FIRST_PAUSE = 30.0              # seconds
GROWTH = 4
LONGEST_PAUSE = 600.0
FORGIVEN = 2 * LONGEST_PAUSE    # a stall after so long without one counts as the first


class ReservationPauses:

    def __init__(self) -> None:
        self._last_stall = -inf
        self._pause = FIRST_PAUSE
        self._paused_until = -inf

    def is_paused(self, now: float) -> bool:
        return now < self._paused_until

    def add_stall(self, now: float) -> None:
        """Record that a reservation was held until its time was up."""
        is_first = now - self._last_stall > FORGIVEN
        self._last_stall = now
        # One is no pattern: a retry that was too slow gets a longer lease the next time.
        if is_first or self.is_paused(now):
            return
        if now - self._paused_until <= self._pause:     # the last pause has not helped
            self._pause = min(LONGEST_PAUSE, GROWTH * self._pause)
        else:
            self._pause = FIRST_PAUSE
        self._paused_until = now + self._pause

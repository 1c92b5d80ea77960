"""Measures how long the application's own threads have kept the client from running.

The background thread sleeps with a timeout anyway, and has little to do in between.  Whenever it is
late, it has waited for the GIL or for a thread that does, unless the whole process was paused.  The
result is a lower bound: a wait that ends before the timeout is not seen.
"""
from collections import deque
from math import inf
from typing import NamedTuple

from ..system import clock

SHORTEST = 0.003                # seconds; timers are less late, and Python switches after 0.005
KEPT = 512                      # delays: those of at least 5 s, and usually of a minute


class Delay(NamedTuple):
    start: float
    end: float


class GilDelays:
    """The background thread records its delays, and any thread may read them without a lock."""

    def __init__(self) -> None:
        self.due = inf                  # when the background thread should run again
        self._delays: deque[Delay] = deque(maxlen=KEPT)

    def wake_early(self, now: float) -> None:
        """Record that another thread ends the sleep of the background thread, if it sleeps."""
        if now < self.due < inf:
            self.due = now

    def expect_in(self, seconds: float) -> None:
        """Record how late the background thread is, and when it should call this again."""
        now = clock.now()
        if now - self.due >= SHORTEST:
            self._delays.append(Delay(self.due, now))
        self.due = now + seconds

    def within(self, start: float, end: float) -> float:
        """Return the seconds of delay between these two times."""
        # The caller may have got the GIL first, so that the latest delay is not recorded yet.
        due = self.due
        delays = list(self._delays)
        if end - due >= SHORTEST:
            delays.append(Delay(due, end))
        seconds = 0.0
        for delay in reversed(delays):
            if delay.end <= start:
                break
            seconds += max(0.0, min(delay.end, end) - max(delay.start, start))
            end = min(end, delay.start)     # no time counts twice
        return seconds

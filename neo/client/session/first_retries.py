"""Whether a first retry without a reservation is worth its processor time
(docs/design/retries.md).  Threads share this without a lock: a race only spoils the sample."""
from collections import deque

SAMPLE = 8                  # the last first retries that are remembered …
MOST_LOSSES = 6             # … and how many of them may have lost
PROBE = 8                   # one in so many is tried regardless, to notice a change
COMPUTING = 0.1             # the share of its time for which such an attempt uses the processor


class FirstRetries:

    def __init__(self) -> None:
        self._have_lost: deque[bool] = deque(maxlen=SAMPLE)
        self._skipped = 0

    def add(self, has_lost: bool) -> None:
        self._have_lost.append(has_lost)

    def skip(self, seconds: float, cpu_seconds: float) -> bool:
        """Return whether the retry of this first attempt should reserve at once."""
        if cpu_seconds < COMPUTING * seconds:
            return False    # a loss costs little, and reservations would end the parallel waits
        if self._have_lost.count(True) <= MOST_LOSSES:
            return False
        self._skipped += 1
        return self._skipped % PROBE != 0

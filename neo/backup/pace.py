"""A backup pauses while applications commit (docs/design/backups.md, "Pauses")."""
import time
from collections.abc import Callable

SHARE = 10              # percent of the time
WORK = 0.02             # seconds between two pauses, at least
LONGEST = 0.25          # longest pause, in seconds: Ctrl-C is noticed, and --follow keeps up


class Pace:
    """Limits the backup to `share` of the time, from 0 to 1, while applications commit."""

    def __init__(self, share: float, clock: Callable[[], float] = time.monotonic,
                 sleep: Callable[[float], None] = time.sleep) -> None:
        self._share, self._clock, self._sleep = share, clock, sleep
        self._old = 0                   # the last tid when the work began …
        self._heard = 0                 # … and at the last check
        self._since = 0.0

    def begin(self, last: int) -> None:
        """Start pacing.  Transactions after `last` are copied without pauses, or the backup might
        never catch up."""
        self._old = self._heard = last
        self._since = self._clock()

    def worked(self, tid: int, heard: int) -> None:
        """Pause if it is due after work on `tid`.  `heard` is the cluster's last tid."""
        took = self._clock() - self._since
        if took >= WORK:
            if tid <= self._old and heard != self._heard:
                self._sleep(min(LONGEST, took * (1 / self._share - 1)))
            self._heard, self._since = heard, self._clock()

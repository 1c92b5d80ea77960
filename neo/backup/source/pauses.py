"""When a backup pauses for the applications (docs/design/backups.md, "Pauses")."""
import time
from collections.abc import Callable
from math import sqrt
from threading import Event, Lock

COST = .1               # by default, a backup may cost this part of the commits
MOST = .9               # of the time; the rest shows how fast commits are without the backup
PERIOD = .3             # seconds of one slice of work and its pause
MEMORY = .97            # weight of the earlier periods: they count for about 10 s
LONGEST = 2.0           # seconds of one pause


class Cancelled(Exception):
    """The file that is being written is no longer wanted."""


class Rate:
    """A moving average of commits per second."""

    def __init__(self) -> None:
        self.commits = self.seconds = 0.0

    def add(self, commits: int, seconds: float) -> None:
        self.commits = self.commits * MEMORY + commits
        self.seconds = self.seconds * MEMORY + seconds


class Pace:
    """Alternates work and pauses while applications commit.  `share` is the part of the time for
    work, from 0 to 1; None adapts it to what the work costs.  `commits()` returns a counter of the
    cluster's commits.  A pause holds back every thread that calls `worked`."""

    def __init__(self, share: float | None, commits: Callable[[], int],
                 clock: Callable[[], float] = time.monotonic,
                 sleep: Callable[[float], object] = time.sleep) -> None:
        self._fixed, self._commits, self._clock, self._sleep = share, commits, clock, sleep
        self._working, self._pausing = Rate(), Rate()
        self._lock = Lock()
        self._old = 0                   # the last tid when the work began
        self._since, self._count = 0.0, 0       # at the start of this slice
        self._due = 0.0                 # its end
        self._counted = 0               # at the end of the previous slice

    @property
    def share(self) -> float:
        """The part of the time that the work gets now."""
        if self._fixed is not None:
            return self._fixed
        working, pausing = self._working, self._pausing
        if not (pausing.commits and working.seconds):
            return MOST
        # Few commits prove little: assume one standard error in favor of the backup.
        expected = pausing.commits / pausing.seconds * working.seconds
        loss = 1 - working.commits / expected - sqrt((1 / pausing.commits + 1 / expected) / 2)
        return COST / max(loss, COST / MOST)

    def begin(self, last: int) -> None:
        """Start pacing.  Transactions after `last` are copied without pauses, or the backup might
        never catch up."""
        self._old = last
        if self._fixed != 1:
            self._counted = self._commits()
            self._start_slice(self._counted)

    def worked(self, tid: int) -> None:
        """Pause if that is due after some work on transaction `tid`."""
        if tid <= self._old and self._fixed != 1 and self._clock() >= self._due:
            with self._lock:
                if self._clock() >= self._due:
                    self._end_slice()

    def _end_slice(self) -> None:
        count, now = self._commits(), self._clock()
        is_busy, self._counted = count > self._counted, count
        if is_busy and count >= self._count:            # a new connection counts from 0
            worked, during = now - self._since, count - self._count
            self._sleep(min(LONGEST, worked * (1 / self.share - 1)))
            before, count = count, self._commits()
            if count >= before:
                self._working.add(during, worked)
                self._pausing.add(count - before, self._clock() - now)
        self._start_slice(count)

    def _start_slice(self, count: int) -> None:
        self._since, self._count = self._clock(), count
        self._due = self._since + PERIOD * self.share


class PaceBeside(Pace):
    """The pace of a full backup beside the current branch.  It also pauses unless `may_run` is set,
    so that new commits have the interpreter and the connections to themselves."""

    def __init__(self, share: float | None, commits: Callable[[], int]) -> None:
        self.may_run, self.cancelled = Event(), Event()
        super().__init__(share, commits, sleep=self.cancelled.wait)
        self.may_run.set()

    def cancel(self) -> None:
        self.cancelled.set()
        self.may_run.set()

    def worked(self, tid: int) -> None:
        """Pause if that is due.  Raises Cancelled."""
        super().worked(tid)
        if not self.may_run.is_set():
            self.may_run.wait()
        if self.cancelled.is_set():
            raise Cancelled

"""A restore outlasts a restart or a failover, but ends if it cannot succeed."""
import time
from collections.abc import Callable
from math import inf

from ..cli.progress import Progress
from ..client.exception import TransactionFailed
from ..history.errors import MigrationError, reason

OUTAGE = 300.0                  # seconds without progress; a machine reboots sooner
RECOVERED = 120.0               # seconds without a failure, after which an outage has ended
INTERRUPTIONS = 5               # without progress; a failover can cause two or three

SEE_LOGS = ('The logs of the nodes say why. Remove that cause, start the nodes, and repeat this'
            ' command')
IF_DAMAGED = ('A damaged database has to be replaced: follow "The database is damaged" in'
              ' docs/emergencies.md')


class GaveUp(MigrationError):
    """The cluster or the store does not come back."""


class KeepsExiting(GaveUp):
    """A storage comes back, but the same work stops it again."""


class Patience:
    """Progress is a position that no earlier failure of the same step had reached."""

    def __init__(self, progress: Progress, clock: Callable[[], float] = time.monotonic) -> None:
        self._progress = progress
        self._clock = clock
        self._furthest: dict[str, int] = {}     # by step
        self._interruptions = 0
        self._outage_began = 0.0
        self._last_failure = -inf

    def check(self, error: Exception) -> None:
        """Take note of a failure.  Raise GaveUp unless the step is to be repeated."""
        now = self._clock()
        step, position = self._progress.reached
        if position > self._furthest.get(step, -1):
            self._furthest[step] = position
            self._interruptions = 0
            self._last_failure = -inf
        is_new_outage = now - self._last_failure > RECOVERED
        self._last_failure = now
        if is_new_outage:
            self._outage_began = now
        if is_new_outage or isinstance(error, TransactionFailed):
            self._interruptions += 1
        if self._interruptions > INTERRUPTIONS:
            raise KeepsExiting('the same step was interrupted %d times (%s)'
                               % (self._interruptions, reason(error)))
        if now - self._outage_began >= OUTAGE:
            raise GaveUp('there was no progress for %d minutes (%s)' % (OUTAGE / 60, reason(error)))

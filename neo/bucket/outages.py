"""A circuit breaker: an outage of a store must not take all threads of an application."""
import math
from collections.abc import Callable
from weakref import WeakValueDictionary

from ..errors import BucketUnavailable
from ..runtime.system import clock
from .tasks import Task

SILENT_SHARE = 1 / 3            # of the timeout: a store is down once it has failed for so long
TRIAL = 1.0                     # seconds in which threads try a store that is down
BETWEEN_TRIALS = 4.0            # seconds in which they are refused at once
MANY = 3                        # failing objects: fewer may be damaged, and say nothing of others
MEMORY = 60.0                   # seconds beyond the timeout after which a failure says nothing


class Waiter:
    """Identifies one call of `wait`."""


class Outages:
    """Knows whether a store is down.  It has no lock, because signal handlers may use it: a race
    only makes one more thread wait, or fail."""

    def __init__(self, timeout: float, now: Callable[[], float] = clock.now) -> None:
        self._timeout, self._now = timeout, now
        self._answered = self._failed = self._trial_ends = -math.inf
        self._down_from = math.inf
        self._cause = ''
        self._failing = frozenset[str]()        # URLs, since the last answer
        self._patient = WeakValueDictionary[None, Waiter]()     # one waiter at most

    # -- requests ---------------------------------------------------------------------------------
    def answered(self) -> None:
        self._answered, self._down_from, self._trial_ends = self._now(), math.inf, -math.inf
        self._failing = frozenset()

    def failed(self, began: float, url: str, cause: str, is_final: bool) -> None:
        """Note that an attempt has failed.  Unless `is_final`, it will be repeated."""
        if self._answered <= began:     # otherwise only this request has a problem
            self._failed, self._cause = self._now(), '%s: %s' % (url, cause)
            if len(self._failing) < MANY:
                self._failing |= {url}
            down_from = began if is_final else began + SILENT_SHARE * self._timeout
            self._down_from = min(self._down_from, down_from)

    # -- the application's threads ----------------------------------------------------------------
    def _is_down(self, digest: bytes) -> bool:
        is_recent = self._down_from <= self._now() < self._failed + self._timeout + MEMORY
        return is_recent and (len(self._failing) >= MANY
                              or any(digest.hex() in url for url in self._failing))

    def wait[Result](self, digest: bytes, start: Callable[[], Task[Result]],
                     tick: Callable[[], object] = int) -> Result:
        """Return the result of `start()`, a transfer of this content, or raise BucketUnavailable
        while the store is down.  One thread whose wait began before that waits to the end."""
        began, was_down = self._now(), self._is_down(digest)
        if was_down and began >= self._trial_ends + BETWEEN_TRIALS:
            self._trial_ends = began + TRIAL
        waiter = Waiter()

        def check() -> None:
            tick()
            if self._is_down(digest) and self._now() >= self._trial_ends and (
                    was_down or self._patient.setdefault(None, waiter) is not waiter):
                raise BucketUnavailable('the blob store is down: %s. Check the store and its'
                                        ' endpoint, and try again' % self._cause)
        try:
            check()
            return start().result(check)
        finally:
            if self._patient.get(None) is waiter:
                self._patient.pop(None, None)

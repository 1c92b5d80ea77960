"""Locks that are released whatever interrupts their holder.

Signal handlers and asynchronous exceptions can end a block anywhere.  `with` releases a lock that
it has acquired, but on Python 3.14 an exception can arrive after the acquisition and before `with`
knows of it.  The lock would stay held forever, and other threads would hang.  So in the client,
`with` takes only these locks, or a new one that no other thread knows yet.

Before 3.15, `with` also misses an exception that arrives as a conditional loop jumps back, and so
does `finally`.  A block that holds a lock therefore leaves its loops to a function.
"""
import _thread
import sys
import threading
from contextlib import suppress

WITH_HAS_A_GAP = sys.version_info[:2] == (3, 14)
_Plain = _thread.RLock


class _Lock(_Plain):                    # type: ignore[misc]    # the stubs call it final
    """A lock whose `__exit__` is the interpreter's own, so nothing can run before it."""

    __slots__ = ()

    def __enter__(self) -> bool:        # type: ignore[override]
        # Exceptions arrive after calls and at function entry; a loop's implicit call is neither.
        for taken in iter(self.acquire, None):
            return taken
        return False


def reentrant_lock() -> threading.RLock:
    """Return an RLock for `with` blocks that a finalizer or a signal handler may reenter."""
    lock = threading.RLock()            # a different type under greenlets
    return _Lock() if WITH_HAS_A_GAP and type(lock) is _Plain else lock


class Once:
    """A one-shot event.  `threading.Event` has a lock, so a signal handler that called `set()`
    during another `set()` would hang."""

    def __init__(self) -> None:
        self._happened = False
        self._lock = threading.Lock()           # until it happens
        self._lock.acquire()

    def set(self) -> None:
        self._happened = True
        with suppress(RuntimeError):            # it was released before
            self._lock.release()

    def is_set(self) -> bool:
        return self._happened

    def wait(self, seconds: float) -> bool:
        """Wait until the timeout at most, and return whether the event is set."""
        if not self._happened and self._lock.acquire(timeout=seconds):
            self.set()                          # others may wait as well
        return self._happened

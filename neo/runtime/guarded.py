"""The lock of a client core, in a process that is not ours.

Signal handlers, finalizers and exceptions sent by other threads strike anywhere, hence three rules.
The lock is only ever left as `with` leaves it, which nothing can come in between of.  While a
thread works on the core, the node is marked as busy; who finds the mark and is not that thread
knows that the other one was cut off half-way, and the node is *lost*: it ends, and another one has
to take its place.  And nobody sleeps for long without looking whether that is still right, so that
a hand-over that was cut off costs a second and not for ever.
"""
import _thread
import sys
import threading
from collections.abc import Callable
from types import FrameType
from typing import Any

from .forks import begin_anew, here
from .locks import WITH_HAS_A_GAP

LOCK_TIMEOUT = 5.0      # a thread that works on the core for so long is not waited for


class Guarded:
    """What threads do to a core, one at a time.  Whoever inherits it has `_lose(reason)`, to give
    the core up, and `_shut(error, reason)`, to close it.

    `closed(message)`, `lost(message)` and `reentered(message)` make exceptions."""

    def __init__(self, closed: Callable[[str], Exception], lost: Callable[[str], Exception],
                 reentered: Callable[[str], Exception], lock_timeout: float) -> None:
        self._errors = closed, lost, reentered
        self._lock_timeout = lock_timeout
        self._lock = threading.Lock()
        # Idents of the thread that has the lock, or may have it; this is for the background thread.
        self._owner: int | None = None
        self._keeper: int | None = None
        self._busy = False              # a thread works on the core, or was cut off in it
        self._failure = 'a thread was interrupted inside the client'    # unless more is known
        self._calls = 0                 # how often the lock was taken for one
        # (kind of error, message), once it is closed or lost
        self.end: tuple[Callable[[str], Exception], str] | None = None
        self._close_asked = False       # by a signal handler, in the middle of a call

    def _lose(self, reason: str) -> None:
        raise NotImplementedError

    def _shut(self, error: int, reason: str) -> None:
        raise NotImplementedError

    def _do(self, function: Callable[..., Any], args: tuple[Any, ...] = (),
            ended: bool = False) -> Any:
        """Call it with the lock held.  It must not raise: what comes out of it has cut it off.
        Unless `ended`, it is not called any more once the node has ended."""
        if not here[0]:
            begin_anew()
        me = _thread.get_ident()
        if (self._owner == me or self._keeper == me) and self._is_reentered():
            raise self._errors[2]('the client was called by a finalizer or a signal handler during'
                                  ' another call in the same thread')
        if sys.is_finalizing():
            self._lock = threading.Lock()       # who had it has ended with the interpreter
        try:
            if WITH_HAS_A_GAP:
                lock, taken = self._lock, False
                try:
                    # Taken and marked in one go: exceptions come after calls, and this is none.
                    for taken in iter(lock.acquire, None):
                        break
                    self._owner = me
                    return self._with_lock(function, args, ended)
                finally:
                    if taken:
                        lock.release()
            with self._lock:
                self._owner = me        # before any call: a signal handler can come with one
                return self._with_lock(function, args, ended)
        except BaseException as error:
            if self._busy and self._owner == me:
                self._cut_off(error)
            elif isinstance(error, Exception):
                self._check_end()       # or it was, and all was closed
            raise

    def _is_reentered(self) -> bool:
        """Does this call, of a thread that is named as the owner of the lock, come in the middle of
        another one?  It is still named if it was interrupted as it left the lock, which somebody
        else may have by now."""
        frame: FrameType | None = sys._getframe(2)
        while frame is not None and self._lock.locked():
            if frame.f_code in _CALLS and frame.f_locals.get('self') is self:
                return True
            frame = frame.f_back
        return False

    def _with_lock(self, function: Callable[..., Any], args: tuple[Any, ...],
                   ended: bool) -> Any:
        if self._busy:
            self._lose(self._failure)
        if self.end is not None and not ended:
            self._owner = None
            self._check_end()
        try:
            self._busy = True
            self._calls += 1
            result = function(*args)
            if not self._busy and not ended:
                self._check_end()       # the lock was taken away meanwhile
            self._busy = False
        except Exception as error:
            if self._busy:              # others may come in between before it is given up
                self._failure = '%s: %s' % (type(error).__name__, error)
            raise
        if self._close_asked and self.end is None:
            self._shut(0, 'it is closed')
        self._owner = None
        return result

    def _check_end(self) -> None:
        if self.end is not None:
            kind, message = self.end
            raise kind(message)

    def _cut_off(self, error: BaseException) -> None:
        with self._lock:
            if self._busy:
                self._lose('%s: %s' % (type(error).__name__, error))

    def _do_in_background(self, function: Callable[..., Any], *args: Any) -> Any:
        """As `_do`.  Who keeps the lock for too long waits, in a finalizer or a signal handler,
        for somebody who waits for the lock: it is taken away, and with it the node."""
        if not here[0]:
            begin_anew()                # this is a greenlet, and goes on in a child
        self._keeper, lock = _thread.get_ident(), self._lock
        if not self._acquire(lock):
            self._lose('a thread was held up in a call for %.0f s' % self._lock_timeout)
            self._lock = threading.Lock()
            self._keeper = None
            lock.release()
            return None
        self._owner = self._keeper      # a thread that was interrupted may have left its own here
        try:
            return self._with_lock(function, args, True)
        except Exception as error:
            self._lose('%s: %s' % (type(error).__name__, error))
            return None
        finally:
            lock.release()
            self._keeper = None

    def _acquire(self, lock: threading.Lock) -> bool:
        """False: one and the same call has kept it for too long.  That others are faster to take it
        is no such thing, nor is a process that stood still."""
        slice, kept, calls = self._lock_timeout / 10, 0, self._calls
        while not lock.acquire(timeout=slice):
            kept = kept + 1 if calls == self._calls else 0
            calls = self._calls
            if kept == 10:
                return False
        return True


# What has the lock, or is about to.
_CALLS = {function.__code__ for function in (
    Guarded._do, Guarded._do_in_background, Guarded._cut_off)}

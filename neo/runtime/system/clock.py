"""The time that nodes are told."""
import os
import time

from .forks import at_first_use


def _look():
    """Wall time is looked at once in each process: a clock that is set back later must not turn
    timers or tids back."""
    global _offset
    # If the process is preempted between the two calls, their difference is too small.
    _offset = max(time.time() - time.monotonic() for _ in range(3))


_look()
os.register_at_fork(after_in_child=_look)
at_first_use(_look)


def now():
    """Seconds since 1970; never goes back within a process."""
    return time.monotonic() + _offset

"""The time that nodes are told."""
import os
import time

from .forks import at_first_use


def _system_offset():
    # If the process is preempted between the two calls, their difference is too small.
    return max(time.time() - time.monotonic() for _ in range(3))


def _look():
    """`now` takes the wall time once in each process: a clock that is set later must not move
    timers, or turn tids back."""
    global _offset
    _offset = _system_offset()


_look()
os.register_at_fork(after_in_child=_look)
at_first_use(_look)


def now():
    """Seconds since 1970; never goes back within a process."""
    return time.monotonic() + _offset


def step():
    """Return the seconds by which the system's clock is ahead of `now`."""
    return _system_offset() - _offset

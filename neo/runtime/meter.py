"""Measures a daemon's process on behalf of its node, which does no I/O."""
import os
import time
from contextlib import suppress

from . import clock


class Meter:

    now = staticmethod(clock.now)       # advances during a turn too

    def __init__(self, release: str) -> None:
        self.release = release
        self.started = clock.now()

    def processor(self) -> float:
        """Return the CPU time used, in seconds."""
        return time.process_time()

    def memory(self) -> int:
        return resident(os.getpid())


def resident(pid: int) -> int:
    """Return the resident memory of a process in bytes, or 0 if it is unavailable."""
    with suppress(OSError), open('/proc/%d/statm' % pid) as file:
        return int(file.read().split()[1]) * os.sysconf('SC_PAGE_SIZE')
    return 0

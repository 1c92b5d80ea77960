"""Measures a daemon's process on behalf of its node, which does no I/O."""
import os
import time
from contextlib import suppress
from typing import Any

from ..system import clock


class Meter:

    now = staticmethod(clock.now)       # advances during a turn too
    clock_step = staticmethod(clock.step)
    own_processor = staticmethod(time.process_time)     # seconds, without the readers
    readers: Any = None                 # the supervisor of a storage's readers, which count too

    def __init__(self, release: str) -> None:
        self.release = release
        self.started = clock.now()

    def processor(self) -> float:
        """Return the CPU time used, in seconds."""
        return time.process_time() + (self.readers.processor() if self.readers else 0)

    def memory(self) -> int:
        return resident(os.getpid()) + (self.readers.memory() if self.readers else 0)


def resident(pid: int) -> int:
    """Return the resident memory of a process in bytes, or 0 if it is unavailable."""
    with suppress(OSError), open('/proc/%d/statm' % pid) as file:
        return int(file.read().split()[1]) * os.sysconf('SC_PAGE_SIZE')
    return 0


def proportional(pid: int) -> int:
    """Return the same, but only this process's share of the pages that others use too."""
    with suppress(OSError, IndexError), open('/proc/%d/smaps_rollup' % pid) as file:
        return int(file.read().partition('Pss:')[2].split()[0]) * 1024
    return resident(pid)

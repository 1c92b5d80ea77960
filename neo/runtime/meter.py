"""What a daemon measures of its own process, for its node, which has no I/O."""
import os
import time
from contextlib import suppress

from . import clock


class Meter:

    now = staticmethod(clock.now)       # also in the midst of a turn

    def __init__(self, release: str) -> None:
        self.release = release
        self.started = clock.now()

    def processor(self) -> float:
        """Seconds that were used."""
        return time.process_time()

    def memory(self) -> int:
        return resident(os.getpid())


def resident(pid: int) -> int:
    """Bytes of memory that a process has; 0 if that can't be seen."""
    with suppress(OSError), open('/proc/%d/statm' % pid) as file:
        return int(file.read().split()[1]) * os.sysconf('SC_PAGE_SIZE')
    return 0

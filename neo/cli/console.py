"""A job says and asks everything through a Console.  A first Ctrl-C never cuts a write short."""
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass

from ..cluster.formatting import printable
from .progress import Progress


class Stop:
    """The first SIGINT or SIGTERM asks for an end between two batches; the second one ends."""

    def __init__(self) -> None:
        self.asked = False
        self.asked_at = 0.0             # by the monotonic clock

    def __call__(self) -> bool:
        return self.asked

    def listen(self) -> None:
        for signum in signal.SIGINT, signal.SIGTERM:
            signal.signal(signum, self.handle)

    def handle(self, signum: int, frame: object) -> None:
        self.asked_at = time.monotonic()
        self.asked = True
        signal.signal(signum, signal.SIG_DFL)


def _print(line: str) -> None:
    print(printable(line), flush=True)


@dataclass(frozen=True)
class Console:
    program: str
    progress: Progress
    stop: Stop
    notify: Callable[[str], None]               # prints a warning
    inform: Callable[[str], None]               # prints a routine line
    unavailable: Callable[[Exception], None]    # returns if a failed step is to be repeated
    confirm: Callable[[str, str], None]         # takes a cluster and its loss; raises Declined
    show: Callable[[str], None] = _print        # prints a line of the result

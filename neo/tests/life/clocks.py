"""Machines whose wall clock is wrong.

A process runs unchanged code; only Python's `time.time` differs, from its start on.
"""
import importlib
import sys
import time
from typing import Any

from ...runtime.system import clock
from .. import hasty
from ..forkserver import Fork
from . import eager

DAY = 86400


class Clock:
    """A clock that is `offset` seconds ahead of the `true` one, or of that of this machine."""

    def __init__(self, true: 'Clock | None' = None) -> None:
        self._true = true
        self.offset = 0.0

    @property
    def ahead(self) -> float:
        return self.offset + (self._true.ahead if self._true else 0)

    def now(self) -> float:
        return time.time() + self.ahead

    def spawn(self, module: str, arguments: list[str], directory: str, output: str,
              **more: Any) -> Fork:
        """Start a process that reads this clock, as it is set now."""
        module = eager.module_for(hasty.module_for(module))
        return Fork(__name__, [str(self.ahead), module, *arguments], directory, output, **more)


def main() -> Any:
    _, ahead, module, *arguments = sys.argv
    real = time.time
    time.time = lambda: real() + float(ahead)
    importlib.reload(clock)             # it reads the wall clock when a process starts
    sys.argv = [module.rpartition('.')[2], *arguments]
    return importlib.import_module(module).main()

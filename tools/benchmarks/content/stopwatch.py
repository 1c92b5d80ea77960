"""Times the measured parts of a client's work."""
import time
from typing import Any


class Stopwatch:
    """Adds up the elapsed `seconds` and this process's `cpu` seconds of all its blocks."""

    seconds = cpu = 0.0

    def __enter__(self) -> None:
        self.cpu -= time.process_time()
        self.seconds -= time.perf_counter()

    def __exit__(self, *error: Any) -> None:
        self.seconds += time.perf_counter()
        self.cpu += time.process_time()

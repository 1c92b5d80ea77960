"""What each process uses during one step, from Linux's /proc."""
import re
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ..peers import Server, family, worked


@dataclass
class Use:
    """CPU seconds, and MB.  All but `memory`, the peak resident size, include child processes."""
    cpu: float = 0
    written: float = 0
    memory: float = 0
    memory_of_children: float = 0


def _field(pid: int, file: str, name: str) -> int:
    """Return 0 if the process has ended."""
    with suppress(OSError):
        text = Path(f'/proc/{pid}/{file}').read_text()
        if found := re.search(r'^%s:\s*(\d+)' % name, text, re.M):
            return int(found[1])
    return 0


def _use(process: Any) -> Use:
    pids = family(process.pid)
    own, *children = [_field(pid, 'status', 'VmHWM') * 1024 / 1e6 for pid in pids]
    # `write_bytes` charges a whole folio of the page cache for a small write.  InnoDB bypasses that
    # cache, and `wchar` misses its asynchronous writes.
    counter = 'write_bytes' if isinstance(process, Server) else 'wchar'
    written = sum(_field(pid, 'io', counter) for pid in pids)
    return Use(worked(process), written / 1e6, own, sum(children))


class Meter:
    """Measures from its creation to the last `sample`.  `uses` is by process name."""

    def __init__(self) -> None:
        self.seconds = 0.0
        self.uses: dict[str, Use] = {}
        self._watched: dict[str, tuple[Any, Use]] = {}
        self.restart_clock()

    def restart_clock(self) -> None:
        self._began = time.perf_counter()

    def watch(self, name: str, process: Any) -> None:
        for pid in family(process.pid):
            with suppress(OSError):
                Path(f'/proc/{pid}/clear_refs').write_text('5')     # resets VmHWM
        self._watched[name], self.uses[name] = (process, _use(process)), Use()

    def sample(self) -> None:
        self.seconds = time.perf_counter() - self._began
        for name, (process, before) in self._watched.items():
            now, use = _use(process), self.uses[name]
            use.cpu = max(use.cpu, now.cpu - before.cpu)
            use.written = max(use.written, now.written - before.written)
            use.memory = max(use.memory, now.memory)
            use.memory_of_children = max(use.memory_of_children, now.memory_of_children)

    @property
    def cpu(self) -> float:
        return sum(use.cpu for use in self.uses.values())

    def lines(self) -> list[str]:
        return ['    %-12s %8.1f CPU s %8.0f MB written %6.0f MB of memory%s' % (
            name, use.cpu, use.written, use.memory,
            ', and %.0f in children' % use.memory_of_children if use.memory_of_children else '')
            for name, use in self.uses.items()]

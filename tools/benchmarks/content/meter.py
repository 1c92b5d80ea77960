"""CPU time and disk writes of a peer's servers."""
import os
from contextlib import suppress
from pathlib import Path
from typing import Any, Self

from ..peers import Peer, family, worked
from ..rounds import Figures


def bytes_written(pid: int) -> int:
    """Return what a process and its descendants have passed to write calls."""
    total = 0
    for member in family(pid):
        with suppress(FileNotFoundError, ProcessLookupError):
            lines = Path('/proc/%d/io' % member).read_text().splitlines()
            total += int(dict(line.split(': ') for line in lines)['wchar'])
    return total


class Meter:
    """After the block, `cpu` has the servers' CPU seconds, and `written` their bytes."""

    def __init__(self, peer: Peer) -> None:
        self._servers = peer.processes()

    def _read(self) -> tuple[float, int]:
        return (sum(worked(server) for server in self._servers),
                sum(bytes_written(server.pid) for server in self._servers))

    def __enter__(self) -> Self:
        os.sync()           # or this peer's fsyncs would wait for the previous peer's writes
        self._cpu, self._written = self._read()
        return self

    def __exit__(self, *error: Any) -> None:
        cpu, written = self._read()
        self.cpu = cpu - self._cpu
        self.written = written - self._written

    def transfer(self, title: str, size: int, seconds: float, client_cpu: float) -> Figures:
        """Return the rate and the costs of moving `size` bytes."""
        megabytes = size / 1e6
        return {title + ', MB/s': megabytes / seconds,
                title + ': client CPU per MB, ms': 1e3 * client_cpu / megabytes,
                title + ': server CPU per MB, ms': 1e3 * self.cpu / megabytes}

"""`neoctl restore` on a neoserver, with the time of each line."""
import shlex
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager

from ..peers import BenchError, end_with_parent
from ..server import NEOServer

from neo.restoring.in_place.target import ACTIONS
from neo.restoring.procedure import Method

UNDO = 'To undo the restore, run `neoctl '


class Job:
    """`lines` are its output so far, each with the time at which it has arrived."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process
        self.began = time.perf_counter()
        self.lines: list[tuple[float, str]] = []

    def read_until(self, beginning: str) -> str:
        """Return the next line with this beginning."""
        for line in self._read():
            if line.startswith(beginning):
                return line
        raise BenchError('the restore has not said %r:\n%s' % (beginning, self.transcript()))

    def accept(self, method: Method) -> None:
        """Let the restore finish, and check that its question has named this method."""
        for _ in self._read():
            pass
        if self._process.wait():
            raise BenchError('the restore has failed:\n' + self.transcript())
        action = ACTIONS[method]
        if 'it would be %s to ' % action not in self.transcript():
            raise BenchError('the site was not %s:\n%s' % (action, self.transcript()))

    def undoing(self) -> list[str]:
        """Return the options that undo this restore."""
        for _, line in self.lines:
            if line.startswith(UNDO):
                command = line.split('`')[1]
                return shlex.split(command.partition('--in-place')[2])
        raise BenchError('the restore cannot be undone:\n' + self.transcript())

    def note(self, event: str) -> float:
        """Add a line to the transcript, and return its time."""
        now = time.perf_counter()
        self.lines.append((now, event))
        return now

    def transcript(self) -> str:
        return ''.join('%8.3f s  %s\n' % (at - self.began, line) for at, line in self.lines)

    def _read(self) -> Iterator[str]:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            self.note(line.rstrip())
            yield line


@contextmanager
def in_place(peer: NEOServer, *options: str) -> Iterator[Job]:
    command = [*peer.neoctl, 'restore', '--in-place', '-y', *options]
    with subprocess.Popen(command, cwd=peer.root, text=True, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          preexec_fn=end_with_parent) as process:
        if peer.profiler:
            peer.profiler.watch('%s-restore' % peer.name, process.pid)
        try:
            yield Job(process)
        finally:
            process.kill()

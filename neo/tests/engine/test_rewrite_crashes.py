"""A rewrite under commits: a kill, a power cut, a failed sync and a full disk at each step.

One process with the lossy disk's library forks the writers.
"""
import mmap
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from itertools import compress, count, product
from pathlib import Path
from random import Random

import pytest

from neo.protocol.limits import MiB
from neo.storage.engine import reserved_space
from neo.storage.engine.interface import EngineError
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from ..full_disk import SmallDisk
from ..lossy_disk import LossyDisk
from ..needs import ALL_CASES
from ..servers.mariadb import in_memory
from .rewriting import NAME, ORDER, check, commit_next, create

pytestmark = pytest.mark.sampled

DONE, FAILED = 0, 8


class Machine:
    """`mode` is a journal mode, or 'shared' for a write-ahead log that readers can use."""

    def __init__(self, disk: LossyDisk, mode: str) -> None:
        self.disk, self.mode = disk, mode
        self.acknowledged = mmap.mmap(-1, 1)
        self.reserve = 0
        self.pauses = 'writes' if ALL_CASES and mode == 'shared' else 'syncs'

    @contextmanager
    def copy(self) -> Iterator['Machine']:
        with tempfile.TemporaryDirectory(dir=self.disk.disk.parent) as directory:
            other = Machine(self.disk.copy(Path(directory)), self.mode)
            other.acknowledged[0] = self.acknowledged[0]
            yield other

    def _write(self, rewrites: bool) -> None:
        is_shared = self.mode == 'shared'
        uri = 'file:%s/%s?journal_mode=%s' % (
            self.disk.files, NAME, 'WAL' if is_shared else self.mode)
        engine = SqliteEngine(uri, self.reserve, is_shared)
        if is_shared:
            os.open(engine.path + '-shm', os.O_PATH)        # keeps its space, as a reader does
        if rewrites:
            rewrite = engine.begin_rewrite(ORDER)
            while rewrite.removed is None and not rewrite.obstacle:
                engine.rewrite(1000)
                if rewrite.is_ready or 0 < rewrite.share < .8:
                    self.acknowledged[0] = commit_next(engine)
        self.acknowledged[0] = commit_next(engine)
        assert bool(engine.snapshot_source()) == is_shared
        os._exit(DONE)                  # without a checkpoint

    def run(self, rewrites: bool = True, at_pause: Callable[[int], None] = lambda step: None,
            **fault: str) -> int:
        pid = os.fork()
        if not pid:
            os.environ.update(LOSSY_FILES=str(self.disk.files), LOSSY_DISK=str(self.disk.disk),
                              LOSSY_NAMES='yes', **fault)
            try:
                self._write(rewrites)
            except BaseException as error:
                traceback.print_exc()
                os._exit(FAILED if isinstance(error, EngineError) else 1)
        steps = count(1)
        while os.WIFSTOPPED(status := os.waitpid(pid, os.WUNTRACED)[1]):
            try:
                at_pause(next(steps))
            except BaseException:
                os.kill(pid, signal.SIGKILL)
                raise
            os.kill(pid, signal.SIGCONT)
        return os.waitstatus_to_exitcode(status)

    def cut_power(self, step: int) -> None:
        """Check a copy for each combination of lost changes of the directory."""
        names = [name for name in self.disk.unsynced_names() if '-rewrite' not in name.name]
        for choice in product((False, True), repeat=len(names)):
            lost = list(compress(names, choice))
            print('step', step, 'loses', *lost, file=sys.stderr)
            with self.copy() as other:
                other.disk.cut_power(Random(step), lost)
                other.check()

    def crash(self, step: int) -> None:
        """The power fails at once, or after the next process has committed too."""
        if self.mode != 'MEMORY':       # that mode survives no power cut during a commit
            self.cut_power(step)
        with self.copy() as other:
            assert other.run(rewrites=False) == DONE
            other.cut_power(step)

    def check(self) -> bool:
        return check(self.disk.files / NAME, self.acknowledged[0])

    def steps(self, pauses: str) -> list[int]:
        steps: list[int] = []
        with self.copy() as other:
            assert other.run(at_pause=steps.append, LOSSY_PAUSE=pauses) == DONE
            assert other.check() and len(steps) > 10
        return steps


def kill(machine: Machine) -> None:
    assert machine.steps('syncs')
    assert machine.run(at_pause=machine.crash, LOSSY_PAUSE=machine.pauses) == DONE
    machine.cut_power(0)


def fail(machine: Machine) -> None:
    for step in machine.steps('syncs'):
        with machine.copy() as other:
            assert other.run(LOSSY_FAIL=str(step)) in (DONE, FAILED)
            other.crash(step)


def fill(machine: Machine) -> None:
    """No commit fails, and readers can still connect.  But the reserve does not cover a rollback
    journal, to which any statement may write."""
    allowed = [DONE] if machine.mode in ('shared', 'WAL') else [DONE, FAILED]
    for step in machine.steps(machine.pauses):
        with machine.copy() as other, closing(SmallDisk(other.disk.files, 22 * MiB)) as small:
            shutil.copy(machine.disk.files / NAME, small.folder)
            other.reserve = 2 * MiB

            def at_pause(number: int, step: int = step) -> None:
                if number == step and Path(small.folder, NAME + '-reserve').exists():
                    small.fill()
            assert other.run(at_pause=at_pause, LOSSY_PAUSE=machine.pauses) in allowed, step
            Path(small.folder, 'filler').unlink(missing_ok=True)
            other.check()


def main(directory: str, fault: str, mode: str) -> None:
    reserved_space.STEP = 1 << 16
    machine = Machine(LossyDisk(Path(directory)), mode)
    create(machine.disk.files / NAME)
    if mode != 'shared':
        SqliteEngine('file:%s/%s?journal_mode=%s' % (machine.disk.files, NAME, mode), 0).close()
    machine.disk.sync()
    FAULTS[fault](machine)


FAULTS = dict(kill=kill, fail=fail, fill=fill)
CASES = [*product(FAULTS, ['shared']), ('kill', 'MEMORY')]
if ALL_CASES:
    CASES += product(FAULTS, ['WAL', 'DELETE', 'TRUNCATE', 'PERSIST'])


@pytest.mark.long
@pytest.mark.timeout(1200)
@pytest.mark.parametrize('fault, mode', CASES)
def test_the_path_always_names_a_complete_database(tmp_path: Path, fault: str, mode: str) -> None:
    if fault == 'fill':
        SmallDisk(tmp_path / 'small', MiB).close()      # skips the test if it cannot mount
    with tempfile.TemporaryDirectory(dir=in_memory()) as directory:
        done = subprocess.run([sys.executable, '-m', __name__, directory, fault, mode],
                              env=LossyDisk(tmp_path).environment(), capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[-3000:]


if __name__ == '__main__':
    main(*sys.argv[1:])

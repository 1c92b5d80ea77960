"""A disk that loses what was not synced, when the power fails, and whose syncs may fail.

Processes that are started with `environment()` write to `files` as to any folder: that is what the
system has in memory.  `disk` is what would be there after a power cut (lossy_disk.c).
"""
import atexit
import os
import shutil
import struct
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable, Collection, Iterator
from functools import cache
from itertools import count
from pathlib import Path
from random import Random

from .database_files import remove
from .needs import need_program
from .servers.mariadb import in_memory
from .temporary import TEMPORARY

PAGE = 4096
SOURCE = Path(__file__).with_suffix('.c')


@cache
def _library() -> str:
    need_program('cc')
    path = os.path.join(TEMPORARY, 'neo-lossy-disk-%d.so' % os.getpid())
    subprocess.run(['cc', '-O1', '-shared', '-fPIC', '-o', path, SOURCE, '-ldl'], check=True)
    atexit.register(os.unlink, path)
    return path


def preloaded(function: Callable[..., None], *arguments: str) -> None:
    """Call `function(disk, *arguments)` in a new process that has the library, with an empty
    disk.  Only the work that it passes to `LossyDisk.run` is watched."""
    code = ('import sys, %s as lossy, %s as test; test.%s(lossy.LossyDisk(sys.argv[1]),'
            ' *sys.argv[2:])' % (__name__, function.__module__, function.__name__))
    with tempfile.TemporaryDirectory(dir=in_memory() or TEMPORARY) as directory:
        done = subprocess.run([sys.executable, '-c', code, directory, *arguments], text=True,
                              env=dict(os.environ, LD_PRELOAD=_library()), capture_output=True)
    assert done.returncode == 0, done.stderr[-3000:]


class LossyDisk:
    """In a new folder; `files` is empty at first."""

    def __init__(self, folder: Path) -> None:
        self.files, self.disk = Path(folder, 'files'), Path(folder, 'disk')
        self.files.mkdir(parents=True)
        self.disk.mkdir()

    def environment(self, stop: int | None = None) -> dict[str, str]:
        """`stop`: the process ends before so many writes and syncs."""
        found = dict(os.environ, LD_PRELOAD=_library(), LOSSY_FILES=str(self.files),
                     LOSSY_DISK=str(self.disk))
        return found if stop is None else dict(found, LOSSY_STOP=str(stop))

    def fail(self, fails: bool = True) -> None:
        """From now on each sync fails, and what it was about counts as written."""
        if fails:
            (self.disk / 'fails').touch()
        else:
            (self.disk / 'fails').unlink()

    def run(self, work: Callable[[], object], expected: type[Exception], **fault: str) -> bool:
        """Call `work` in a fork of a `preloaded` process.  Return False if it raises `expected`."""
        pid = os.fork()
        if not pid:
            os.environ.update(LOSSY_FILES=str(self.files), LOSSY_DISK=str(self.disk),
                              LOSSY_NAMES='yes', **fault)
            try:
                work()
                os._exit(0)
            except BaseException as error:
                traceback.print_exc()
                os._exit(2 if isinstance(error, expected) else 1)
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        assert status in (0, 2)
        return status == 0

    def failed(self) -> Path | None:
        """Return the file or directory of the call that has failed by its number."""
        mark = self.disk.with_suffix('.failed')
        if not mark.exists():
            return None
        return self.files / Path(mark.read_text()).relative_to(self.disk)

    def cases(self) -> Iterator[tuple[int, 'LossyDisk']]:
        """Yield 1, 2 and so on, each with a copy, until no call on the last copy has failed."""
        for number in count(1):
            print('case', number, file=sys.stderr)
            with tempfile.TemporaryDirectory(dir=self.disk.parent) as directory:
                case = self.copy(Path(directory))
                yield number, case
                if case.failed() is None:
                    assert number > 1
                    return

    def sync(self) -> None:
        """What is there is on the disk."""
        shutil.rmtree(self.disk)
        shutil.copytree(self.files, self.disk)

    def copy(self, folder: Path) -> 'LossyDisk':
        """The same once more."""
        other = LossyDisk(folder)
        for name in 'files', 'disk':
            shutil.copytree(getattr(self, name), getattr(other, name), dirs_exist_ok=True)
        return other

    def unsynced_names(self) -> list[Path]:
        """Return a mark for each change of a directory that a power cut may undo."""
        created = sorted(self.disk.rglob('*.unnamed'), key=lambda path: -len(path.parts))
        marks = *self.disk.rglob('*.moved'), *created, *self.disk.rglob('*.removed')
        return [mark.relative_to(self.disk) for mark in marks]

    def cut_power(self, rnd: Random, lost: Collection[Path] | None = None) -> None:
        """Files are what the disk has of them, and some pages that were written just now.  `lost`
        are some of the `unsynced_names`, by default a random half."""
        for dirty in self.disk.rglob('*.dirty'):
            name = dirty.relative_to(self.disk).with_suffix('')
            with open(self.files / name, 'rb') as cached, open(self.disk / name, 'ab'):
                with open(self.disk / name, 'r+b') as file:
                    for start, size in struct.iter_unpack('qq', dirty.read_bytes()):
                        for page in range(start // PAGE, (start + size - 1) // PAGE + 1):
                            if rnd.random() < .5:
                                cached.seek(page * PAGE)
                                file.seek(page * PAGE)
                                file.write(cached.read(PAGE))
            dirty.unlink()
        if lost is None:
            lost = [name for name in self.unsynced_names() if rnd.random() < .5]
        for name in self.unsynced_names():
            mark = self.disk / name
            if name in lost and mark.with_suffix('').exists():
                if mark.suffix == '.moved':
                    mark.with_suffix('').rename(self.disk / mark.read_text())
                else:
                    remove(mark.with_suffix(''))
            if name in lost and mark.suffix == '.removed':
                mark.rename(mark.with_suffix(''))
            else:
                mark.unlink(missing_ok=True)        # its directory may have moved back
        shutil.rmtree(self.files)
        shutil.copytree(self.disk, self.files)

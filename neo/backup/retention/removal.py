"""Removing a whole backup.  This reads no file, so it needs no key, and damage does not stop it."""
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import batched
from pathlib import Path

from ..medium import leases
from ..medium.file_locks import LOCK
from ..medium.interface import Listed, Medium
from ..own_files import is_own
from ..store.errors import BackupError, Busy
from ..store.file_format import Name

BATCH = 1000                    # files; a bucket deletes so many with one request
IN_USE = ('a restore or another command is using %s, so nothing was removed. Repeat this command'
          ' once that has finished')
LINKED = '%s is a symbolic link, and may lead to files that are still needed. Remove it by hand'


def files_of(medium: Medium) -> Iterator[Listed]:
    """Yield the files of the backup, without its locks and without those of the operator."""
    for file in medium.files(recursive=True):
        if is_own(file.name.partition('/')[0]) and not file.name.startswith(leases.FOLDER):
            yield file


def transaction_files(medium: Medium) -> list[Name]:
    return sorted(filter(None, map(Name.parse, medium.names())))


def check_no_links(medium: Medium) -> None:
    if directory := medium.local_path(''):
        for path in Path(directory), *Path(directory).iterdir():
            if path.is_symlink():
                raise BackupError(LINKED % path)


def remove(medium: Medium, check: Callable[[], None], on_removed: Callable[[int], None]) -> None:
    """Call `check` once nobody else can use the backup, and remove that unless it raises.
    `on_removed` gets the number of bytes so far.  A second call finishes an interrupted one."""
    with _alone(medium):
        check()
        # Every chain begins with one of these files.  Without them, no point in time seems to be
        # restorable, in whichever order the rest goes.  The default branch goes last, so that no
        # older one takes its place.
        for name in transaction_files(medium):
            if not name.after:
                medium.remove(str(name))
        medium.publish(folders=[''])
        size = 0
        for files in batched(files_of(medium), BATCH, strict=False):
            medium.remove_all([file.name for file in files])
            size += sum(file.size for file in files)
            on_removed(size)
    medium.remove_all([LOCK, *[file.name for file in medium.files(leases.FOLDER.rstrip('/'))]])
    if directory := medium.local_path(''):
        _remove_empty_directories(directory)


@contextmanager
def _alone(medium: Medium) -> Iterator[None]:
    with ExitStack() as locks:
        try:
            locks.enter_context(medium.coordination.writing())
            locks.enter_context(medium.coordination.removing())
        except BlockingIOError:
            raise Busy(IN_USE % medium.path) from None
        yield


def _remove_empty_directories(top: str) -> None:
    for directory, _, _ in os.walk(top, topdown=False):
        with suppress(OSError):         # it has files of the operator
            os.rmdir(directory)

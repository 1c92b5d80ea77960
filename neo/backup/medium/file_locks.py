"""Coordination in a directory: readers lock the directory itself, and writers a file in it."""
import fcntl
import os
import socket
import zlib
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path

from ...disk import make_directories, open_as_owner
from .coordination import Coordination, Identity

LOCK = 'lock'                   # a file; it contains a random token


class FileLocks(Coordination):

    def __init__(self, path: str) -> None:
        self._path = path

    def reading(self) -> AbstractContextManager[int]:
        return _locked(self._path, os.O_RDONLY | os.O_DIRECTORY, fcntl.LOCK_SH)

    def alone(self) -> AbstractContextManager[int]:
        return _locked(os.path.join(self._path, LOCK), os.O_RDWR | os.O_CREAT,
                       fcntl.LOCK_EX | fcntl.LOCK_NB)

    def removing(self) -> AbstractContextManager[int]:
        return _locked(self._path, os.O_RDONLY, fcntl.LOCK_EX | fcntl.LOCK_NB)

    @contextmanager
    def writing(self) -> Iterator[Identity]:
        """After a failure, the new directories are removed again if nothing was written."""
        path = Path(self._path).absolute()
        new = [directory for directory in (path, *path.parents) if not os.path.lexists(directory)]
        make_directories(self._path)
        with self.alone() as lock:
            try:
                yield self._identity(lock)
            except BaseException:
                with suppress(OSError):
                    if new and os.listdir(path) == [LOCK]:
                        os.remove(path / LOCK)
                        for directory in new:
                            directory.rmdir()
                raise

    def _identity(self, lock: int) -> Identity:
        """The key differs from that of a copy, and of the same path on another host.  The pin also
        depends on an inode, for a copy that has the same path on another host."""
        with suppress(OSError):         # a full disk must not keep the chores from making room
            if not os.pread(lock, 1, 0):
                os.pwrite(lock, os.urandom(8).hex().encode(), 0)
        path, found = os.path.realpath(self._path), os.fstat(lock)
        key = zlib.crc32(os.pread(lock, 16, 0) + os.fsencode(path)) or 1
        return Identity(key, 'backup-%08x' % zlib.crc32(b'%d' % found.st_ino, key),
                        'backup %s on %s' % (path, socket.gethostname()))


@contextmanager
def _locked(path: str, flags: int, how: int) -> Iterator[int]:
    opener = open_as_owner if flags & os.O_CREAT else os.open
    file = opener(path, flags)
    try:
        fcntl.flock(file, how)
        yield file
    finally:
        os.close(file)

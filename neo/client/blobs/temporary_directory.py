"""A temporary directory that belongs to one process, and is removed when the process exits.

A killed process cannot clean up, and a child of `multiprocessing` does not.  So each process locks
its directory while it lives, and removes the unlocked ones.  Other machines that mount the same
file system do not see locks on directories, so the name identifies the machine that created it.

Blobs are large, and `/tmp` is often in memory.  Like SQLite's temporary files, the directory is
therefore in `/var/tmp`, unless TMPDIR is set."""
import os
import shutil
import socket
import tempfile
import time
import weakref
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from fcntl import LOCK_EX, LOCK_NB, LOCK_SH, flock
from hashlib import blake2b
from pathlib import Path
from uuid import uuid4

from ...disk import makedirs_as_owner

PREFIX = 'neo-blob-dir-'
NEW = 'new-'
LARGE = '/var/tmp'
# File systems that only one running kernel mounts.
UNSHARED = frozenset('btrfs ext2 ext3 ext4 f2fs overlay tmpfs xfs zfs'.split())
UNNAMED = 3600                  # seconds until a directory still named NEW counts as abandoned


def places(environment: Mapping[str, str], standard: str) -> list[str]:
    """Return the parent directories to try, best first; `standard` is Python's default."""
    configured = [environment.get(name) for name in ('TMPDIR', 'TEMP', 'TMP')]
    return [standard] if standard != '/tmp' or standard in configured else [LARGE, standard]


def standard_directory() -> str | None:
    """Return Python's temporary directory; None if none is writable, as in many containers."""
    try:
        return tempfile.gettempdir()
    except FileNotFoundError:
        return None


class ProcessDirectory:
    """Created in the first usable one of `parents`; removed with this object or its process."""

    def __init__(self, parents: Iterable[str] | None = None, mode: int = 0o700) -> None:
        self._mode = mode
        parents = list(parents or places(os.environ, tempfile.gettempdir()))
        for parent in filter(None, {*parents, standard_directory()}):
            remove_abandoned(parent)
        while True:
            try:
                self._make(parents.pop(0))
                return
            except OSError:
                if not parents:
                    raise

    def _make(self, parent: str) -> None:
        name = PREFIX + '-'.join([*_machine(), uuid4().hex])
        self.path, new = os.path.join(parent, name), os.path.join(parent, NEW + name)
        self._locks: list[int] = []     # descriptors
        self._arguments = self.path, self._locks, os.getpid()
        weakref.finalize(self, _remove, *self._arguments)
        try:
            os.stat(parent)             # a missing one is not created
            makedirs_as_owner(new, self._mode)
            # Lock it before renaming it: other processes examine it under its final name.
            self._locks.append(_lock(new, LOCK_SH))
            os.replace(new, self.path)
        except BaseException:
            shutil.rmtree(new, ignore_errors=True)
            raise

    def relock(self) -> None:
        """Lock the directory again after it was removed and recreated."""
        self._locks.append(_lock(self.path, LOCK_SH))

    def remove(self) -> None:
        _remove(*self._arguments)


@contextmanager
def spool_directory() -> Iterator[str]:
    """Like `TemporaryDirectory`, but the next one also removes what a killed process has left."""
    directory = ProcessDirectory([tempfile.gettempdir()])
    try:
        yield directory.path
    finally:
        directory.remove()


def _lock(path: str, kind: int) -> int:
    """Return a descriptor that holds the lock; raise OSError if the lock is taken."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        flock(descriptor, kind | LOCK_NB)
    except BaseException:
        os.close(descriptor)
        raise
    return descriptor


def _remove(path: str, locks: list[int], owner: int) -> None:
    if os.getpid() == owner:            # and not in a process that was forked from it
        shutil.rmtree(path, ignore_errors=True)
        while locks:
            os.close(locks.pop())


def _machine() -> tuple[str, str]:
    """Return an id of the running kernel, which containers share, and one that survives reboots."""
    texts = []
    for path in '/proc/sys/kernel/random/boot_id', '/etc/machine-id':
        try:
            texts.append(Path(path).read_bytes())
        except OSError:
            texts.append(b'')
    host = texts[1] + socket.gethostname().encode(errors='replace')
    return (blake2b(texts[0] or host, digest_size=6).hexdigest(),
            blake2b(host, digest_size=6).hexdigest())


def _file_system(path: str) -> str:
    """Return the type of the file system that has this directory, or an empty string."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        info = Path('/proc/self/fdinfo/%d' % descriptor).read_bytes().split()
        mount = info[info.index(b'mnt_id:') + 1]
        for line in Path('/proc/self/mountinfo').read_bytes().splitlines():
            if line.startswith(mount + b' '):
                return line.partition(b' - ')[2].partition(b' ')[0].decode(errors='replace')
    except (OSError, ValueError):
        pass
    finally:
        os.close(descriptor)
    return ''


def _is_local(name: str, parent: str) -> bool:
    """Return whether this machine created the directory.

    Cloned machines and containers can have the same host name and machine id.  On a shared file
    system, what looks like an earlier boot may be such a clone, whose locks are not seen here."""
    made_by = name.removeprefix(PREFIX).split('-')[:-1]
    kernel, host = _machine()
    return (made_by[:1] == [kernel] and kernel != host
            or made_by[1:] == [host] and _file_system(parent) in UNSHARED)


def remove_abandoned(parent: str) -> None:
    """Remove the directories in `parent` whose processes have exited."""
    with suppress(OSError):
        for entry in os.scandir(parent):
            with suppress(OSError):     # it is in use, or another user's
                if entry.name.startswith(PREFIX) and _is_local(entry.name, parent):
                    lock = _lock(entry.path, LOCK_EX)
                    shutil.rmtree(entry.path, ignore_errors=True)
                    os.close(lock)
                elif (entry.name.startswith(NEW + PREFIX)
                      and entry.stat().st_mtime < time.time() - UNNAMED):
                    os.rmdir(entry.path)        # its creator was killed before renaming it

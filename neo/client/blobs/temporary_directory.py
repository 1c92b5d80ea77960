"""A temporary folder of one process, which is removed with it.

A process that is killed removes nothing, and neither does a child of `multiprocessing`.  So each
one locks its folder as long as it lives, and removes those that nobody has locked.  Locks on
directories are not seen by other machines that mount the same file system, so the name says which
machine has made it, and the others leave it alone.

Blobs are large, and `/tmp` is often in memory.  So the folder is in `/var/tmp`, as the temporary
files of SQLite are, unless TMPDIR names another place.
"""
import os
import shutil
import socket
import tempfile
import time
import weakref
from collections.abc import Iterable, Mapping
from contextlib import suppress
from fcntl import LOCK_EX, LOCK_NB, LOCK_SH, flock
from hashlib import blake2b
from pathlib import Path
from uuid import uuid4

PREFIX = 'neo-blob-dir-'
NEW = 'new-'
LARGE = '/var/tmp'
# File systems that only one running kernel mounts.
UNSHARED = frozenset('btrfs ext2 ext3 ext4 f2fs overlay tmpfs xfs zfs'.split())
UNNAMED = 3600                  # seconds after which one that has got no name is nobody's


def places(environment: Mapping[str, str], standard: str) -> list[str]:
    """Where to try to make it, best first; `standard` is what Python takes for temporary files."""
    told = [environment.get(name) for name in ('TMPDIR', 'TEMP', 'TMP')]
    return [standard] if standard != '/tmp' or standard in told else [LARGE, standard]


class OwnFolder:
    """In the first of `folders` where that is possible.  It goes with this object, or when the
    process that has made it ends."""

    def __init__(self, folders: Iterable[str] | None = None, mode: int = 0o700) -> None:
        self._mode = mode
        folders = list(folders or places(os.environ, tempfile.gettempdir()))
        for folder in {*folders, tempfile.gettempdir()}:
            remove_abandoned(folder)
        while True:
            try:
                self._make(folders.pop(0))
                return
            except OSError:
                if not folders:
                    raise

    def _make(self, folder: str) -> None:
        name = PREFIX + '-'.join([*_machine(), uuid4().hex])
        self.path, new = os.path.join(folder, name), os.path.join(folder, NEW + name)
        self._locks: list[int] = []     # descriptors
        self._arguments = self.path, self._locks, os.getpid()
        weakref.finalize(self, _remove, *self._arguments)
        try:
            os.mkdir(new, self._mode)
            # It gets its name once it is locked: others look at it from then on.
            self._locks.append(_lock(new, LOCK_SH))
            os.replace(new, self.path)
        except BaseException:
            shutil.rmtree(new, ignore_errors=True)
            raise

    def made_again(self) -> None:
        """Somebody had removed it: it is another folder now."""
        self._locks.append(_lock(self.path, LOCK_SH))

    def remove(self) -> None:
        _remove(*self._arguments)


def _lock(path: str, kind: int) -> int:
    """The descriptor that keeps the lock; OSError if somebody else has one."""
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
    """Return a name for the running kernel, which containers share, and one that outlives a boot.
    """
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


def _is_local(name: str, folder: str) -> bool:
    """Tell whether this machine has made the directory; NEO 2.1 did not name the machine.

    Cloned machines and containers can have the same host name and machine id.  On a shared file
    system, what looks like an earlier boot may be such a clone, whose locks are not seen here.
    """
    made_by = name.removeprefix(PREFIX).split('-')[:-1]
    kernel, host = _machine()
    return (not made_by or made_by[0] == kernel != host
            or made_by[1:] == [host] and _file_system(folder) in UNSHARED)


def remove_abandoned(folder: str) -> None:
    """Remove the directories in `folder` whose processes have exited."""
    with suppress(OSError):
        for entry in os.scandir(folder):
            with suppress(OSError):     # it is in use, or somebody else's
                if entry.name.startswith(PREFIX) and _is_local(entry.name, folder):
                    lock = _lock(entry.path, LOCK_EX)
                    shutil.rmtree(entry.path, ignore_errors=True)
                    os.close(lock)
                elif (entry.name.startswith(NEW + PREFIX)
                      and entry.stat().st_mtime < time.time() - UNNAMED):
                    os.rmdir(entry.path)        # who made it was killed before it had its name

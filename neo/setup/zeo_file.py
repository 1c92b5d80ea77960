"""What ZEO's FileStorage shows, without being opened as a database."""
import fcntl
import os
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from ..cluster.ids import time_of, utc
from ..copying.filestorage.data_file import DataFile
from ..history.errors import MigrationError
from . import old_database

TIMEOUT = 10.0                  # seconds to connect to ZEO


def described(path: str) -> str:
    tid = last_tid(path)
    return '%s (last commit: %s)' % (path, utc(time_of(tid)) if tid else 'none')


def last_tid(path: str) -> int:
    """Return 0 if the file has no commit.  Damage is left for the copy to report."""
    tid = old_database.final_tid(path, os.path.getsize(path))
    if tid is None:
        tid = max(_intact_tids(path), default=0)
    return tid


def has_tid(path: str, tid: int) -> bool:
    last = last_tid(path)
    return tid == last or tid < last and tid in _intact_tids(path)


def _intact_tids(path: str) -> Iterator[int]:
    if os.path.getsize(path):
        with suppress(MigrationError):
            yield from DataFile(path).tids()


def serves_another_file(address: str, data_fs: str) -> bool:
    """Return whether ZEO is running at this address, although nothing has locked the file."""
    if not _is_listening(address):
        return False
    with keeping_stopped(data_fs) as is_unlocked:
        return is_unlocked


def _is_listening(address: str) -> bool:
    """The address is a socket's path, a port, or HOST:PORT."""
    host, _, port = address.rpartition(':')
    try:
        if '/' in address:
            with socket.socket(socket.AF_UNIX) as connection:
                connection.settimeout(TIMEOUT)
                connection.connect(address)
        else:
            socket.create_connection((host.strip('[]') or 'localhost', int(port)), TIMEOUT).close()
    except (OSError, ValueError):
        return False
    return True


def is_stopped_during(data_fs: str, copy: Callable[[], object]) -> bool:
    """Call `copy`, and return whether ZEO was stopped all the while."""
    def state() -> tuple[int, int]:
        found = os.stat(data_fs)
        return found.st_size, found.st_mtime_ns
    with keeping_stopped(data_fs) as was_stopped:
        before = state()
        copy()
        # If there was no lock file, nothing has kept ZEO from starting.
        with keeping_stopped(data_fs) as is_stopped:
            return was_stopped and is_stopped and state() == before


@contextmanager
def keeping_stopped(data_fs: str) -> Iterator[bool]:
    """Yield whether ZEO is stopped.  If so, it cannot open its database until the block ends."""
    try:
        file = open(data_fs + '.lock', 'rb')
    except FileNotFoundError:
        yield True
        return
    with file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            is_stopped = True
        except BlockingIOError:
            is_stopped = False
        yield is_stopped

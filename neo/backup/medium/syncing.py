"""Making much data durable without waiting for the disk again and again."""
import ctypes
import os
import re
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from ...disk import fsync_path

FEW = 16                        # paths that are flushed one by one
SYNCED_AS_A_WHOLE = 'ext4', 'xfs', 'btrfs', 'f2fs', 'tmpfs', 'overlay'
REPORTS_ERRORS = [5, 8]         # the first Linux whose `syncfs` fails after a write error


class Batch:
    """The files of one directory that are being written, and not durable yet.

    Linux reports a failed write to the descriptors that were open by then.  A later descriptor
    learns of it only if nobody else has, and if the kernel still has the file in memory.  So a few
    files stay open until they are flushed, and this descriptor stands in for the others."""

    def __init__(self, directory: str) -> None:
        self._descriptor = os.open(directory, os.O_RDONLY)
        weakref.finalize(self, os.close, self._descriptor)
        self._lock = threading.Lock()
        self.may_stay_open = threading.Semaphore(FEW)
        self.errno: int | None = None   # of a flush: it may be about any of the files

    def flush(self, paths: list[str]) -> None:
        """Flush some of the files.  After one failure, all later calls fail too."""
        with self._lock:
            if self.errno is not None:
                raise OSError(self.errno, os.strerror(self.errno), paths[0])
            try:
                _flush_many(self._descriptor, paths)
            except OSError as error:
                self.errno = error.errno
                raise


def fsync_paths(paths: list[str]) -> None:
    """Flush directories of one file system."""
    if len(paths) <= FEW:
        for path in paths:
            fsync_path(path)
        return
    descriptor = os.open(paths[0], os.O_RDONLY)
    try:
        _flush_many(descriptor, paths)
    finally:
        os.close(descriptor)


def _flush_many(descriptor: int, paths: list[str]) -> None:
    """Flush the whole file system of the descriptor.  Where that may do nothing or hide an error,
    flush several paths at a time, so that they can share a disk flush."""
    if _kernel() < REPORTS_ERRORS or _file_system(descriptor) not in SYNCED_AS_A_WHOLE:
        with ThreadPoolExecutor(FEW) as pool:
            list(pool.map(lambda start: [*map(fsync_path, paths[start::FEW])], range(FEW)))
    elif ctypes.CDLL(None, use_errno=True).syncfs(descriptor):
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code), paths[0])
    fsync_path(paths[0])


def _kernel() -> list[int]:
    return [int(number) for number in re.findall(r'\d+', os.uname().release)[:2]]


def _file_system(descriptor: int) -> str | None:
    """Return the type of the file system.  Device numbers would miss the subvolumes of Btrfs."""
    with suppress(OSError), open('/proc/self/fdinfo/%d' % descriptor) as info, open(
            '/proc/self/mountinfo', errors='replace') as mounts:
        wanted = [line.split()[1] for line in info if line.startswith('mnt_id:')]
        for fields in map(str.split, mounts):
            if fields[:1] == wanted:
                return fields[fields.index('-') + 1]
    return None


def start_writeback(descriptor: int) -> None:
    """Let the disk write a file now, so that a later flush has little to wait for.  What it has
    written leaves the page cache."""
    if hasattr(os, 'posix_fadvise'):
        with suppress(OSError):
            os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)

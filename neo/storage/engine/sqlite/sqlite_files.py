"""The files of an open SQLite database may be removed, replaced or overwritten: notice that, and
save what can be saved (docs/design/databases.md).

SQLite continues to write to files that have lost their names, and a restart would not find those
commits.  The open file may be the last copy of the whole database, so it is saved before the
process exits.
"""
import fcntl
import glob
import logging
import os
import struct
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from operator import attrgetter

from ....disk import fsync_path, makedirs_as_owner, open_as_owner
from ....protocol.limits import MiB

LOGGER = logging.getLogger(__name__)
RESCUED, OVERWRITTEN = '.rescued-', '.overwritten-'     # follow the path, and precede a time
REWRITE = '-rewrite'        # follows the path of the file that a pack is writing
RESCUE_TIMEOUT = 3600       # seconds for the operator to make room for a rescued copy
RESCUE_RETRY = 1.0
RESCUE_MARGIN = 32 * MiB    # left free for others
STEP = 8 * MiB
FREEING_PAUSE = 0.01        # seconds
_state = attrgetter('st_size', 'st_mtime_ns')


def left_behind(path: str) -> list[str]:
    return sorted(name for kind in (RESCUED, OVERWRITTEN)
                  for name in glob.glob(glob.escape(path + kind) + '*[0-9]'))


def close_gently(descriptor: int) -> None:
    """Free a removed file in steps, unless somebody has it open: commits wait for the disk to
    discard its blocks."""
    with suppress(OSError):
        if not os.fstat(descriptor).st_nlink:
            with open('/proc/self/fd/%d' % descriptor, 'r+b') as file:
                os.dup2(file.fileno(), descriptor, inheritable=False)
            fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_WRLCK)    # fails if it is open
            fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_UNLCK)
            for size in reversed(range(STEP, os.fstat(descriptor).st_size, STEP)):
                os.ftruncate(descriptor, size)
                os.fsync(descriptor)
                time.sleep(FREEING_PAUSE)
    os.close(descriptor)


def close_later(descriptor: int, delay: float = 0) -> None:
    """Close it in a thread: the last descriptor of a large, removed file takes seconds."""
    timer = threading.Timer(delay, close_gently, [descriptor])
    timer.daemon = True
    try:
        timer.start()
    except RuntimeError:
        os.close(descriptor)


def lock_log(descriptor: int, mode: int) -> None:
    """Lock a write-ahead log until it is closed; raise BlockingIOError if another process has."""
    try:
        fcntl.flock(descriptor, mode | fcntl.LOCK_NB)
    except BlockingIOError:
        raise
    except OSError:
        pass                            # this file system has no such locks


class OpenFile:
    """The file that had this path when the database was opened."""

    def __init__(self, path: str, mode: int) -> None:
        self.path = path
        self.descriptor = os.open(path, mode | os.O_CLOEXEC)
        self.link = '/proc/%d/fd/%d' % (os.getpid(), self.descriptor)
        self.seen = os.fstat(self.descriptor)

    def at(self, path: str) -> os.stat_result | None:
        """Return the status of this file, if `path` leads to it."""
        try:
            found = os.stat(path)
        except (FileNotFoundError, NotADirectoryError):
            return None
        return found if os.path.samestat(found, self.seen) else None

    def new_name(self) -> str | None:
        """Return where it was moved.  NFS and FUSE give a removed file a hidden name for a time."""
        with suppress(OSError):
            name = os.readlink(self.link)
            if not os.path.basename(name).startswith('.') and self.at(name):
                return name
        return None


class Log(OpenFile):
    """The write-ahead log.  A commit must not `stat` it: since Linux 6.13, the next write would get
    a new timestamp, which can cost the fsync another write to the disk."""

    HEADER = struct.Struct('>8xI4x8s8x')        # page size, salt
    FRAME_HEADER = struct.Struct('>8x8s8x')     # salt

    def __init__(self, path: str) -> None:
        super().__init__(path, os.O_RDONLY)     # SQLite holds no locks on the log
        self.written = self.size()
        with suppress(BlockingIOError):
            lock_log(self.descriptor, fcntl.LOCK_SH)    # a second storage must not rewrite it

    def size(self) -> int:
        return os.lseek(self.descriptor, 0, os.SEEK_END)

    def uses(self, size: int) -> bool:
        """Return whether it has so many bytes of pages.  The file of a reused log is longer, but
        the frames that are left from its earlier use have another salt."""
        if self.written < size:
            return False
        page_size, salt = self.HEADER.unpack(os.pread(self.descriptor, self.HEADER.size, 0))
        if not page_size:
            return False
        frames_before = size // page_size - 1
        offset = self.HEADER.size + frames_before * (self.FRAME_HEADER.size + page_size)
        found = os.pread(self.descriptor, self.FRAME_HEADER.size, offset)
        return len(found) == self.FRAME_HEADER.size and self.FRAME_HEADER.unpack(found) == (salt,)

    def is_in_place(self) -> bool:
        try:
            if os.readlink(self.link) == self.path:
                return True
        except OSError:                 # /proc is not mounted
            pass
        return self.at(self.path) is not None


class Watermark:
    """The number of a durable entry of the lock journal, in bytes of the file's header that SQLite
    does not use.  A file that ends before this entry needs its log.  Close it after the connection:
    closing any descriptor of a file releases SQLite's locks on it."""

    OFFSET = 72
    FORMAT = struct.Struct('>qq')       # the number and its complement

    def __init__(self, path: str) -> None:
        self._descriptor = os.open(path, os.O_RDWR)

    def close(self) -> None:
        os.close(self._descriptor)

    @classmethod
    def read(cls, descriptor: int) -> int:
        """Return -1 if the file has none."""
        packed = os.pread(descriptor, cls.FORMAT.size, cls.OFFSET)
        number, complement = cls.FORMAT.unpack(packed.ljust(cls.FORMAT.size))
        return int(number) if number == ~complement else -1

    def write(self, number: int) -> None:
        """Write without a sync, and ignore errors: any earlier watermark remains true."""
        with suppress(OSError):
            before = os.fstat(self._descriptor)
            os.pwrite(self._descriptor, self.FORMAT.pack(number, ~number), self.OFFSET)
            # Otherwise `Files` would miss a checkpoint within the same tick of the clock.
            os.utime(self._descriptor, ns=(before.st_atime_ns, before.st_mtime_ns))

    def clear(self) -> None:
        os.pwrite(self._descriptor, bytes(self.FORMAT.size), self.OFFSET)
        os.fsync(self._descriptor)


class Files:
    """The database at `path`, and its write-ahead log if it `has_log`.  `version()` identifies the
    contents of the file without its log."""

    def __init__(self, path: str, has_log: bool, version: Callable[[], object]) -> None:
        self._path, self._version = path, version
        # Closing any other kind of descriptor would release SQLite's locks.
        self._file = OpenFile(path, os.O_PATH)
        self._log = Log(path + '-wal') if has_log else None
        self._contents = version() if has_log else None
        self._is_marked = False         # since the last checkpoint

    def close(self) -> None:
        for file in filter(None, (self._file, self._log)):
            os.close(file.descriptor)

    def inodes(self) -> list[int]:
        return [file.seen.st_ino for file in (self._file, self._log) if file is not None]

    def log_uses(self, size: int) -> bool:
        return self._log is not None and self._log.uses(size)

    def written(self) -> None:
        """Note what SQLite has written: with a log, only a checkpoint changes the file."""
        file, log = self._file, self._log
        if log is not None:
            log.written, found = log.size(), os.fstat(file.descriptor)
            if _state(found) != _state(file.seen):
                file.seen, self._contents = found, self._version()
                self._is_marked = False

    def mark(self, watermark: Watermark, number: int) -> None:
        """Record in the file that it needs its log, if this durable commit is the first there."""
        if not self._is_marked and self._contents != (number,):
            watermark.write(number)
            self._is_marked = True

    def are_intact(self) -> bool:
        """Return whether a restart would find what is committed now."""
        file, log = self._file.at(self._path), self._log
        if file is None or log is None:
            return file is not None
        return log.is_in_place() and not self._is_overwritten(file, log)

    def _is_overwritten(self, file: os.stat_result, log: Log) -> bool:
        if log.size() < log.written:
            return True
        seen = self._file.seen
        was_touched = _state(file) != _state(seen)
        if was_touched and (file.st_size != seen.st_size or self._version() != self._contents):
            return True
        self._file.seen = file          # perhaps it was only touched
        return False

    def save(self, empty_log: Callable[[], None], gets_on: Callable[[], None]) -> str:
        """Keep what is left of files that are not intact; return what happened and what to do.
        `empty_log()` moves all commits into the open file."""
        path, log = self._path, self._log
        stamp = time.strftime('%Y%m%d-%H%M%S', time.gmtime())
        found = self._file.at(path)
        if found and log and self._is_overwritten(found, log):
            # SQLite applies no log to a file that has moved, neither now nor at the next start.
            aside = path + OVERWRITTEN + stamp
            os.rename(path, aside)
            if log.at(log.path):
                os.rename(log.path, aside + '-wal')
            return ('%s or its write-ahead log was overwritten while in use. The result may be'
                    ' inconsistent, and was renamed to %s. Copy a database only while its storage'
                    ' is stopped' % (path, aside))
        # Also because a restart would apply this log to whichever file has the name by then.
        empty_log()
        if found:
            return ('%s-wal was removed or replaced while in use. Its commits were saved in the'
                    ' database: start the storage again' % path)
        name = self._file.new_name()
        what = 'moved' if name else 'removed or replaced'
        if name is None:
            name = path + RESCUED + stamp
            self._rescue(name, gets_on)
        return ('%s was %s while in use. All commits are in %s. To continue with them: stop the'
                ' storage, delete %s-wal, and move that file to %s'
                % (path, what, name, path, path))

    def _rescue(self, name: str, gets_on: Callable[[], None]) -> None:
        """Copy the file that has no name.  It ceases to exist with this process, so wait if the
        copy cannot be made."""
        deadline, is_logged = time.monotonic() + RESCUE_TIMEOUT, False
        while True:
            try:
                return _copy(self._file.link, name, gets_on)
            except OSError as error:
                if time.monotonic() > deadline or not os.path.exists(self._file.link):
                    raise
                if not is_logged:
                    is_logged = True
                    LOGGER.error(
                        '%s was removed or replaced while in use, and cannot be saved as %s: %s.'
                        ' Retrying for %d minutes: correct that, or copy %s elsewhere. If nobody'
                        ' needs the data: kill -9 %d', self._path, name, error,
                        RESCUE_TIMEOUT // 60, self._file.link, os.getpid())
            gets_on()
            time.sleep(RESCUE_RETRY)


def _copy(source: str, name: str, gets_on: Callable[[], None]) -> None:
    """Copy durably, and completely or not at all."""
    directory, partial = os.path.dirname(name), name + '.partial'
    makedirs_as_owner(directory, 0o700)
    disk = os.statvfs(directory)
    missing = os.path.getsize(source) + RESCUE_MARGIN - disk.f_bavail * disk.f_frsize
    if missing > 0:
        raise OSError('the disk needs %d MiB more free space' % (missing // MiB + 1))
    try:
        with open(source, 'rb') as old, open(
                partial, 'wb', opener=lambda path, flags: open_as_owner(path, flags, 0o600)) as new:
            while data := old.read(STEP):
                new.write(data)
                new.flush()
                os.fsync(new.fileno())
                gets_on()
        os.rename(partial, name)
    finally:
        with suppress(FileNotFoundError):
            os.unlink(partial)
    fsync_path(directory)

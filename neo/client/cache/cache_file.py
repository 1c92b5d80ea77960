"""The persistent cache, which spares a restarted application a cold start (docs/design/client.md,
"The cache on disk").

Each process uses the first file that no other process has locked.  A thread writes a complete new
file, which replaces the previous one.  There is no fsync: checksums detect damage from a crash."""
import fcntl
import logging
import os
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from struct import Struct
from typing import Any, BinaryIO
from urllib.parse import quote
from zlib import crc32

from msgpack import packb, unpackb

from ...disk import is_root_a_guest, makedirs_as_owner
from ...protocol.limits import MiB
from ...runtime.system.forks import is_master, wait_in_background
from ...runtime.system.locks import Once
from ..core.client import Client
from ..core.operation import Operation
from ..exception import NEOStorageError, StorageClosed
from ..session.access import Access, Session
from .cache_refresh import AsOf

MAGIC = b'NEO client cache 1\n'         # includes the format version
HEAD = Struct('>II')                    # block header: length and checksum
BLOCK = MiB, 1000                       # bytes and revisions; bounds how long the GIL is held
PAUSE = 0.002                           # seconds left to other threads after each block
SLOTS = 100                             # files with one name in one directory
OPENING = 0.5                           # longest wait, in seconds, for the cache to be loaded
CLOSING = 10.0                          # … to be written
LEAVING = 0.5                           # … and for its file to be released
LOOK = 60.0                             # seconds between checks of how much has changed
SHARE = 0.25                            # save when this fraction of the cache has changed …
LATEST = 3600.0                         # … or after so many seconds, if anything has
COST = 0.01                             # largest fraction of the time spent on saving

_taken: dict[tuple[int, str], object] = {}      # (process, path) -> the CacheFile that holds it


class Unusable(Exception):
    """A file, or the rest of it, cannot be used; the message says why."""


def reason(error: Exception) -> str:
    """Describe an error without its number and path; the log line names the path anyway."""
    return getattr(error, 'strerror', None) or str(error)


# -- the format ---------------------------------------------------------------------------------
def write(file: BinaryIO, blocks: Iterable[Any]) -> None:
    """Write `blocks`, which end with an empty one.  Each checksum covers all earlier blocks too."""
    file.write(MAGIC)
    sum = 0
    for block in blocks:
        body = packb(block)
        sum = crc32(body, sum)
        file.write(HEAD.pack(len(body), sum))
        file.write(body)


def read(file: BinaryIO) -> Iterator[Any]:
    """Yield the blocks up to the empty one; raise Unusable."""
    if file.read(len(MAGIC)) != MAGIC:
        raise Unusable('it was written by another version')
    sum, most = 0, file.seek(0, os.SEEK_END)
    file.seek(len(MAGIC))
    while True:
        head = file.read(HEAD.size)
        size, expected = HEAD.unpack(head) if len(head) == HEAD.size else (0, None)
        body = file.read(min(size, most))       # `read` allocates the whole size first
        sum = crc32(body, sum)
        if sum != expected or not size or len(body) != size:
            raise Unusable('it is corrupt')
        block = unpackb(body, use_list=False)
        if not block:
            return
        yield block


# -- the file of this process -------------------------------------------------------------------
class CacheFile:
    """Saves the cache of `access` in `directory`, in a file named after `client`.  The caller of
    `begin_anew` must call `close`, even if it was interrupted."""

    def __init__(self, access: Access, directory: str, client: str, cluster: str,
                 log: Callable[..., None]) -> None:
        if not isinstance(client, str) or not client or '/' in client or '\0' in client:
            raise ValueError('client must be usable in a file name, not %r' % client)
        self._access = access
        self._log = log
        with suppress(OSError):         # the current directory was removed
            directory = os.path.realpath(directory)           # `_taken` needs canonical paths
        self._directory = directory
        self._name = '%s-%s' % (client, quote(cluster, safe=''))
        self._closed, self._loaded, self._ended = Once(), Once(), Once()
        self._ended.set()
        self._thread = threading.Thread()       # never started
        self._revalidation: Operation | None = None

    def begin_anew(self) -> None:
        """Start the thread, unless this is closed.  A child process calls this for its own file."""
        self._loaded, self._ended = Once(), Once()
        if self._closed.is_set():
            self._ended.set()
            return
        # If the child has applied gevent's patches, the parent's event would block all greenlets.
        self._closed = Once()
        self._written = 0, 0            # `_state` at the last save …
        self._when = time.monotonic()   # … and its time
        self._logged: str | None = None   # the last logged reason why saving fails
        self._thread = threading.Thread(target=self._serve, name='neo cache', daemon=True,
                                        args=(self._closed, self._loaded, self._ended))
        try:
            if not is_master():         # uWSGI must not fork workers while threads run
                self._thread.start()
                return
        except RuntimeError:            # the process is exiting, or has too many threads
            pass
        self._ended.set()

    def wait(self) -> None:
        if not self._ended.is_set():
            self._loaded.wait(OPENING)

    def close(self) -> None:
        """Save the cache, or stop loading it.  Call this before `access` is closed."""
        self._closed.set()
        if self._ended.is_set() or not self._is_elsewhere():
            return
        try:
            self._access.call(self._cancel_revalidation)
        except NEOStorageError:
            return      # a finalizer or signal handler interrupted a call that blocks the thread
        if self._ended.wait(CLOSING):
            self.leave()

    def leave(self) -> None:
        """Wait for the file to be released, even if it was not loaded yet, so that the next storage
        gets the same one.  Call this after `access` is closed."""
        self._closed.set()              # `close` may have been interrupted
        if self._is_elsewhere():
            self._thread.join(LEAVING)

    def _is_elsewhere(self) -> bool:
        return self._thread is not threading.current_thread() and self._thread.is_alive()

    def _serve(self, closed: Once, loaded: Once, ended: Once) -> None:
        try:
            self._keep(closed, loaded)
        finally:
            loaded.set()
            ended.set()

    def _keep(self, closed: Once, loaded: Once) -> None:
        process = os.getpid()
        try:
            path, lock = self._lock()
        except OSError as error:
            loaded.set()
            self._log(logging.WARNING, 'the cache is not saved in %s: %s' % (
                self._directory, error.strerror))
            return
        try:
            self._load(path)
            self._written = self._state()
            loaded.set()
            pause = LOOK
            while not wait_in_background(closed, pause) and os.getpid() == process:
                if self._is_due():
                    pause = max(LOOK, self._save(path) / COST)
            # A greenlet continues in a child process, but the file is still the parent's.
            if os.getpid() == process and self._state() != self._written:
                self._save(path)
        except StorageClosed:
            pass
        except Exception:
            self._log(logging.ERROR, 'the cache is no longer being saved', exc_info=True)
        finally:
            os.close(lock)
            del _taken[process, path]

    def _lock(self) -> tuple[str, int]:
        """Lock the first free file; return its path and the lock's descriptor, or raise OSError.  A
        child does not inherit this kind of lock, which excludes only other processes."""
        makedirs_as_owner(self._directory)
        reason = OSError(0, 'too many processes have a file there')
        for number in range(1, SLOTS + 1):
            path = os.path.join(self._directory, '%s-%d.cache' % (self._name, number))
            if is_root_a_guest(path + '.lock'):
                continue                # neither user would load what the other has saved
            key = os.getpid(), path
            if _taken.setdefault(key, self) is not self:
                continue
            try:
                lock = os.open(path + '.lock', os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
                try:
                    fcntl.lockf(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    return path, lock
                except BlockingIOError:
                    os.close(lock)
            except PermissionError as error:
                reason = error          # this file is another user's, or all are
            except BaseException:
                del _taken[key]
                raise
            del _taken[key]
        raise reason

    # -- reading ----------------------------------------------------------------------------
    def _load(self, path: str) -> None:
        try:
            with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW), 'rb') as file:
                if os.fstat(file.fileno()).st_uid != os.geteuid():
                    raise Unusable('it belongs to another user')    # pickles are unsafe
                self._access.repeat(self._add_saved, file)
        except FileNotFoundError:
            return
        except StorageClosed:
            raise
        except (OSError, Unusable, NEOStorageError) as error:
            self._log(logging.WARNING, 'starting with %d cached objects; could not load all of %s:'
                                       ' %s' % (len(self._access.core.cache), path, reason(error)))
        else:
            self._log(logging.INFO, 'starting with %d cached objects, from %s' % (
                len(self._access.core.cache), path))

    def _add_saved(self, session: Session, file: BinaryIO) -> None:
        file.seek(0)
        blocks = read(file)
        as_of = AsOf(*next(blocks))
        changed = session.run(self._revalidate, session.core, as_of)
        for block in blocks:
            if self._closed.is_set():
                raise StorageClosed('the storage is closed')
            if session.call(session.core.add_saved, changed, block):
                continue
            changed = session.run(
                self._revalidate, session.core, as_of)      # the client has forgotten changes
            if not session.call(session.core.add_saved, changed, block):
                raise Unusable('too much has changed since it was saved')

    def _revalidate(self, core: Client, as_of: AsOf) -> Any:
        self._revalidation = core.revalidate(as_of)
        if self._closed.is_set():
            self._cancel_revalidation(core)
        return self._revalidation

    def _cancel_revalidation(self, core: Client) -> None:
        """Cancel revalidation: the cluster may never answer, and Python waits for its threads."""
        if self._revalidation is not None:
            self._revalidation.fail(core, StorageClosed('the storage is closed'))

    # -- writing ----------------------------------------------------------------------------
    def _state(self) -> tuple[int, int]:
        """Return a value that changes with the cache and with the tid at which it is valid."""
        core = self._access.core
        return core.cache.added, core.heard

    def _is_due(self) -> bool:
        state, size = self._state(), len(self._access.core.cache)
        return state != self._written and (
            abs(state[0] - self._written[0]) > SHARE * size
            or time.monotonic() - self._when > LATEST)

    def _save(self, path: str) -> float:
        """Save the cache, and return the seconds that it took."""
        began, state = time.monotonic(), self._state()
        found = self._access.call(lambda core: core.cache_to_save())
        if found is not None:
            new = path + '.new'
            try:
                with suppress(FileNotFoundError):
                    os.unlink(new)
                with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), 'wb') as file:
                    write(file, self._blocks(*found))
                os.replace(new, path)
                self._logged = None
            except OSError as error:
                with suppress(OSError):
                    os.unlink(new)
                if self._logged != reason(error):
                    self._logged = reason(error)
                    self._log(logging.WARNING, 'the cache could not be saved in %s: %s' % (
                        path, self._logged))
            self._written, self._when = state, time.monotonic()
        return time.monotonic() - began

    def _blocks(self, as_of: AsOf, entries: list[Any]) -> Iterator[Any]:
        yield as_of
        saved, most, many = self._access.core.cache.saved, *BLOCK
        block: list[Any] = []
        size = 0
        for entry in entries:
            values = saved(entry, as_of.heard)
            if values is not None:
                block.append(values)
                size += len(values[4])
                if size >= most or len(block) >= many:
                    yield block
                    block, size = [], 0
                    wait_in_background(self._closed, PAUSE)
        if block:
            yield block
        yield ()

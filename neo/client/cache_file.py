"""The cache on disk, so that an application that was restarted does not begin with an empty one
(docs/design/client.md, "The cache on disk").

Each process has a file of its own, which it finds again: the first one that no other process has
locked.  A file is written anew as a whole, by a thread, and replaces the former one.  It is not
synced: what a crash has left is known by its checksums.
"""
import fcntl
import logging
import os
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from struct import Struct
from typing import Any, BinaryIO
from urllib.parse import quote
from zlib import crc32

from msgpack import packb, unpackb

from ..protocol.limits import MiB
from ..runtime.forks import is_master
from ..runtime.locks import Once
from .core.client import Client
from .core.reads.cache_refresh import AsOf
from .exception import NEOStorageError, StorageClosed

MAGIC = b'NEO client cache 1\n'         # with the version of the format
HEAD = Struct('>II')                    # of a block: its length and checksum
BLOCK = MiB, 1000                       # bytes and revisions: others wait that long for Python
PAUSE = 0.002                           # seconds for them after each block
SLOTS = 100                             # files of one name in one folder
OPENING = 0.5                           # seconds that an application waits for its cache, at most
CLOSING = 10.0                          # … and until it is written
LEAVING = 0.5                           # … and until others can have the file
LOOK = 60.0                             # seconds between two looks at how much has changed
SHARE = 0.25                            # of the cache that has changed is enough to write it …
LATEST = 3600.0                         # … and so is anything after so many seconds
COST = 0.01                             # at most this share of the time is spent with writing

_taken: dict[tuple[int, str], object] = {}      # (process, path) -> who has locked it there


class Unusable(Exception):
    """Why a file, or the rest of it, is not used."""


def reason(error: Exception) -> str:
    """… without the number, and the path, which is told anyway."""
    return getattr(error, 'strerror', None) or str(error)


# -- the format ---------------------------------------------------------------------------------
def write(file: BinaryIO, blocks: Iterable[Any]) -> None:
    """Each checksum depends on all blocks before; an empty block is the last one."""
    file.write(MAGIC)
    sum = 0
    for block in blocks:
        body = packb(block)
        sum = crc32(body, sum)
        file.write(HEAD.pack(len(body), sum))
        file.write(body)


def read(file: BinaryIO) -> Iterator[Any]:
    """The blocks, without the last one; Unusable."""
    if file.read(len(MAGIC)) != MAGIC:
        raise Unusable('it was not written by this version')
    sum, most = 0, file.seek(0, os.SEEK_END)
    file.seek(len(MAGIC))
    while True:
        head = file.read(HEAD.size)
        size, expected = HEAD.unpack(head) if len(head) == HEAD.size else (0, None)
        body = file.read(min(size, most))       # memory is taken for so much before it is read
        sum = crc32(body, sum)
        if sum != expected or not size or len(body) != size:
            raise Unusable('it is damaged')
        block = unpackb(body, use_list=False)
        if not block:
            return
        yield block


# -- the file of this process -------------------------------------------------------------------
class CacheFile:
    """Keeps the cache of `access`, that of an application named `client`, in a file in `folder`,
    from `begin_anew` on.  Who calls that closes it, also if it was interrupted."""

    def __init__(self, access: Any, folder: str, client: str, cluster: str, log: Any) -> None:
        if not isinstance(client, str) or not client or '/' in client or '\0' in client:
            raise ValueError('client must be a part of a file name, not %r' % client)
        self._access = access
        self._log = log
        with suppress(OSError):         # the current folder was removed
            folder = os.path.realpath(folder)           # one name for each: see `_taken`
        self._folder = folder
        self._name = '%s-%s' % (client, quote(cluster, safe=''))
        self._closed, self._loaded, self._ended = Once(), Once(), Once()
        self._ended.set()
        self._thread = threading.Thread()       # never started
        self._asked: Any = None         # the operation that tells what was changed

    def begin_anew(self) -> None:
        """Also in a child process, which gets another file, unless this was closed before."""
        self._loaded, self._ended = Once(), Once()
        if self._closed.is_set():
            self._ended.set()
            return
        self._written = 0, 0            # what `_state` was then …
        self._when = time.monotonic()   # … and when
        self._said: str | None = None   # why it can't be written
        self._thread = threading.Thread(target=self._serve, name='neo cache', daemon=True,
                                        args=(self._closed, self._loaded, self._ended))
        try:
            if not is_master():         # of uWSGI: workers must not be forked while threads run
                self._thread.start()
                return
        except RuntimeError:            # the process ends, or has too many
            pass
        self._ended.set()

    def wait(self) -> None:
        """… until the cache is there, but not for long."""
        if not self._ended.is_set():
            self._loaded.wait(OPENING)

    def close(self) -> None:
        """Write the cache, or load no more of it.  To be called before `access` is closed."""
        self._closed.set()
        if self._ended.is_set() or not self._is_elsewhere():
            return
        try:
            self._access.call(self._ask_no_more)
        except NEOStorageError:
            return      # a finalizer, or a signal handler: what it came between holds up the thread
        if self._ended.wait(CLOSING):
            self.leave()

    def leave(self) -> None:
        """The next storage gets the same file, also if this one was not loaded yet.  To be called
        when `access` is closed."""
        self._closed.set()              # `close` may have been interrupted
        if self._is_elsewhere():
            self._thread.join(LEAVING)

    def _is_elsewhere(self) -> bool:
        """Is there another thread to wait for?"""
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
                self._folder, error.strerror))
            return
        try:
            self._load(path)
            self._written = self._state()
            loaded.set()
            pause = LOOK
            while not closed.wait(pause) and os.getpid() == process:
                if self._is_due():
                    pause = max(LOOK, self._save(path) / COST)
            # A greenlet goes on in a child, where the file is still that of the parent.
            if os.getpid() == process and self._state() != self._written:
                self._save(path)
        except StorageClosed:
            pass
        except Exception:
            self._log(logging.ERROR, 'the cache is not saved any more', exc_info=True)
        finally:
            os.close(lock)
            del _taken[process, path]

    def _lock(self) -> tuple[str, int]:
        """The path of the first file that is free, and what keeps it locked; OSError.  A child does
        not inherit such a lock, and it counts for other processes only."""
        os.makedirs(self._folder, exist_ok=True)
        reason = OSError(0, 'too many processes have a file there')
        for number in range(1, SLOTS + 1):
            path = os.path.join(self._folder, '%s-%d.cache' % (self._name, number))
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
                reason = error          # another user's, or all are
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
                    raise Unusable('it belongs to another user')    # and has pickles
                self._access.repeat(self._take, file)
        except FileNotFoundError:
            return
        except StorageClosed:
            raise
        except (OSError, Unusable, NEOStorageError) as error:
            self._log(logging.WARNING, 'starting with %d cached objects, not with all of %s: %s' % (
                len(self._access.core.cache), path, reason(error)))
        else:
            self._log(logging.INFO, 'starting with %d cached objects, from %s' % (
                len(self._access.core.cache), path))

    def _take(self, session: Any, file: BinaryIO) -> None:
        file.seek(0)
        blocks = read(file)
        changed = session.run(self._revalidate, AsOf(*next(blocks)))
        for block in blocks:
            if self._closed.is_set():
                raise StorageClosed('the storage is closed')
            if not session.call(Client.add_saved, changed, block):
                raise Unusable('too much has changed meanwhile')

    def _revalidate(self, core: Client, as_of: AsOf) -> Any:
        self._asked = core.revalidate(as_of)
        if self._closed.is_set():
            self._ask_no_more(core)
        return self._asked

    def _ask_no_more(self, core: Client) -> None:
        """The cluster may never answer, and an interpreter can't end before its threads."""
        if self._asked is not None:
            self._asked.fail(core, StorageClosed('the storage is closed'))

    # -- writing ----------------------------------------------------------------------------
    def _state(self) -> tuple[int, int]:
        """Changes with the cache, and with what it is true of."""
        core = self._access.core
        return core.cache.added, core.heard

    def _is_due(self) -> bool:
        state, size = self._state(), len(self._access.core.cache)
        return state != self._written and (
            abs(state[0] - self._written[0]) > SHARE * size
            or time.monotonic() - self._when > LATEST)

    def _save(self, path: str) -> float:
        """Gives the seconds that it took."""
        began, state = time.monotonic(), self._state()
        found = self._access.call(Client.cache_to_save)
        if found is not None:
            new = path + '.new'
            try:
                with suppress(FileNotFoundError):
                    os.unlink(new)
                with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), 'wb') as file:
                    write(file, self._blocks(*found))
                os.replace(new, path)
                self._said = None
            except OSError as error:
                with suppress(OSError):
                    os.unlink(new)
                if self._said != reason(error):
                    self._said = reason(error)
                    self._log(logging.WARNING, 'the cache could not be saved in %s: %s' % (
                        path, self._said))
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
                    self._closed.wait(PAUSE)
        if block:
            yield block
        yield ()

"""Including the blobs that the cluster keeps in a bucket: each content is downloaded once."""
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from threading import Lock
from typing import NamedTuple

from ...bucket.names import Reference
from ...bucket.prefix import BucketClient
from ...bucket.tasks import Task
from ...client.blobs import record as blob_record
from ...client.exception import BrokenData, MissingObject
from ...protocol.limits import MiB
from ..medium.interface import NewFile
from ..store.contents import Additions
from ..store.entries import LOST, REFERENCED, STORED_BLOB, Entry
from ..store.errors import BackupError
from ..store.file_writer import CHECKPOINT
from .pauses import Cancelled

AT_ONCE = 16                    # downloads
WINDOW = 16 * MiB               # bytes of one object that `BucketClient.read` has in memory
MEMORY = 3 * WINDOW             # … and of all
TRIES = 2                       # readings of a file in which an object must fail to count as lost


class Vanished(Exception):
    """An object is missing or corrupt.  A pack may have removed its record meanwhile, or it was
    damaged on the way: read the file again."""


class Download(NamedTuple):
    tid: int
    oid: int
    size: int
    reference: Reference
    task: Task[NewFile | None]


class Downloads:
    """Adds contents to one file.  `client(id)` returns the client of a bucket.  Each download calls
    `worked(tid)` after a piece, and `waiting(tid)` is called while one keeps the file waiting.

    `failures` counts the readings in which each object was missing or corrupt.  If the cluster
    still names it in a later one, no pack explains that.  With `may_lack`, it is then recorded as
    LOST, and `lost` has the tid, oid and reference."""

    def __init__(self, additions: Additions, client: Callable[[bytes], BucketClient],
                 worked: Callable[[int], None], waiting: Callable[[int], None],
                 failures: dict[Reference, int], may_lack: bool) -> None:
        self._additions, self._client = additions, client
        self._worked, self._waiting = worked, waiting
        self._failures, self._failed_before = failures, failures.copy()
        self._may_lack, self._has_failed = may_lack, False
        self.lost: list[tuple[int, int, Reference]] = []
        self._running: deque[Download] = deque()
        self._unsaved = 0               # bytes
        self._lock, self._is_closed = Lock(), False

    def including(self, tid: int, entries: Iterable[Entry]) -> Iterator[Entry]:
        """Yield the entries of a transaction without REFERENCED ones.  Call `finish` before the
        file is added."""
        for entry in entries:
            if entry[0] == REFERENCED:
                reference = blob_record.parse(entry[4]).reference
                if self._failed_before.get(reference, 0) < TRIES:
                    self.start(tid, entry[1], reference, entry[6])
                    entry = STORED_BLOB, *entry[1:]
                else:
                    self.lost.append((tid, entry[1], reference))
                    self._additions.added += entry[6]   # the file ends where it did before
                    entry = LOST, *entry[1:]
            yield entry

    def start(self, tid: int, oid: int, reference: Reference, size: int) -> None:
        """Begin to add the content of this blob."""
        if self._additions.expect(reference.digest):
            self._additions.added += size
            while len(self._running) >= AT_ONCE or min(size, WINDOW) + sum(
                    min(download.size, WINDOW) for download in self._running) > MEMORY:
                self._collect()
            client = self._client(reference.bucket)
            client.prepare()
            self._running.append(Download(tid, oid, size, reference, Task(partial(
                self._download, tid, client, reference, size))))

    def _download(self, tid: int, client: BucketClient, reference: Reference,
                  size: int) -> NewFile | None:
        """Return a new content file, or None if the directory has an intact one."""
        contents = self._additions.contents
        if contents.is_usable(reference.digest, size) and contents.is_intact(
                reference.digest, size):
            return None
        content = self._additions.new()

        def write(data: bytes, is_last: bool) -> NewFile:
            with self._lock:
                if self._is_closed:
                    raise Cancelled
                return content.write(data, is_last)
        file = None
        try:
            for piece in read_object(client, reference, size):
                file = write(piece, False)
                self._worked(tid)
        except (MissingObject, BrokenData):
            with self._lock:
                if file is not None and not self._is_closed:
                    self._additions.discard(file)
            raise
        return write(b'', True)

    def _collect(self) -> None:
        tid, oid, size, reference, task = self._running.popleft()
        try:
            file = task.result(partial(self._waiting, tid))
        except (MissingObject, BrokenData) as error:
            failures = self._failed_before.get(reference, 0) + 1
            if failures == TRIES and not self._may_lack:
                raise BackupError('cannot back up blob %#x of transaction %#018x: %s. Run `neoctl'
                                  ' blobs check` and repair it; if the file is lost, use'
                                  ' --lost-blobs' % (oid, tid, error))
            self._failures[reference], self._has_failed = failures, True
            if not self._may_lack:
                raise Vanished
            return                      # one reading finds all the failures of the file
        if file is not None:
            self._additions.workers.submit(self._additions.keep, file, reference.digest, size)
            self._unsaved += size
            if self._unsaved >= CHECKPOINT:     # an interrupted backup need not download them again
                self._additions.publish()
                self._unsaved = 0

    def finish(self) -> None:
        """Wait for all downloads.  Raises Vanished, or an error of the bucket."""
        while self._running:
            self._collect()
        if self._has_failed:
            self._additions.publish()   # the next reading need not download the others again
            raise Vanished
        for _, _, reference in self.lost:
            self._failures.pop(reference, None)         # it may be repaired before the next file

    def close(self) -> None:
        """Abandon the remaining downloads, without waiting for a store that may be away."""
        with self._lock:
            self._is_closed = True


def read_object(client: BucketClient, reference: Reference, size: int) -> Iterator[bytes]:
    """Yield the bytes of a blob.  Raises MissingObject, or BrokenData before the last piece."""
    held, found = b'', 0
    for piece in client.read(reference):
        if held:
            yield held
        held, found = piece, found + len(piece)
    if found != size:
        raise BrokenData('%s has %d bytes instead of %d' % (client.url(reference.key), found, size))
    if held:
        yield held

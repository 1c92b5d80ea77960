"""Moving blobs to where `blob-store` says, by new revisions (docs/design/operators.md)."""
import os
import time
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from tempfile import TemporaryDirectory
from typing import Any

from transaction.interfaces import TransientError
from ZODB.Connection import TransactionMetaData
from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64

from ...bucket.content import measure
from ...bucket.names import Reference
from ...bucket.prefix import BucketClient
from ...bucket.tasks import Scope, Task
from ...client.Storage import Storage
from ...client.blobs.buckets import Target, target_of
from ...client.blobs.directory import discard
from ...client.blobs.moved import DESCRIPTION, USER
from ...client.exception import BrokenData, BucketUnavailable, MissingObject, OutcomeUnknown
from ...protocol.limits import MiB
from .references import BlobRevision, between, current

BATCH_BLOBS, BATCH_BYTES = 100, 64 * MiB        # a transaction ends at either
AT_ONCE = 8                     # blobs in transfer
ATTEMPTS = 5                    # of a transaction
PASSES = 3                      # open transactions may still write to the old place
LISTED = 100                    # unreadable blobs that are named


@dataclass
class Tally:
    """Numbers and bytes of revisions, by their place."""
    blobs: Counter[bytes | None] = field(default_factory=Counter)
    sizes: Counter[bytes | None] = field(default_factory=Counter)

    def add(self, revisions: Iterable[BlobRevision]) -> 'Tally':
        for revision in revisions:
            self.blobs[revision.place] += 1
            self.sizes[revision.place] += revision.size
        return self

    def __sub__(self, other: 'Tally') -> 'Tally':
        return Tally(self.blobs - other.blobs, self.sizes - other.sizes)


class Move:
    """`storage` must have a blob directory of its own.  `rate` is in bytes per second, or 0.
    `progress` is called with the bytes that are done, and their total."""

    def __init__(self, storage: Storage, rate: float = 0,
                 progress: Callable[[int, int], None] = lambda done, total: None) -> None:
        self._storage, self._rate, self._progress = storage, rate, progress
        self._cluster = storage.internals
        self.moved, self.left = Tally(), Tally()
        self.unreadable: dict[int, str] = {}    # oid -> why

    def count(self) -> None:
        """Set `left` to the current revisions that have to move."""
        self.left = Tally().add(self._current())

    def older(self) -> Tally:
        """Return the revisions that belong elsewhere, and are no longer current."""
        revisions = between(self._cluster, 0, self._cluster.sync() + 1)
        return Tally().add(filter(self._is_misplaced, revisions)) - self.left

    def run(self) -> None:
        """Move the blobs.  `left` then has those that could not be moved."""
        self.count()
        for _ in range(PASSES):
            if self.left.blobs.total() <= len(self.unreadable):
                return
            done, total = 0, self.left.sizes.total()
            self._progress(done, total)
            movable = (blob for blob in self._current() if blob.oid not in self.unreadable)
            for batch in _batches(movable):
                began, size = time.monotonic(), sum([blob.size for blob in batch])
                self._move(batch)
                done += size
                self._progress(done, total)
                if self._rate:
                    time.sleep(max(0.0, began + size / self._rate - time.monotonic()))
            self.count()

    # -- finding ----------------------------------------------------------------------------------
    def _current(self) -> Iterator[BlobRevision]:
        return filter(self._is_misplaced, current(self._cluster))

    def _is_misplaced(self, blob: BlobRevision) -> bool:
        target = target_of(self._cluster.table(), blob.size)
        is_lost = blob.place and self._cluster.blobs.buckets.is_forgotten(blob.place)
        return blob.place != (target and target.bucket.id) and not is_lost

    # -- one transaction --------------------------------------------------------------------------
    def _move(self, batch: list[BlobRevision]) -> None:
        """Commit the batch.  A repetition skips the blobs that have a newer revision by then."""
        for attempt in range(1, ATTEMPTS + 1):
            try:
                if self._commit(batch):
                    return
            except (TransientError, OutcomeUnknown) as error:
                if attempt == ATTEMPTS or isinstance(error, BucketUnavailable) and attempt > 1:
                    raise
            self._cluster.sync()

    def _commit(self, batch: list[BlobRevision]) -> bool:
        """Return False after a conflict.  No blob is locked until all contents are transferred."""
        storage, transaction = self._storage, TransactionMetaData(USER, DESCRIPTION)
        storage.tpc_begin(transaction)
        try:
            commit = self._cluster.commits.commit_for(transaction)
            with TemporaryDirectory(dir=storage.temporaryDirectory(),
                                    ignore_cleanup_errors=True) as directory:
                ready = self._prepared(batch, directory, commit.pin_table)
                wraps = [self._cluster.blobs.upload(transaction, p64(blob.oid), path)
                         for blob, path in ready]
            # A transfer is long, and one conflict would waste all of it.
            self._cluster.sync()
            stored = []
            for (blob, _), wrap in zip(ready, wraps):
                if (data := self._pickle(blob)) is not None:
                    self._cluster.commits.store(transaction, p64(blob.oid), p64(blob.tid), data,
                                                wrap)
                    stored.append(blob)
            # Unlike tpc_vote, this does not try to resolve a conflict by loading the pickle.
            if not stored or commit.collect_votes():
                return not stored
            storage.tpc_vote(transaction)
            tid = u64(storage.tpc_finish(transaction))
        finally:
            storage.tpc_abort(transaction)
        for blob, _ in ready:
            discard(self._cluster.blobs.place(blob.oid, tid))
        self.moved.add(stored)
        return True

    def _prepared(self, batch: list[BlobRevision], directory: str,
                  table: Callable[[], Any]) -> list[tuple[BlobRevision, str]]:
        """Return each blob that can move, with its file in `directory`."""
        scope, waiting, ready = Scope(), deque(batch), []
        running = deque[tuple[BlobRevision, Task[str | None]]]()
        try:
            while waiting or running:
                while waiting and len(running) < AT_ONCE:
                    blob = waiting.popleft()
                    running.append((blob, Task(partial(
                        self._prepare, blob, directory, target_of(table(), blob.size), scope))))
                blob, task = running.popleft()
                try:
                    if path := task.result(table):
                        ready.append((blob, path))
                except (BrokenData, MissingObject) as error:
                    if len(self.unreadable) >= LISTED:
                        raise
                    self.unreadable[blob.oid] = str(error)
        finally:
            scope.cancel()
        return ready

    def _prepare(self, blob: BlobRevision, directory: str, target: Target | None,
                 scope: Scope) -> str | None:
        """Fetch a blob, unless it has changed.  If it goes to a bucket, upload it and read it back:
        a pack will remove the original."""
        if self._pickle(blob) is None:
            return None
        path = os.path.join(directory, '%x' % blob.oid)
        try:                            # the cache would evict a large file during its upload
            os.rename(self._storage.loadBlob(p64(blob.oid), p64(blob.tid)), path)
        except POSKeyError:
            return None
        if target is not None:
            _upload(self._cluster.blobs.buckets.client_of(target.bucket), target, path, scope)
        return path

    def _pickle(self, blob: BlobRevision) -> bytes | None:
        """Return the data of this revision, or None if it is no longer current."""
        with suppress(POSKeyError):
            data, serial = self._storage.load(p64(blob.oid))
            if u64(serial) == blob.tid:
                return bytes(data)
        return None


def _upload(client: BucketClient, target: Target, path: str, scope: Scope) -> None:
    with open(path, 'rb', 0) as file:
        content = measure(file, scope.check)

        def upload(reference: Reference) -> None:
            client.upload(reference, file, content, scope)
            for _ in client.read(reference):
                scope.check()
        store = partial(client.store, content.digest, content.size, target.generation, upload,
                        scope, verified=())
        try:
            store()
        except BrokenData:              # it may have been damaged only on the way
            store()


def _batches(blobs: Iterable[BlobRevision]) -> Iterator[list[BlobRevision]]:
    batch, size = [], 0
    for blob in blobs:
        batch.append(blob)
        size += blob.size
        if len(batch) == BATCH_BLOBS or size >= BATCH_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch

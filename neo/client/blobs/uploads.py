"""The uploads of one transaction or import batch.

An object is safe from deletion only if its record is committed by a transaction whose table has the
Target under which the object was found or uploaded (docs/design/buckets.md)."""
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import IO, Any

from ...bucket.content import Content, FileChanged, measure
from ...bucket.names import Reference
from ...bucket.tasks import Scope, Task
from ...protocol.types import Record
from ..commit.procedure import Commit
from ..exception import NEOStorageError, TransactionFailed
from .buckets import Target, target_of
from .record import wrap_reference

BLOBS_AT_ONCE = 8
REMEMBERED = 50_000             # objects that need not be verified again

Opener = Callable[[], AbstractContextManager[IO[bytes]]]    # of a regular file


class Uploads:
    """`blobs` is the storage's Blobs.  `tick` is called now and then during a wait.  If it
    `verifies`, an existing object is read completely before it is reused: the source of a copy is
    often discarded afterwards."""

    def __init__(self, blobs: Any, tick: Callable[[], object] = int,
                 verifies: bool = False) -> None:
        self._verified = set[Reference]() if verifies else None
        self._blobs, self._tick = blobs, tick
        self._scope = Scope()
        self._last: dict[tuple[Target, bytes], Task[Reference]] = {}    # oldest first

    def start(self, target: Target, digest: bytes, size: int, open_file: Opener,
              content: Content | None = None) -> Task[Reference]:
        """Begin to store this content.  The file is opened only if it has to be uploaded."""
        if (target, digest) in self._last:
            return self._last[target, digest]
        client, scope = self._blobs.buckets.client_of(target.bucket), self._scope
        client.prepare()

        def upload(reference: Reference) -> None:
            try:
                with open_file() as file:
                    found = content or measure(file, scope.check)
                    if found.size != size:
                        raise FileChanged
                    client.upload(reference, file, found, scope)
            except OSError as error:
                raise NEOStorageError('the blob file cannot be read: %s' % error) from error

        def store() -> Reference:
            reference: Reference = client.store(digest, size, target.generation, upload, scope,
                                                self._verified)
            if self._verified is not None and len(self._verified) < REMEMBERED:
                self._verified.add(reference)
            return reference
        if len(self._last) >= BLOBS_AT_ONCE:
            oldest = next(iter(self._last))
            self.result(*oldest, self._last.pop(oldest))
        task = self._last[target, digest] = Task(store)
        return task

    def result(self, target: Target, digest: bytes, task: Task[Reference]) -> Reference:
        if not task.done.is_set():
            self._blobs.buckets.wait(target.bucket, digest, lambda: task, self._tick)
        return task.result()

    def close(self) -> None:
        """Cancel the uploads that are still in progress."""
        self._scope.cancel()
        self._tick = int                # a failed upload would keep the transaction through it


class StoredBlob:
    """A blob file of an open transaction."""

    def __init__(self, path: str, content: Content) -> None:
        self.open: Opener = lambda: open(path, 'rb', 0)
        self.content = content
        self.target: Target
        self.task: Task[Reference]      # that stores it under this target
        self.reference: Reference       # in its last record
        self.records: tuple[Record, Record] | None = None       # of the pickle, and of the blob

    def wrap(self, pickle: Record) -> Record:
        """Return the record of the blob, from that of its pickle."""
        self.records = pickle, wrap_reference(pickle, self.content.size, self.reference)
        return self.records[1]


class TransactionUploads:
    """Records are stored at once, with the name that an upload would have.  `complete` corrects
    them before each vote."""

    def __init__(self, blobs: Any, commit: Commit) -> None:
        self._commit = commit
        self._uploads = Uploads(blobs, self._commit.pin_table, verifies=bool(commit.imposed))
        self._blobs: list[StoredBlob] = []

    def add(self, path: str, target: Target) -> StoredBlob:
        """Begin to upload a file."""
        with open(path, 'rb', 0) as file:
            blob = StoredBlob(path, measure(file, self._commit.pin_table))
        blob.reference = Reference(target.bucket.id, blob.content.digest, target.generation)
        self._start(blob, target)
        self._blobs.append(blob)
        return blob

    def _start(self, blob: StoredBlob, target: Target) -> None:
        content = blob.content
        blob.task = self._uploads.start(target, content.digest, content.size, blob.open, content)
        blob.target = target

    def complete(self) -> None:
        """Wait until the store has all blobs.  If the transaction has begun again under another
        Target, their objects are looked up again: they may have been deleted in between."""
        commit = self._commit
        commit.flush()
        stored = commit.transaction.records
        target = target_of(commit.pin_table())
        blobs = [blob for blob in self._blobs       # unless a later record has replaced its own
                 if blob.records and (record := stored.get(blob.records[1].oid))
                 and record.data is blob.records[1].data]
        if not blobs:
            return
        if target is None:
            raise TransactionFailed('the `blob-store` setting changed during the transaction')
        for blob in blobs:
            if blob.target != target:
                self._start(blob, target)
        for blob in blobs:
            reference = self._uploads.result(target, blob.content.digest, blob.task)
            if reference != blob.reference:
                assert blob.records is not None
                blob.reference = reference
                pickle = blob.records[0]
                base = stored[pickle.oid].base          # a replacement of garbage has changed it
                # A flush here could begin another attempt, under another Target.
                commit.transaction.buffer.append(blob.wrap(pickle._replace(base=base)))

    def ended(self, tid: int | None) -> None:
        self._uploads.close()

"""The blobs of an import that go to a bucket.

They are uploaded before their batch begins, so that a long upload delays no table change.  The
batch then begins only if the table still has the same Target."""
import io
import shutil
import tempfile
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, IO, Protocol

from ...bucket.content import BLOCK, FileChanged, measure
from ...bucket.names import Reference
from ...bucket.tasks import Task
from ...cluster.table.partition_table import PartitionTable
from ..core.operation import Member
from .buckets import Target, target_of
from .uploads import BLOBS_AT_ONCE, Uploads


class Source(Protocol):
    """What an upload needs of a ForeignBlob."""

    open: Callable[[], IO[bytes]]
    size: int
    sha256: bytes | None


class Placed:
    """The uploads of one batch, begun under `table`."""

    def __init__(self, table: PartitionTable) -> None:
        self.table = table
        self.tasks: dict[int, Task[Reference]] = {}     # by the id of the ForeignBlob
        self.error: Exception | None = None             # why not all could begin

    @property
    def is_done(self) -> bool:
        return all(task.done.is_set() for task in self.tasks.values())

    def is_suitable(self, table: PartitionTable) -> bool:
        """Return whether a transaction with this table may name the uploaded objects."""
        return not self.tasks or target_of(table) == target_of(self.table)

    def reference(self, blob: Source) -> Reference | None:
        """Return the object of a blob, or None if the blob belongs in the cluster."""
        if self.error is not None:
            raise self.error
        task = self.tasks.get(id(blob))
        return None if task is None else task.result()


class ImportUploads(Uploads):

    def ahead(self, core: Member, batches: Iterable[list[Any]]) -> Iterator[
            tuple[list[Any], Placed]]:
        """Yield each batch once its uploads have ended; those of the next ones continue."""
        waiting = deque[tuple[list[Any], Placed]]()
        for batch in batches:
            waiting.append((batch, self.place(core.table, batch)))
            while waiting and (len(waiting) == BLOBS_AT_ONCE or waiting[0][1].is_done
                               or waiting[-1][1].error):
                yield self._finished(core, *waiting.popleft())
        while waiting:
            yield self._finished(core, *waiting.popleft())

    def _finished(self, core: Member, batch: list[Any], placed: Placed) -> tuple[
            list[Any], Placed]:
        """Wait for the uploads.  After a pack, some back-pointers need their blobs too."""
        while True:
            for task in placed.tasks.values():
                task.wait()
            if placed.table.packed == core.table.packed:
                return batch, placed
            placed = self.place(core.table, batch)

    def place(self, table: PartitionTable, batch: list[Any]) -> Placed:
        """Begin the uploads of a batch of `Storage.import_transactions`."""
        placed = Placed(table)
        try:
            for blob in _new_blobs(batch, table.packed) if target_of(table) else ():
                target = target_of(table, blob.size)
                if target is not None:
                    placed.tasks[id(blob)] = self._start_blob(target, blob)
        except Exception as error:      # the batches before this one are still imported
            placed.error = error
        return placed

    def _start_blob(self, target: Target, blob: Source) -> Task[Reference]:
        open_file, content = partial(self._regular, blob), None
        if blob.sha256 is None:
            with open_file() as file:
                content = measure(file)
            if content.size != blob.size:
                raise FileChanged
            blob.sha256 = content.digest
        return self.start(target, blob.sha256, blob.size, open_file, content)

    @contextmanager
    def _regular(self, blob: Source) -> Iterator[IO[bytes]]:
        with blob.open() as file:
            if isinstance(getattr(file, 'raw', file), io.FileIO) and file.seekable():
                yield file
                return
            with tempfile.TemporaryFile(dir=self._blobs.folder.temporary()) as copy:
                shutil.copyfileobj(file, copy, BLOCK)
                copy.flush()
                yield copy


def _new_blobs(batch: list[Any], packed: int) -> Iterator[Source]:
    """Yield the blobs that are not stored as back-pointers."""
    for _, _, _, _, _, records, *rest in batch:
        blobs = rest and rest[0]
        for oid, data, data_tid in records if blobs else ():
            if oid in blobs and data is not None and (data_tid is None or data_tid <= packed):
                yield blobs[oid]

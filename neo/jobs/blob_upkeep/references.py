"""The scan that finds the revisions whose blobs are in a bucket."""
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import takewhile
from typing import Any, NamedTuple

from ...client.blobs import record as blob_record
from ...client.blobs.bucket.names import Reference
from ...client.core.client import Client
from ...client.history.all_copies import by_storage
from ...client.history.iteration import Asked, Objects, Revisions, chunks, merged
from ...protocol.checksum import matches
from ...protocol.types import CHUNKS, Encoding, StoredRecord


class InBucket(NamedTuple):
    reference: Reference
    size: int
    oid: int
    tid: int


class CurrentBlobs(Objects):

    def __call__(self, core: Client, partitions: tuple[int, ...], position: int) -> Any:
        return core.list_objects(partitions, position, core.last_tid + 1, True, True)


def has_blobs(storage: Any) -> bool:
    """Return whether any revision is a blob with data, in the cluster or in a bucket."""
    return bool(storage._history.has_chunks()
                or storage._blobs.buckets.are_in_use() and any(scan(storage)))


def scan(storage: Any, every_copy: bool = False, start: int = 0,
         on_page: Callable[[], object] = int) -> Iterator[InBucket]:
    """Yield every revision from tid `start` on that is in a bucket, in no particular order.

    The result covers all that was committed before the call, also if a pack meanwhile removes a
    revision that a later undo has brought back.  Raises BrokenData for an unreadable blob record.

    With `every_copy`, each readable copy is read, so revisions are repeated.  Another copy stands
    in for a storage that is down."""
    access = storage._access
    while True:
        stop = access.run(lambda core: core.sync()) + 1
        yield from between(storage, start, stop, every_copy, on_page)
        if access.run(lambda core: core.sync()) < stop or access.core.table.packed < start:
            return
        start = stop


def between(storage: Any, start: int, stop: int, every_copy: bool = False,
            on_page: Callable[[], object] = int) -> Iterator[InBucket]:
    """Yield the revisions with start <= tid < stop.  Storages send only their blob records, within
    their background share."""
    history = storage._history
    readable = history.table().readable
    pages = partial(_pages, storage._access, start, stop)
    for found in [pages(None, history.groups())] if not every_copy else [
            pages(id, [storage._access.call(lambda core, own: core.group(own), partitions)])
            for id, partitions in by_storage(readable, range(len(readable))).items()]:
        for page in found:
            on_page()
            yield from _in_buckets(storage, page)


def current_records(storage: Any) -> Iterator[StoredRecord]:
    """Yield the current record of each blob, wherever its bytes are."""
    access = storage._access
    access.run(lambda core: core.sync())
    records = merged(partial(Asked, access), storage._history.groups(), CurrentBlobs(), 0)
    return takewhile(lambda record: record.oid < CHUNKS, records)


def current(storage: Any) -> Iterator[InBucket]:
    """Yield the current revisions that are in a bucket, by oid."""
    return _in_buckets(storage, current_records(storage))


def _in_buckets(storage: Any, records: Iterable[StoredRecord]) -> Iterator[InBucket]:
    for record in records:
        if record.encoding == Encoding.BLOB and record.data is not None:
            blob = (blob_record.parse(record.data) if matches(record.data, record.checksum)
                    else storage._reads.blob(record.oid, record.tid))
            if blob.reference is not None:
                yield InBucket(blob.reference, blob.size, record.oid, record.tid)


def _pages(access: Any, start: int, stop: int, id: str | None,
           groups: list[tuple[int, ...]]) -> Iterator[list[StoredRecord]]:
    if start < stop:
        yield from chunks(access, Revisions(stop, background=True, storage=id, blobs=True), groups,
                          (start, None))

"""The scans that find the revisions of blobs."""
from collections.abc import Callable, Iterable, Iterator
from itertools import takewhile
from typing import Any, NamedTuple

from ...client.blobs import record as blob_record
from ...client.core.client import Client
from ...client.history.iteration import Objects, Revisions, chunks
from ...client.internals import Internals
from ...client.packing import index
from ...protocol.checksum import matches
from ...protocol.types import CHUNKS, Encoding, StoredRecord


class BlobRevision(NamedTuple):
    reference: Any              # a Reference, or None if the bytes are in the cluster
    size: int
    oid: int
    tid: int

    @property
    def place(self) -> bytes | None:
        """The id of its bucket."""
        return self.reference and self.reference.bucket


class CurrentBlobs(Objects):

    def __call__(self, core: Client, partitions: tuple[int, ...], position: int) -> Any:
        return core.list_objects(partitions, position, core.last_tid + 1, True, True)


def has_blobs(cluster: Internals) -> bool:
    """Return whether any revision is a blob with data, in the cluster or in a bucket."""
    return cluster.history.has_chunks() or cluster.blobs.buckets.are_in_use() and any(scan(cluster))


def scan(cluster: Internals, every_copy: bool = False, start: int = 0,
         on_page: Callable[[], object] = int) -> Iterator[BlobRevision]:
    """Yield every revision from tid `start` on that is in a bucket, in no particular order.

    The result covers all that was committed before the call, also if a pack meanwhile removes a
    revision that a later undo has brought back.  Raises BrokenData for an unreadable blob record.

    With `every_copy`, each readable copy is read, so revisions are repeated.  Another copy stands
    in for a storage that is down."""
    while True:
        stop = cluster.sync() + 1
        for revision in between(cluster, start, stop, every_copy, on_page):
            if revision.reference is not None:
                yield revision
        if cluster.sync() < stop or cluster.table().packed < start:
            return
        start = stop


def between(cluster: Internals, start: int, stop: int, every_copy: bool = False,
            on_page: Callable[[], object] = int) -> Iterator[BlobRevision]:
    """Yield the revisions with start <= tid < stop, wherever their bytes are.  Storages send only
    their blob records, within their background share."""
    if start >= stop:
        return
    if every_copy:
        sources = {storage: [cluster.access.call(lambda core, own: core.group(own), partitions)]
                   for storage, partitions in index.every_copy(cluster.history)}
    else:
        sources = {None: cluster.history.groups()}
    for storage, groups in sources.items():
        fetch = Revisions(stop, background=True, storage=storage, blobs=True)
        for page in chunks(cluster.access, fetch, groups, (start, None)):
            on_page()
            yield from _parse(cluster, page)


def current(cluster: Internals) -> Iterator[BlobRevision]:
    """Yield the current revision of each blob by oid, wherever its bytes are."""
    cluster.sync()
    records = cluster.scan(CurrentBlobs(), 0)
    return _parse(cluster, takewhile(lambda record: record.oid < CHUNKS, records))


def _parse(cluster: Internals, records: Iterable[StoredRecord]) -> Iterator[BlobRevision]:
    for oid, tid, encoding, expected, data, _ in records:
        if encoding == Encoding.BLOB and data is not None:
            if matches(data, expected):
                blob = blob_record.parse(data)
            else:
                blob = cluster.reads.blob(oid, tid)
            yield BlobRevision(blob.reference, blob.size, oid, tid)

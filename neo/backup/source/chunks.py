"""Reading records and the chunks of blobs ahead of their use, in other threads.  Chunks come from
reader processes, so that commits do not wait for them."""
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from itertools import chain, groupby, islice
from operator import attrgetter

from ...client.blobs import record as blob_record
from ...client.exception import BrokenData
from ...client.internals import Internals
from ...client.session.access import Session
from ...cluster.nodes.node import Peer
from ...protocol.checksum import matches
from ...protocol.limits import BLOB_CHUNK
from ...protocol.packets import ReadSnapshot
from ...protocol.types import Encoding, StoredRecord
from ..store.workers import ahead

BATCH = 8                       # full chunks that one thread reads at once
AHEAD = 2                       # batches
SMALL = 4096                    # bytes of the objects that a reader serves together
OVERHEAD = 4096                 # bytes that a record counts as, in addition to its data
BLOB = int(Encoding.BLOB)
Batch = Future[dict[int, bytes]]
# Records, and the first chunks of their blobs: the oids, and their data.
Part = tuple[list[StoredRecord], tuple[set[int], Batch | None]]


class ChunkReader:
    """`is_known(record)` returns whether a blob will probably not be read."""

    def __init__(self, cluster: Internals, is_known: Callable[[StoredRecord], bool]) -> None:
        self._cluster, self._is_known = cluster, is_known
        self._pool = ThreadPoolExecutor(AHEAD, 'neobackup chunks')
        self._receiver = ThreadPoolExecutor(1, 'neobackup records')
        # The first chunks of the blobs that `preview` is yielding.
        self._previewed: tuple[set[int], Batch | None] = set(), None

    def close(self) -> None:
        for pool in self._pool, self._receiver:
            pool.shutdown(wait=False, cancel_futures=True)

    def preview(self, records: Iterator[StoredRecord]) -> Iterator[StoredRecord]:
        """Yield the same records, and start to read the blobs among the next ones."""
        return chain.from_iterable(self._previewed_parts(records))

    def _previewed_parts(self, records: Iterator[StoredRecord]) -> Iterator[list[StoredRecord]]:
        parts = self._parts(records)
        following = next(parts, None)
        while following is not None:
            (found, self._previewed), following = following, next(parts, None)
            yield found

    def _parts(self, records: Iterator[StoredRecord]) -> Iterator[Part]:
        """Yield the same records in parts.  Another thread receives them."""
        portions = iter(lambda: _portion(records), [])
        for portion in ahead(self._receiver, portions, AHEAD):
            if BLOB not in map(attrgetter('encoding'), portion):
                yield portion, (set(), None)
                continue
            rest = iter(portion)
            while (part := self._next_records(rest))[0]:
                yield part

    def _next_records(self, records: Iterator[StoredRecord]) -> Part:
        found, size = [], 0
        large: list[int] = []
        small: list[int] = []
        for record in records:
            found.append(record)
            size += OVERHEAD + len(record.data or b'')
            if record.encoding == BLOB and record.data and not self._is_known(record):
                with suppress(BrokenData):      # whoever uses the record reports that
                    blob = blob_record.parse(record.data)
                    oids = small if blob.size <= SMALL else large
                    oids += islice(blob_record.oids_of(blob), BATCH)
                    size += min(blob.size, BATCH * BLOB_CHUNK) * bool(blob.runs)
            if size >= BATCH * BLOB_CHUNK:
                break
        return found, ({*large, *small},
                       self._submit(large, small, found[-1].tid) if large or small else None)

    def read(self, oids: Sequence[int], tid: int) -> Iterator[bytes]:
        """Yield the data of these chunks, which the announced transaction `tid` names.  The
        storages themselves serve whatever their readers omit.  Raises BrokenData."""
        coming: deque[tuple[Sequence[int], Batch]] = deque()
        previewed, first = self._previewed
        for start in range(0, len(oids), BATCH):
            batch = oids[start:start + BATCH]
            coming.append((batch, first if first and batch[0] in previewed
                           else self._submit(batch, (), tid)))
            if len(coming) > AHEAD:
                yield from self._complete(*coming.popleft(), tid)
        while coming:
            yield from self._complete(*coming.popleft(), tid)

    def _submit(self, large: Sequence[int], small: Sequence[int], tid: int) -> Batch:
        return self._pool.submit(_from_readers, self._cluster.access.current(), large, small, tid)

    def _complete(self, oids: Sequence[int], batch: Batch, tid: int) -> Iterator[bytes]:
        found = batch.result()
        for is_found, run in groupby(oids, found.__contains__):
            if is_found:
                yield from map(found.__getitem__, run)
            else:
                session = self._cluster.access.current()
                yield from self._cluster.reads.chunks(session, list(run), tid)


def _portion(records: Iterator[StoredRecord]) -> list[StoredRecord]:
    found, size = [], 0
    for record in records:
        found.append(record)
        size += OVERHEAD + len(record.data or b'')
        if size >= BATCH * BLOB_CHUNK:
            break
    return found


def _from_readers(session: Session, large: Sequence[int], small: Sequence[int],
                  tid: int) -> dict[int, bytes]:
    """Return the intact chunks by oid.  A chunk never changes, so any revision will do."""
    core, readers = session.core, session.readers
    table = core.table
    if table is None or tid > core.heard:
        return {}

    def served(oids: Sequence[int]) -> Iterator[tuple[Peer, int]]:
        for oid in oids:
            peer = core.links.for_reading(table, table.placement.of_oid(oid))
            if peer is not None and readers.serves(peer):
                yield peer, oid

    requests = [(peer, ReadSnapshot(tid + 1, oid, (), None)) for peer, oid in served(large)]
    together: dict[Peer, list[int]] = {}
    for peer, oid in served(small):
        together.setdefault(peer, []).append(oid)
    requests += [(peer, ReadSnapshot(tid + 1, None, tuple(oids), None))
                 for peer, oids in together.items()]
    return {oid: data for answer in readers.ask_all(requests) if answer is not None
            for oid, _, _, expected, data in answer.records if matches(data, expected)}

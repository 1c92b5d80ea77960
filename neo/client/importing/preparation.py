"""Converts a batch of `Storage.import_transactions` to the records that storages keep."""
from collections.abc import Iterator, Mapping, Sequence
from itertools import starmap
from operator import index
from typing import Any, Protocol

from ...bucket.names import Reference
from ...cluster.table.partition_table import PartitionTable
from ...protocol.checksum import record_checksum
from ...protocol.limits import BLOB_CHUNK
from ...protocol.types import CHUNKS, MAX_OID, Encoding, Record
from ..blobs import record as blob_record
from ..commit.part import pointer
from ..encoding.compression import Compressor
from ..encoding.records import check_metadata, checked_status, pack
from ..session.access import Session
from .import_batch import Prepared

Revisions = Sequence[tuple[int, Any, int | None]]       # oid, data and back-pointer


class Uploaded(Protocol):
    """The blobs of a batch that are in a bucket: see `Placed` in blobs/import_uploads.py."""

    table: PartitionTable

    def is_suitable(self, table: PartitionTable) -> bool: ...
    def reference(self, blob: Any) -> Reference | None: ...


def new_chunks(session: Session, size: int) -> tuple[int, ...]:
    return tuple(CHUNKS + session.run(session.core.new_oid) for _ in range(0, size, BLOB_CHUNK))


class Preparation:
    """Blob chunks and mapped data are streamed: they are read only as storages accept them."""

    def __init__(self, session: Session, compress: Compressor, uploaded: Uploaded) -> None:
        self._session = session
        self._compress = compress
        self._uploaded = uploaded
        self.streams: list[Iterator[Record]] = []
        self.streamed_oids: dict[int, tuple[int, ...]] = {}     # by tid

    def add(self, tid: int, status: str, user: bytes, description: bytes, extension: bytes,
            revisions: Revisions, blobs: Mapping[int, Any] | None = None) -> Prepared:
        """Return the transaction with those of its records that are not streamed."""
        tid = index(tid)
        metadata = bytes(user), bytes(description), bytes(extension)
        check_metadata(metadata, tid)

        def record_of(oid: int, data: Any, data_tid: int | None) -> Record:
            if data_tid is not None:
                data_tid = index(data_tid)
            record = pack(self._compress, index(oid), None, tid, data, data_tid)
            if blobs and record.oid in blobs and data is not None:
                return self._blob_record(tid, record, blobs[record.oid])
            return record

        records = []
        if _are_mapped(revisions):
            # The oids of all chunks must be known before the first record is sent.
            ready = {oid: record_of(oid, data, data_tid) for oid, data, data_tid in revisions
                     if blobs and oid in blobs}
            stream = (ready.get(oid) or record_of(oid, data, data_tid)
                      for oid, data, data_tid in revisions)
            self._stream(tid, tuple(oid for oid, _, _ in revisions), stream)
        else:
            records = list(starmap(record_of, revisions))
        return tid, checked_status(status), *metadata, records

    def _blob_record(self, tid: int, pickle: Record, blob: Any) -> Record:
        """Return the record of a ForeignBlob.  Send it again if a pack may remove its target."""
        if pickle.data_tid is not None and pickle.data_tid > self._uploaded.table.packed:
            return pointer(pickle)
        pickle = pickle._replace(data_tid=None)
        reference = self._uploaded.reference(blob)
        if reference is not None:
            return blob_record.wrap_reference(pickle, blob.size, reference)
        oids = new_chunks(self._session, blob.size)
        chunks = (Record(oid, None, tid, Encoding.CHUNK, record_checksum(data), data, None)
                  for oid, data in zip(oids, blob.chunks(), strict=True))
        self._stream(tid, oids, chunks)
        return blob_record.wrap(pickle, blob.size, BLOB_CHUNK, oids)

    def _stream(self, tid: int, oids: tuple[int, ...], records: Iterator[Record]) -> None:
        self.streamed_oids[tid] = self.streamed_oids.get(tid, ()) + oids
        self.streams.append(records)


def _are_mapped(revisions: Revisions) -> bool:
    """Return whether to stream them.  The core must see invalid or repeated oids at once."""
    if not any([type(data) is memoryview for _, data, _ in revisions]):
        return False
    oids = {oid for oid, _, _ in revisions}
    return len(oids) == len(revisions) and 0 <= min(oids) and max(oids) <= MAX_OID

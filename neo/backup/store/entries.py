"""A history as a stream of small entries, which is what files have, and as whole transactions.

*Logical* entries are what applications see.  `Directory.entries` and `Source.transactions` yield
them, and format 1 consists of them:

    TRANSACTION, tid, status, user, description, extension, oids    those that follow belong to it
    RECORD, oid, data, tid of the data      data None: a deletion
    BLOB, oid, data, tid of the data        its bytes follow …
    CHUNK, bytes                            … in any number of these
    REMOVED, oid                            a pack has removed that record: what came of it is void

*Stored* entries are what the cluster stores.  `Directory.stored_entries` and
`Source.stored_transactions` yield them, and later formats consist of them:

    METADATA, tid, ttid, status, user, description, extension, oids     a StoredMetadata
    STORED, oid, encoding, checksum, data, tid of the data
        data None: a deletion, also of a chunk (oid >= CHUNKS).  An undo has its data.
        A chunk has data only where a pack has brought it back.
    STORED_BLOB, oid, encoding, checksum, data, tid of the data, size, digest
        `data` is the blob's record, with its chunk oids or its object in a bucket.  With a
        `digest` (SHA-256), the bytes are in `Directory.contents`.  Otherwise they follow as CHUNK.
    REFERENCED, oid, encoding, checksum, data, tid of the data, size, digest
        a blob whose bytes are only in the bucket that its record names
    LOST, and the same fields
        a blob whose object was missing or corrupt.  Nothing pins it, but it may have been repaired.
        If its chunks were, it has NO_DIGEST, and what came of it before is void.
    CHUNK and REMOVED, as above

What comes from format 1 is not exact: the ttid is None, every encoding is PLAIN, and a blob has
only its pickle as `data`, and no size.

`Writer.add` takes both kinds.  It moves the CHUNKs of a STORED_BLOB into a content file.
`Directory.blobs` lists the blobs of a file without reading its entries.
"""
import mmap
import os
import tempfile
import weakref
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from hashlib import sha256
from itertools import chain
from typing import IO, Any, BinaryIO

from ...client.blobs.imports import ForeignBlob
from ...client.encoding.compression import decompress
from ...cluster.ids import without_chunks
from ...copying.sides import Past
from ...protocol.checksum import checksum
from ...protocol.limits import MiB
from ...protocol.types import CHUNKS, Encoding

TRANSACTION, RECORD, BLOB, CHUNK, REMOVED = range(5)
METADATA, STORED, STORED_BLOB, REFERENCED, LOST = range(5, 10)
STARTS = TRANSACTION, METADATA  # the entries that start a transaction
Entry = tuple[Any, ...]
NO_DIGEST = bytes(32)
IN_MEMORY = 4 * MiB             # bytes of the records of a transaction; more wait in a file
PAGE = 4096                     # oids


def logical(entries: Iterable[Entry],
            read: Callable[[Entry], Iterable[bytes]]) -> Iterator[Entry]:
    """Yield entries of either kind as logical ones.  `read(entry)` returns the bytes of a blob that
    has a digest."""
    for entry in entries:
        kind = entry[0]
        if kind == STORED:
            _, oid, encoding, _, data, data_tid = entry
            if oid < CHUNKS:
                yield RECORD, oid, data and decompress(encoding, data), data_tid
        elif kind == METADATA:
            yield TRANSACTION, entry[1], *entry[3:7], without_chunks(entry[7])
        elif kind in (STORED_BLOB, REFERENCED, LOST):
            _, oid, encoding, _, data, data_tid, _, digest = entry
            yield BLOB, oid, decompress(encoding, data), data_tid
            if digest is not None:
                for chunk in read(entry):
                    yield CHUNK, chunk
        else:
            yield entry


def stored(entries: Iterable[Entry]) -> Iterator[Entry]:
    """Yield entries of either kind as stored ones."""
    plain = int(Encoding.PLAIN)
    for entry in entries:
        kind = entry[0]
        if kind > BLOB:
            yield entry
        elif kind == TRANSACTION:
            yield METADATA, entry[1], None, *entry[2:]
        elif kind == RECORD:
            yield STORED, entry[1], plain, checksum(entry[2]), *entry[2:]
        else:
            yield STORED_BLOB, entry[1], plain, checksum(entry[2]), *entry[2:], None, None


class Oids:
    """A set of oids that takes about one bit for each."""

    def __init__(self) -> None:
        self._pages: dict[int, bytearray] = {}

    def __contains__(self, oid: int) -> bool:
        page = self._pages.get(oid // PAGE)
        return page is not None and bool(page[oid % PAGE // 8] >> oid % 8 & 1)

    def __iter__(self) -> Iterator[int]:
        for number, page in sorted(self._pages.items()):
            bits = int.from_bytes(page, 'little')
            yield from [number * PAGE + bit for bit in range(bits.bit_length()) if bits >> bit & 1]

    def add_objects(self, oids: Iterable[int]) -> None:
        """Add these oids, except those of chunks."""
        pages = self._pages
        for oid in oids:
            if page := pages.get(oid // PAGE):
                page[oid % PAGE // 8] |= 1 << oid % 8
            elif oid < CHUNKS:
                self.set(oid, True)

    def set(self, oid: int, is_in: bool) -> None:
        page = self._pages.get(oid // PAGE)
        if is_in:
            if page is None:
                page = self._pages[oid // PAGE] = bytearray(PAGE // 8)
            page[oid % PAGE // 8] |= 1 << oid % 8
        elif page is not None:
            page[oid % PAGE // 8] &= ~(1 << oid % 8)


class StreamedBlob(ForeignBlob):
    """A blob whose bytes stay in a file in `spool` while it is referenced.  Without a spool
    directory, it can only be compared."""

    def __init__(self, spool: str | None) -> None:
        self.size, self._hash = 0, sha256()
        self._path = None
        if spool is not None:
            file, self._path = tempfile.mkstemp(dir=spool)
            os.close(file)
            weakref.finalize(self, _remove, self._path)

    def add(self, chunk: bytes) -> None:
        self.size += len(chunk)
        self._hash.update(chunk)
        if self._path is not None:
            with open(self._path, 'ab') as file:
                file.write(chunk)

    def open(self) -> BinaryIO:
        assert self._path is not None
        return open(self._path, 'rb')

    def digest(self) -> bytes:
        return self._hash.digest()[:16]


def _remove(path: str) -> None:
    with suppress(FileNotFoundError):
        os.remove(path)


class Assembly:

    _blob: StreamedBlob                 # the last one

    def __init__(self, begun: Entry, spool: str, keeps_blobs: bool) -> None:
        self._begun, self._spool, self._keeps_blobs = begun, spool, keeps_blobs
        self._records: dict[int, Entry] = {}
        self._blobs: dict[int, StreamedBlob] = {}
        self._size = 0
        self._file: IO[bytes] | None = None
        self.removed: list[int] = []

    def add(self, entry: Entry) -> None:
        kind = entry[0]
        if kind == CHUNK:
            self._blob.add(entry[1])
        elif kind == REMOVED:
            self._records.pop(entry[1], None)
            self._blobs.pop(entry[1], None)
            self.removed.append(entry[1])
        else:
            _, oid, data, data_tid = entry
            self._size += len(data or b'')
            self._records[oid] = oid, self._spooled(data) if (
                data and self._size > IN_MEMORY) else data, data_tid
            if kind == BLOB:
                self._blob = self._blobs[oid] = StreamedBlob(
                    self._spool if self._keeps_blobs else None)

    def _spooled(self, data: bytes) -> slice:
        if self._file is None:
            self._file = tempfile.TemporaryFile(dir=self._spool)
        start = self._file.tell()
        return slice(start, start + self._file.write(data))

    def past(self) -> Past:
        """Return the transaction.  Spooled data is returned as memoryviews."""
        _, tid, status, user, description, extension, oids = self._begun
        records = self._records
        found = [*[records.pop(oid) for oid in oids if oid in records], *records.values()]
        if self._file is not None:
            with self._file as file:
                file.flush()
                view = memoryview(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ))
            found = [(oid, view[data] if type(data) is slice else data, data_tid)
                     for oid, data, data_tid in found]
        return Past(tid, status, user, description, extension, found, self._blobs)


def transactions(entries: Iterable[Entry], spool: str, keeps_blobs: bool = False) -> Iterator[
        tuple[Past, list[int]]]:
    """Yield each transaction with the oids of the records that a pack has removed.  Large data is
    kept in the directory `spool`.  Without `keeps_blobs`, blobs can only be compared."""
    assembly = None
    for entry in chain(entries, [(TRANSACTION,)]):
        try:
            if entry[0] != TRANSACTION:
                assert assembly is not None
                assembly.add(entry)
                continue
            if assembly is not None:
                yield assembly.past(), assembly.removed
        except OSError as error:
            error.filename = spool      # a full disk does not say which one it is
            raise
        assembly = Assembly(entry, spool, keeps_blobs)

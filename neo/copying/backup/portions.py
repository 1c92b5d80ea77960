"""The stored entries of a backup as the records and the metadata that a cluster is to store.  The
same Rules give the same digests, so that a restore can verify what an earlier run has stored."""
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from hashlib import sha256
from tempfile import SpooledTemporaryFile, TemporaryFile
from typing import IO, Any, NamedTuple

from ZODB.POSException import POSKeyError

from ...backup.store.entries import (CHUNK, IN_MEMORY, REMOVED, STORED, STORED_BLOB, Entry,
                                     writing_in)
from ...backup.store.errors import BackupError
from ...bucket.content import measure
from ...bucket.names import Reference
from ...client.blobs import record as blob_record
from ...client.blobs.buckets import target_of
from ...client.commit.part import RECORD_OVERHEAD
from ...client.encoding.compression import compressor, decompress
from ...client.importing.batcher import is_full
from ...cluster.ids import without_chunks
from ...cluster.records import digests
from ...cluster.table.blob_settings import bucket_of
from ...cluster.table.partition_table import PartitionTable
from ...history.records import PACKED
from ...protocol.checksum import NO_DATA, checksum, record_checksum
from ...protocol.limits import BLOB_CHUNK, MiB
from ...protocol.types import (CHUNKS, MAX_OID, REMOVED_BY_PACK, Encoding, Imported, Record,
                               StoredMetadata)
from ..cluster.restored import RestoredCluster
from .removals import Removals
from .source import BackupSource

_new = tuple.__new__            # of a named tuple, in half of the time


class Mismatch(Exception):
    """The target does not have a transaction as this restore would store it."""


class Rules(NamedTuple):
    """How a restore stores what it reads."""
    keeps_chunks: bool          # blobs keep their chunk oids
    for_standby: bool = False   # references to buckets stay, and so does packed metadata
    compress: str | None = None         # None: records keep their encoding


class Portion(NamedTuple):
    """Some records of a batch.  The last portion has the transactions."""
    records: list[Record]
    uploads: list[Callable[[], Record]]         # each waits for the record of a blob in a bucket
    described: list[tuple[StoredMetadata, Imported]]
    size: int
    digest: int
    position: int               # in the backup, after it
    highest: int                # oid, up to the last transaction

    def completed(self) -> 'Portion':
        """Wait for the uploads, and return the portion with their records."""
        records = [upload() for upload in self.uploads]
        return self._replace(records=self.records + records, uploads=[],
                             digest=self.digest + _digest(records))


class Content(NamedTuple):
    """The bytes of a blob."""
    size: int
    digest: bytes               # SHA-256
    read: Callable[[], Iterable[bytes]]
    path: str | None = None     # of a file that should have exactly these bytes


class Upload(NamedTuple):
    """A blob on its way to a bucket."""
    oid: int
    size: int
    wait: Callable[[], Record]


class Portions:
    """Converts a range of a backup.  If the target `has_them`, blobs that get new chunks or
    objects are taken to be where the target has them, so that the digests can be compared.
    A batch has the bytes of `scale` portions."""

    def __init__(self, source: BackupSource, target: RestoredCluster, rules: Rules,
                 removals: Removals, has_them: bool, scale: int) -> None:
        self._source = source
        self._stored = source.stored
        self._target_name = target.name
        self._rules = rules
        self._removals = removals
        self._has_them = has_them
        self._scale = scale
        self._compress = None if rules.compress is None else compressor(rules.compress)
        self._cluster = target.client.internals
        self._table = self._cluster.table()
        self._uploader = self._cluster.imports.uploads()
        self._uploads: list[Callable[[], Record]] = []
        self._records: list[Record] = []        # of this portion
        self._described: list[tuple[StoredMetadata, Imported]] = []     # of this batch
        self._size = self._batch_size = self._batch_records = 0
        self._written: list[int] = []           # the oids of this transaction

    def close(self) -> None:
        self._uploader.close()

    def is_suitable(self, table: PartitionTable) -> bool:
        """Return whether a transaction with this table may name the uploaded objects."""
        return self._rules.for_standby or target_of(table) == target_of(self._table)

    def read(self, after: int, last: int) -> Iterator[Portion]:
        """Yield the portions of the transactions above `after`, up to `last`."""
        for metadata, entries in self._stored.by_transaction(after, last):
            highest = self._removals.highest
            self._written = []
            removed: list[int] = []
            for record in self._converted(metadata.tid, entries, removed):
                if is_full(self._size, len(self._records)):
                    yield self._portion([])
                if type(record) is Upload:
                    self._uploads.append(record.wait)
                    self._count(record.oid, True, RECORD_OVERHEAD + record.size)
                else:
                    self._add(record)
            self._end(metadata, removed, highest)
            if is_full(self._batch_size // self._scale, self._batch_records, len(self._described)):
                yield self._last_portion()
        if self._described:
            yield self._last_portion()

    def _add(self, record: Record) -> None:
        oid, _, _, _, _, data, _ = record
        self._records.append(record)
        self._count(oid, data is not None, RECORD_OVERHEAD + len(data or b''))

    def _count(self, oid: int, exists: bool, size: int) -> None:
        if oid < CHUNKS:
            self._removals.see(oid, exists)
        self._written.append(oid)
        self._size += size
        self._batch_size += size

    def _end(self, metadata: StoredMetadata, removed: list[int], highest: int) -> None:
        tid, _, status, user, description, extension, oids = metadata
        for_standby = self._rules.for_standby
        lost = self._stored.lost_records.get(tid, ())
        removed += [oid for oid in lost if oid > highest]       # as in `BackupSource.transactions`
        for oid in self._removals.deletions(removed, MAX_OID if for_standby else highest):
            self._add(Record(oid, None, tid, REMOVED_BY_PACK if for_standby else Encoding.PLAIN,
                             NO_DATA, None, None))
        written = tuple(self._written)
        if not for_standby:
            # The cluster counts as packed only at the end: until then, nothing may seem lost.
            if removed or lost or not self._rules.keeps_chunks:
                absent = {*removed, *lost}.difference(written)
                oids = tuple([oid for oid in without_chunks(oids) if oid not in absent])
            if tid <= self._source.facts().packed:
                status = PACKED         # an undo would go back to what may be missing
        self._described.append((StoredMetadata(tid, 0, status, user, description, extension, oids),
                                Imported(tid, written)))
        size = RECORD_OVERHEAD + len(user) + len(description) + len(extension) + 9 * len(oids)
        self._size += size
        self._batch_size += size
        self._batch_records += len(written)

    def _portion(self, described: list[tuple[StoredMetadata, Imported]]) -> Portion:
        digest = _digest(self._records)
        digest += digests.of_metadata([metadata for metadata, _ in described])
        portion = Portion(self._records, self._uploads, described, self._size, digest,
                          self._stored.read_bytes, self._removals.highest)
        self._records = []
        self._uploads = []
        self._size = 0
        return portion

    def _last_portion(self) -> Portion:
        described = self._described
        self._described = []
        self._batch_size = self._batch_records = 0
        return self._portion(described)

    # -- records ----------------------------------------------------------------------------------
    def _converted(self, tid: int, entries: Iterator[Entry],
                   removed: list[int]) -> Iterator[Any]:
        """Yield the Records and Uploads of a transaction, and list what a pack has `removed`."""
        chunks: set[int] = set()
        entry = next(entries, None)
        while entry is not None:
            kind = entry[0]
            oid = entry[1]
            following = next(entries, None)
            if kind == STORED and oid < CHUNKS:
                yield self._record(tid, entry)
            elif kind == REMOVED:
                removed.append(oid)
            elif kind != STORED:
                with closing(Spool(self._source.spool)) as spool:
                    while following is not None and following[0] == CHUNK:
                        spool.add(following[1])
                        following = next(entries, None)
                    if following != (REMOVED, oid):
                        yield from _once(self._blob(tid, entry, spool), chunks)
            elif self._rules.keeps_chunks:
                yield from _once([self._record(tid, entry)], chunks)
            entry = following

    def _record(self, tid: int, entry: Entry) -> Record:
        _, oid, encoding, expected, data, data_tid = entry
        if data_tid is not None and (
                data is None or data_tid <= self._table.packed
                or self._stored.is_packed(data_tid)):
            data_tid = None
        if self._compress is not None and data is not None and encoding in blob_record.PICKLES:
            encoding, data = self._compress(decompress(encoding, data))
            expected = record_checksum(data)
        return _new(Record, (oid, None, tid, encoding, expected, data, data_tid))

    # -- blobs ------------------------------------------------------------------------------------
    def _blob(self, tid: int, entry: Entry, spool: 'Spool') -> Iterator[Record | Upload]:
        """Yield the chunks that a blob needs, and its record."""
        record = self._record(tid, entry[:6])
        rules = self._rules
        if record.data_tid is not None:
            yield record                # an undo: the earlier revision has it all
            return
        content = spool.content() if entry[7] is None else self._content(entry)
        if record.encoding != Encoding.BLOB:
            if rules.for_standby:
                raise BackupError('blob %#x was saved in format 1, from which no standby can be'
                                  ' seeded: make a backup with --full' % record.oid)
            for placed in self._placed(record, content):
                # Wait before the spool is closed.
                yield placed.wait() if isinstance(placed, Upload) else placed
            return
        blob = blob_record.parse(record.data)
        if blob.reference is None and rules.keeps_chunks:
            # Backups omit the checksums of chunks, which are of the same kind as their blob's.
            is_old = checksum(record.data) == record.checksum
            yield from _chunks(tid, list(blob_record.oids_of(blob)), blob.chunk_size, content,
                               checksum if is_old else record_checksum)
            yield record
        elif rules.for_standby:
            yield record
        else:
            pickle = record._replace(encoding=blob.encoding, data=blob.data)
            yield from self._placed(pickle, content)

    def _content(self, entry: Entry) -> Content:
        contents = self._source.directory.contents
        size, digest = entry[6:]
        is_plain = entry[0] == STORED_BLOB and contents.key is None
        path = contents.medium.local_path(contents.path(contents.name(digest)))
        return Content(size, digest, partial(contents.read_blob, entry), path if is_plain else None)

    def _placed(self, pickle: Record, content: Content) -> Iterator[Record | Upload]:
        """Store a blob where the target wants it."""
        size = content.size
        bucket = target_of(self._table, size)
        if self._has_them:
            blob = self._find(pickle, content)
            if blob.reference is not None:
                self._repair(blob.reference, content)
                yield blob_record.wrap_reference(pickle, size, blob.reference)
                return
            oids = list(blob_record.oids_of(blob))
        elif bucket is not None:
            task = self._uploader.start(bucket, content.digest, size, partial(self._open, content))
            yield Upload(pickle.oid, size,
                         lambda: blob_record.wrap_reference(pickle, size, task.result()))
            return
        else:
            oids = list(self._cluster.imports.new_chunks(size))
        yield from _chunks(pickle.tid, oids, BLOB_CHUNK, content)
        yield blob_record.wrap(pickle, size, BLOB_CHUNK, oids)

    def _repair(self, reference: Reference, content: Content) -> None:
        """Verify an object that the target names already, and replace it if necessary."""
        client = self._cluster.blobs.buckets.client(reference.bucket)
        if not client.is_readable(reference, content.size, completely=True):
            with self._open(content) as file:
                client.upload(reference, file, measure(file))

    @contextmanager
    def _open(self, content: Content) -> Iterator[IO[bytes]]:
        """Yield a regular file, for an upload in parallel parts.  Raises Damaged."""
        if content.path is not None:
            self._source.directory.contents.verify(content.digest, content.size)
            with open(content.path, 'rb', 0) as file:
                yield file
            return
        with TemporaryFile(dir=self._source.spool) as copy:
            copy.writelines(content.read())
            copy.flush()
            yield copy

    def _find(self, pickle: Record, content: Content) -> blob_record.Blob:
        """Return where the target has this blob.  Raises Mismatch."""
        assert pickle.tid is not None
        try:
            blob = self._cluster.reads.blob(pickle.oid, pickle.tid)
        except POSKeyError:
            raise Mismatch
        if blob.reference and not bucket_of(self._table.policies.blobs, blob.reference.bucket):
            raise BackupError(
                '%s has blobs in a bucket that it does not know, so its restore was begun with'
                ' --standby. Finish it in that way, or empty the cluster with `neoctl truncate 0x0`'
                ', which permanently erases all of its data' % self._target_name)
        oids = list(blob_record.oids_of(blob))
        # Another kind of copy may have used oids that the chunks of later transactions have.
        lowest = CHUNKS + self._rules.keeps_chunks * self._source.facts().next_oid
        if blob.reference is None:
            is_same = len(oids) == -(-content.size // BLOB_CHUNK)
        else:
            is_same = blob.reference.digest == content.digest
        if not is_same or min(oids, default=lowest) < lowest:
            raise Mismatch
        return blob


class Spool:
    """The bytes of a blob that has no content file.  Its size is known only at its end."""

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._hash = sha256()
        self._size = 0
        self._file: IO[bytes] = SpooledTemporaryFile(IN_MEMORY, dir=directory)

    def add(self, data: bytes) -> None:
        self._hash.update(data)
        with writing_in(self._directory):
            self._size += self._file.write(data)
            self._file.flush()

    def content(self) -> Content:
        return Content(self._size, self._hash.digest(), self._read)

    def _read(self) -> Iterator[bytes]:
        self._file.seek(0)
        while data := self._file.read(MiB):
            yield data

    def close(self) -> None:
        with suppress(OSError):         # a full disk refuses again what it has refused
            self._file.close()


def _digest(records: list[Record]) -> int:
    return digests.of_records([(oid, tid, encoding, expected, data, data_tid)
                               for oid, _, tid, encoding, expected, data, data_tid in records])


def _once(records: Iterable[Any], seen: set[int]) -> Iterator[Any]:
    """Leave out the chunks that this transaction has written already."""
    for record in records:
        if record.oid not in seen:
            seen.add(record.oid)
            yield record


def _chunks(tid: int | None, oids: list[int], size: int, content: Content,
            checksum_of: Callable[[bytes], bytes] = record_checksum) -> Iterator[Record]:
    for oid, data in zip(oids, _cut(content.read(), size), strict=True):
        yield Record(oid, None, tid, Encoding.CHUNK, checksum_of(data), data, None)


def _cut(pieces: Iterable[bytes], size: int) -> Iterator[bytes]:
    """Yield the same bytes in parts of `size`."""
    rest = b''
    for piece in pieces:
        start = size - len(rest)
        rest += piece[:start]
        while len(rest) == size:
            yield rest
            rest = piece[start:start + size]
            start += size
    if rest:
        yield rest

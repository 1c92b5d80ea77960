"""Recognizing blobs that the directory has already, without reading them from the cluster.

Chunks never change, and a blob's record lists them.  So the same record means the same bytes, but
only in the same transaction or its undo: a database restored from an old copy reuses chunk oids.
"""
from bisect import bisect_left
from collections.abc import Iterable
from functools import cached_property, lru_cache, partial
from hashlib import blake2b

from ...protocol.checksum import checksum
from ...protocol.types import StoredRecord
from ..store.directory import Directory
from ..store.errors import Damaged
from ..store.file_format import IndexedBlob, Name
from ..store.file_reader import read_notes
from ..store.file_writer import Writer

CACHED = 8                      # indexes of files
KEY, ROW = 16, 48               # bytes of a key, and of a key with its digest


class Digests:
    """The digests of blobs, in one sorted string.  A dictionary would take six times as much."""

    def __init__(self, blobs: Iterable[IndexedBlob] = ()) -> None:
        self._rows = bytearray()
        for row in sorted(_key(blob.tid, blob.oid, blob.checksum) + blob.digest for blob in blobs):
            self._rows += row

    def get(self, key: bytes) -> bytes | None:
        rows = self._rows
        at = ROW * bisect_left(range(0, len(rows), ROW), key,
                               key=lambda at: bytes(rows[at:at + KEY]))
        return bytes(rows[at + KEY:at + ROW]) if rows[at:at + KEY] == key else None


class Reuse:
    """The known blobs for one new file of the full backup `copy`.  Any one thread may use it."""

    def __init__(self, directory: Directory, writer: Writer, copy: int) -> None:
        self._directory, self._writer, self._copy = directory, writer, copy
        self._branches = [branch.files for branch in reversed(directory.branches)]
        self._index = lru_cache(CACHED)(partial(_read_index, directory, copy))

    def is_likely(self, record: StoredRecord) -> bool:
        """Guess cheaply, ahead of time, whether `digest` will know this blob."""
        return record.data_tid is not None or self._find(record) is not None

    def digest(self, record: StoredRecord, size: int) -> bytes | None:
        """Return the digest if the directory has that content.  A new full backup verifies what it
        shares with an older one, so that it does not inherit damage."""
        digest = self._writer.digest_of(record.oid, checksum(record.data),
                                        record.data_tid is not None)
        found = (digest, False) if digest else self._find(record)
        if found is not None and self._writer.contents.has(found[0], size, verify=found[1]):
            return found[0]
        return None

    def _find(self, record: StoredRecord) -> tuple[bytes, bool] | None:
        """Return the digest, and whether it comes from another full backup."""
        for tid in filter(None, (record.data_tid, record.tid)):
            key = _key(tid, record.oid, checksum(record.data))
            if digest := self._noted.get(key):
                return digest, False
            for files in self._branches:
                at = bisect_left(files, tid, key=lambda file: file.name.last)
                if at < len(files) and files[at].name.after < tid and files[at].blobs:
                    name = files[at].name
                    if digest := self._index(name).get(key):
                        return digest, name.copy != self._copy
        return None

    @cached_property
    def _noted(self) -> Digests:
        return Digests(read_notes(self._directory.contents))


def _read_index(directory: Directory, copy: int, name: Name) -> Digests:
    if name.copy != copy:
        directory.expect_contents(name)
    try:
        return Digests(directory.blobs(name))
    except Damaged:
        return Digests()


def _key(tid: int, oid: int, of_record: bytes) -> bytes:
    return blake2b(b'%x %x %s' % (tid, oid, of_record), digest_size=KEY).digest()

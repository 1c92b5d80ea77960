"""Writes an aged database as a FileStorage, far faster than ZODB would.

Each batch creates a folder with its entries, links it into a tree of folders, and rewrites three
times as many random older objects.  Objects are PersistentMappings with text and references.  The
last entries of each folder are garbage.

In a *uniform* database, each record has 500 bytes, and each batch is one transaction.  In a *mixed*
one, the sizes of records and transactions vary widely, and a third of the bytes are in blobs.
"""
import math
import os
import struct
import tempfile
from array import array
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random
from string import ascii_lowercase
from typing import BinaryIO, NamedTuple
from zlib import crc32

from ZODB.blob import FilesystemHelper
from ZODB.FileStorage import packed_version
from ZODB.utils import p64

SIZE = 500                      # bytes of a uniform record
CREATED, REWRITTEN = 25, 75     # objects in each batch
GARBAGE = 2                     # of those created
SUBFOLDERS = 8
SAMPLES = 200                   # transactions and blobs whose checksums are kept
FIRST_TID, TID_STEP = 0x03d5 << 48, 1_000_000_007       # in 2019, and 14 seconds
WORDS, PHRASES, TEXT = 500, 2000, 400_000               # the text is that many phrases
BLOB_EVERY = 1000               # so many oids have one blob that is reachable, and one of garbage
MEAN_REWRITTEN = 8              # objects in a mixed transaction

HEAD = b'\x80\x03cpersistent.mapping\nPersistentMapping\n.\x80\x03}X\4\0\0\0data}(X\5\0\0\0links]('
LINK = b'C\x08%bQ'
MIDDLE, TAIL = b'eX\4\0\0\0textX', b'us.'
BLOB = b'\x80\x03cZODB.blob\nBlob\nq\x00.\x80\x03N.'
LENGTH = struct.Struct('<I')
TRANSACTION = struct.Struct('>QQcHHH')      # see ZODB.FileStorage.format
RECORD = struct.Struct('>QQQQHQ')
Records = list[tuple[int, bytes]]           # oids and data


class Sizes(NamedTuple):
    """A log-normal distribution of bytes."""
    median: int
    sigma: float
    largest: int

    def choose(self, random: Random) -> int:
        size = random.lognormvariate(math.log(self.median), self.sigma)
        return min(int(size), self.largest)


RECORD_SIZES = Sizes(400, 1.5, 4_000_000)
BLOB_SIZES = Sizes(60_000, 1.8, 200_000_000)


class Contents(NamedTuple):
    """What a copy must have.  `samples` has the `checksum` of some transactions, by tid, and
    `blob_samples` the CRC of some blobs, by oid and tid."""
    records: int
    objects: int
    garbage: int
    samples: dict[int, int]
    blob_samples: dict[tuple[int, int], int]


def checksum(records: Iterable[tuple[int, bytes]]) -> int:
    """Return a checksum of `(oid, data)` pairs in any order."""
    return sum(crc32(data, oid) for oid, data in records)


def is_garbage(oid: int) -> bool:
    return oid % CREATED >= CREATED - GARBAGE


class History:
    """Makes the same transactions in each run."""

    def __init__(self, is_mixed: bool) -> None:
        self._is_mixed = is_mixed
        random = self._random = Random(0)
        words = [''.join(random.choices(ascii_lowercase, k=random.randint(2, 10)))
                 for _ in range(WORDS)]
        phrases = [' '.join(random.choices(words, k=6)) for _ in range(PHRASES)]
        frequencies = [1 / rank for rank in range(1, PHRASES + 1)]
        self._text = '. '.join(random.choices(phrases, frequencies, k=TEXT)).encode()
        self._folders: list[bytes] = []

    def batch(self) -> Iterator[Records]:
        """Yield the transactions of the next batch."""
        existing = len(self._folders) * CREATED
        created = list(range(existing, existing + CREATED))
        parents = []
        if self._folders:
            parents.append((len(self._folders) - 1) // SUBFOLDERS * CREATED)
        chosen = set(parents)
        while len(chosen) < min(REWRITTEN, existing):
            chosen.add(self._random.randrange(existing))
        rewritten = list(chosen.difference(parents))
        self._folders.append(p64(existing))
        if not self._is_mixed:
            yield self._records(parents + rewritten + created)
            return
        yield self._records(parents + created)
        while rewritten:
            count = 1 + int(self._random.expovariate(1 / MEAN_REWRITTEN))
            yield self._records(rewritten[:count])
            del rewritten[:count]

    def blob(self) -> bytes:
        return self._random.randbytes(BLOB_SIZES.choose(self._random))

    def _records(self, oids: list[int]) -> Records:
        return [(oid, self._data(oid)) for oid in oids]

    def _data(self, oid: int) -> bytes:
        if self._is_mixed and oid % BLOB_EVERY in (1, CREATED - 1):
            return BLOB
        head = HEAD + b''.join([LINK % link for link in self._links(oid)]) + MIDDLE
        size = RECORD_SIZES.choose(self._random) if self._is_mixed else SIZE
        length = max(0, size - len(head) - LENGTH.size - len(TAIL))
        start = self._random.randrange(len(self._text) - length)
        return head + LENGTH.pack(length) + self._text[start:start + length] + TAIL

    def _links(self, oid: int) -> list[bytes]:
        folders = self._folders
        if oid % CREATED:
            return [folders[oid // CREATED], self._random.choice(folders)]
        first_child = oid // CREATED * SUBFOLDERS + 1
        return [*map(p64, range(oid + 1, oid + CREATED - GARBAGE)),
                *folders[first_child:first_child + SUBFOLDERS]]


class Writer:
    """`size` counts the bytes of the records' data and of the blobs."""

    def __init__(self, file: BinaryIO, blobs: Path, history: History) -> None:
        self._file = file
        self._history = history
        self._blobs = FilesystemHelper(str(blobs))
        self._blobs.create()
        self._end = file.write(packed_version)
        self._positions = array('Q')        # of each object's latest record
        self._tid = FIRST_TID
        self._last: Records = []
        self._last_blob: dict[tuple[int, int], int] = {}
        self._samples: dict[int, int] = {}
        self._blob_samples: dict[tuple[int, int], int] = {}
        self._records = 0
        self.size = 0

    def add_batch(self) -> None:
        self._positions.extend([0] * CREATED)
        for records in self._history.batch():
            self._add_transaction(records)

    def sample(self) -> None:
        """Keep the checksums of the last transaction and the last blob."""
        self._samples[self._tid] = checksum(self._last)
        self._blob_samples |= self._last_blob

    def contents(self) -> Contents:
        objects = len(self._positions)
        return Contents(self._records, objects, objects // CREATED * GARBAGE, self._samples,
                        self._blob_samples)

    def _add_transaction(self, records: Records) -> None:
        self._tid += TID_STEP
        start = self._end
        position = start + TRANSACTION.size
        parts: list[bytes] = []
        for oid, data in records:
            parts += RECORD.pack(oid, self._tid, self._positions[oid], start, 0, len(data)), data
            self._positions[oid] = position
            position += RECORD.size + len(data)
            self.size += len(data)
            if data is BLOB:
                self._add_blob(oid)
        length = position - start
        header = TRANSACTION.pack(self._tid, length, b' ', 0, 0, 0)
        self._end += self._file.write(b''.join([header, *parts, p64(length)]))
        self._records += len(records)
        self._last = records

    def _add_blob(self, oid: int) -> None:
        data = self._history.blob()
        self._blobs.getPathForOID(p64(oid), create=True)
        Path(self._blobs.getBlobFilename(p64(oid), p64(self._tid))).write_bytes(data)
        self._last_blob = {(oid, self._tid): crc32(data)}
        self.size += len(data)


def write(directory: Path, megabytes: float, is_mixed: bool = False) -> Contents:
    """Write `Data.fs` and `blobs`."""
    with Path(directory, 'Data.fs').open('wb', buffering=1 << 20) as file:
        writer = Writer(file, directory / 'blobs', History(is_mixed))
        for part in range(1, SAMPLES + 1):
            while writer.size < megabytes * 1e6 * part / SAMPLES:
                writer.add_batch()
            writer.sample()
    os.sync()               # or the next step would pay for these writes
    return writer.contents()


@contextmanager
def written(megabytes: float, is_mixed: bool = False) -> Iterator[tuple[Path, Contents]]:
    """Yield a temporary directory with the database, which may be deleted earlier."""
    with tempfile.TemporaryDirectory(prefix='bench-') as parent:
        directory = Path(parent, 'source')
        directory.mkdir()
        yield directory, write(directory, megabytes, is_mixed)

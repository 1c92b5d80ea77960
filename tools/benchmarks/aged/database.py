"""Writes an aged database as a FileStorage, far faster than ZODB would.

Each transaction creates a folder with its entries, links it into a tree of folders, and rewrites
three times as many random older objects.  Every object is a PersistentMapping with text and
references.  The last entries of each folder are garbage.
"""
import os
import struct
import tempfile
from array import array
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random
from string import ascii_lowercase
from typing import NamedTuple
from zlib import crc32

from ZODB.FileStorage import packed_version
from ZODB.utils import p64

SIZE = 500                      # bytes of each record
CREATED, REWRITTEN = 25, 75     # objects in each transaction
GARBAGE = 2                     # of those created
SUBFOLDERS = 8
SAMPLES = 200                   # transactions whose checksums are kept
FIRST_TID, TID_STEP = 0x03d5 << 48, 1_000_000_007       # in 2019, and 14 seconds
WORDS, PHRASES, TEXT = 500, 2000, 400_000               # the text is that many phrases

HEAD = b'\x80\x03cpersistent.mapping\nPersistentMapping\n.\x80\x03}X\4\0\0\0data}(X\5\0\0\0links]('
LINK = b'C\x08%bQ'
MIDDLE, TAIL = b'eX\4\0\0\0textX', b'us.'
LENGTH = struct.Struct('<I')
TRANSACTION = struct.Struct('>QQcHHH')      # see ZODB.FileStorage.format
RECORD = struct.Struct('>QQQQHQ')


class Contents(NamedTuple):
    """What a copy must have.  `samples` has the `checksum` of some transactions, by tid."""
    records: int
    objects: int
    garbage: int
    samples: dict[int, int]

    @property
    def megabytes(self) -> float:
        return self.records * SIZE / 1e6


def checksum(records: Iterable[tuple[int, bytes]]) -> int:
    """Return a checksum of `(oid, data)` pairs in any order."""
    return sum(crc32(data, oid) for oid, data in records)


def is_garbage(oid: int) -> bool:
    return oid % CREATED >= CREATED - GARBAGE


def layout(links: int) -> tuple[bytes, int]:
    """Return the format of a pickle with so many references, and the length of its text."""
    length = SIZE - len(HEAD + LINK % p64(0) * links + MIDDLE + TAIL) - LENGTH.size
    escaped_length = LENGTH.pack(length).replace(b'%', b'%%')
    return HEAD + LINK * links + MIDDLE + escaped_length + b'%b' + TAIL, length


class History:
    """Makes the same transactions in each run."""

    def __init__(self) -> None:
        chance = Random(0)
        words = [''.join(chance.choices(ascii_lowercase, k=chance.randint(2, 10)))
                 for _ in range(WORDS)]
        phrases = [' '.join(chance.choices(words, k=6)) for _ in range(PHRASES)]
        frequencies = [1 / rank for rank in range(1, PHRASES + 1)]
        self._text = '. '.join(chance.choices(phrases, frequencies, k=TEXT)).encode()
        self._random = chance.random
        self._layouts = [layout(links) for links in range(CREATED + SUBFOLDERS)]
        self._folders: list[bytes] = []

    def transaction(self) -> list[tuple[int, bytes]]:
        """Return the next `(oid, data)` pairs."""
        random, folders, text = self._random, self._folders, self._text
        existing = len(folders) * CREATED
        parent = (len(folders) - 1) // SUBFOLDERS * CREATED
        rewritten = {parent} if folders else set()
        while missing := min(REWRITTEN, existing) - len(rewritten):
            rewritten.update([int(random() * existing) for _ in range(missing)])
        folders.append(p64(existing))
        records, starts = [], len(text) - SIZE
        entry, length = self._layouts[2]
        for oid in (*rewritten, *range(existing, existing + CREATED)):
            start = int(random() * starts)
            if oid % CREATED:
                own, related = folders[oid // CREATED], folders[start % len(folders)]
                records.append((oid, entry % (own, related, text[start:start + length])))
            else:
                records.append((oid, self._folder(oid, start)))
        return records

    def _folder(self, oid: int, start: int) -> bytes:
        first_child = oid // CREATED * SUBFOLDERS + 1
        links = [*map(p64, range(oid + 1, oid + CREATED - GARBAGE)),
                 *self._folders[first_child:first_child + SUBFOLDERS]]
        folder, length = self._layouts[len(links)]
        return folder % (*links, self._text[start:start + length])


def write(path: Path, records: int) -> Contents:
    """Write about so many records: the first transactions have fewer objects to rewrite."""
    transactions = records // (CREATED + REWRITTEN)
    sampled = range(transactions - 1, -1, -max(1, transactions // SAMPLES))
    history, samples, written = History(), {}, 0
    latest = array('Q', [0]) * (transactions * CREATED)     # the position of each object
    with path.open('wb', buffering=1 << 20) as file:
        start = file.write(packed_version)
        for number in range(transactions):
            tid, changes = FIRST_TID + number * TID_STEP, history.transaction()
            position, parts = start + TRANSACTION.size, list[bytes]()
            for oid, data in changes:
                parts += RECORD.pack(oid, tid, latest[oid], start, 0, SIZE), data
                latest[oid] = position
                position += RECORD.size + SIZE
            length = position - start
            header = TRANSACTION.pack(tid, length, b' ', 0, 0, 0)
            start += file.write(b''.join([header, *parts, p64(length)]))
            written += len(changes)
            if number in sampled:
                samples[tid] = checksum(changes)
        file.flush()
        os.fsync(file.fileno())         # or the next step would pay for these writes
    return Contents(written, len(latest), transactions * GARBAGE, samples)


@contextmanager
def written(records: int) -> Iterator[tuple[Path, Contents]]:
    """Yield a temporary Data.fs, in a directory of its own."""
    with tempfile.TemporaryDirectory(prefix='bench-') as directory:
        path = Path(directory, 'Data.fs')
        yield path, write(path, records)

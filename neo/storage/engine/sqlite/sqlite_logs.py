"""Read SQLite's logs without SQLite, and find the pages of the lock journal in them.

The formats are those of https://sqlite.org/fileformat2.html.
"""
import struct
from collections.abc import Iterator
from contextlib import suppress
from typing import BinaryIO, NamedTuple

from .sqlite_opening import PAGE_SIZE

LOG_HEADER = struct.Struct('>I4xI4x8sII')       # magic, page size, salt, checksum
FRAME_HEADER = struct.Struct('>II8sII')         # page, database size at a commit, salt, checksum
FRAME_SIZE = FRAME_HEADER.size + PAGE_SIZE
WORD_PAIRS = {0x377f0682: '<II', 0x377f0683: '>II'}     # by magic
ROLLBACK_HEADER = struct.Struct('>8sII4xI')     # magic, records, nonce, offset of the first one
ROLLBACK_RECORD = struct.Struct('>I%dsI' % PAGE_SIZE)   # page, contents, checksum
ROLLBACK_MAGIC = bytes.fromhex('d9d505f920a163d7')
WORD = 0xffffffff
TABLE_LEAF = 13
LARGEST_LOCAL = PAGE_SIZE - 35                  # a longer row continues on other pages
SUM_SIZE = 16
NULL, EMPTY_BLOB, SUM_BLOB = 0, 12, 44          # types of columns
SECTOR = 512                                    # a power failure tears nothing smaller


class Entry(NamedTuple):
    """A row of the lock journal."""
    number: int
    checksum: bytes | None      # None if it is on another page


class Commit(NamedTuple):
    size: int                   # of the database, in pages
    has_header: bool            # it writes page 1, as any commit does that adds or moves a page
    pages: dict[int, bytes]     # those of the lock journal


def _varint(page: bytes, offset: int) -> tuple[int, int]:
    """Return a number below 2^56, and the offset after it."""
    value = 0
    for place in range(offset, offset + 8):
        value = value << 7 | page[place] & 0x7f
        if page[place] < 0x80:
            return value, place + 1
    raise IndexError(offset)


def entries_in(page: bytes) -> Iterator[Entry]:
    """Yield the rows of a leaf of the lock journal, last first.  No other table has its types."""
    if page[0] != TABLE_LEAF:
        return
    with suppress(IndexError, struct.error):
        count = int.from_bytes(page[3:5])
        for offset in reversed(struct.unpack_from('>%dH' % count, page, 8)):
            size, offset = _varint(page, offset)
            number, start = _varint(page, offset)
            changes, offset = _varint(page, start + 2)
            types = page[start + 1], *page[offset:start + page[start]]
            if types != (NULL, SUM_BLOB) or changes < EMPTY_BLOB:
                return
            if size > LARGEST_LOCAL:
                yield Entry(number, None)
            else:
                yield Entry(number, page[start + size - SUM_SIZE:start + size])


def _checksum(pairs: str, data: bytes, previous: list[int]) -> list[int]:
    first, second = previous
    for left, right in struct.iter_unpack(pairs, data):
        first = (first + left + second) & WORD
        second = (second + right + first) & WORD
    return [first, second]


def _commits(log: BinaryIO, root: int, verify_all: bool) -> Iterator[Commit]:
    header = log.read(LOG_HEADER.size).ljust(LOG_HEADER.size)
    magic, page_size, salt, *checksum = LOG_HEADER.unpack(header)
    pairs = WORD_PAIRS.get(magic)
    if not pairs or page_size != PAGE_SIZE or checksum != _checksum(pairs, header[:-8], [0, 0]):
        return
    pages: dict[int, bytes] = {}
    has_header = False
    verify = True
    while len(frame := log.read(FRAME_SIZE)) == FRAME_SIZE:
        number, size, frame_salt, *expected = FRAME_HEADER.unpack_from(frame)
        page = frame[FRAME_HEADER.size:]
        if frame_salt != salt:
            return
        if verify and expected != _checksum(pairs, frame[:8] + page, checksum):
            return
        checksum = expected
        has_header |= number == 1
        pages.pop(number, None)
        if number == root or any(entries_in(page)):
            pages[number] = page
        if size:
            yield Commit(size, has_header, {it: pages[it] for it in pages if it <= size})
            pages = {}
            has_header = False
            verify = verify_all


def commits_in(path: str, root: int, verify_all: bool) -> list[Commit]:
    """Read a write-ahead log.  `root` is the lock journal's root page.  Checksums are slow: without
    `verify_all`, commits after the first may be torn ones, which SQLite will ignore."""
    try:
        with open(path, 'rb') as log:
            return list(_commits(log, root, verify_all))
    except FileNotFoundError:
        return []


def rollback_entries(path: str, root: int) -> list[Entry] | None:
    """Return the rows that a rollback journal would restore to the page `root`, last first, or None
    if there is nothing to roll back."""
    with suppress(FileNotFoundError), open(path, 'rb') as log:
        header = log.read(ROLLBACK_HEADER.size).ljust(ROLLBACK_HEADER.size)
        magic, count, nonce, start = ROLLBACK_HEADER.unpack(header)
        if magic != ROLLBACK_MAGIC:
            return None
        log.seek(start)
        for _ in range(count):
            record = log.read(ROLLBACK_RECORD.size).ljust(ROLLBACK_RECORD.size)
            number, page, checksum = ROLLBACK_RECORD.unpack(record)
            if checksum != (nonce + sum(page[-200::-200])) & WORD:
                break
            if number == root:
                return list(entries_in(page))
        return []
    return None

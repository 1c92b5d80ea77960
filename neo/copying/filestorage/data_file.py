"""Parses a Data.fs without its index and its lock, so it may be in use.  Each pass yields all that
was committed when it began, or raises: ZODB's own iterators only log damage, and end early."""
import os
from collections import OrderedDict
from collections.abc import Iterator
from contextlib import closing, suppress
from struct import Struct
from typing import BinaryIO, NamedTuple

from ZODB.FileStorage import FileIterator, packed_version
from ZODB.FileStorage.FileStorage import Record, TransactionRecord
from ZODB.FileStorage.format import DATA_HDR_LEN, CorruptedError
from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64

from ...history.file_limits import check_format
from ..endpoints import Cursor
from ..errors import DamagedSource, SourcePacked
from ..private_names import check_filestorage
from .mentions import Mentions
from .revision_chains import RevisionChains

OID_AND_LENGTH = Struct('>Q26xQ')       # in the header of a record
POINTER = 8                             # bytes that a record without data has instead
_FIRST = len(packed_version)            # the place of the first transaction
_STATUS = 16                            # its offset in a transaction, after the tid and the length
_CHECKPOINT = b'c'                      # the status of a transaction that is being written
_REMEMBERED = 10_000                    # transactions whose places are kept
# What ZODB raises if a header, or a pointer to earlier data, makes no sense.  A wrong pointer can
# make it read any bytes as a length.
NONSENSE = CorruptedError, ValueError, OverflowError, MemoryError, POSKeyError


class Outline(NamedTuple):
    """What the headers of a transaction's records say."""
    highest_oid: int
    largest_oid: int
    largest_size: int
    possible_blobs: list[int]           # places


class DataFile:
    """With `checks_oids`, `check_intact` and `outlines` also refuse a record that names the wrong
    object.  Each method that reads raises DamagedSource, or SourcePacked."""

    def __init__(self, path: str, checks_oids: bool = True) -> None:
        check_format(path)
        check_filestorage()
        self.path = path
        self.cursor = Cursor(size=os.path.getsize(path), in_bytes=True)
        self._checks_oids = checks_oids
        # The place and the length of the transactions that were read last, by tid.
        self._places = OrderedDict[int, tuple[int, int]]()

    def tids(self, start: int = 0) -> Iterator[int]:
        for transaction in self.transactions(start):
            yield u64(transaction.tid)

    def transactions(self, start: int = 0) -> Iterator[TransactionRecord]:
        """Yield the transactions from this tid on.  The cursor is at the end of each."""
        iterator = FileIterator(self.path)
        descriptor = iterator._file.fileno()
        inode = os.fstat(descriptor).st_ino
        size = self.cursor.size = iterator._file_size
        place = iterator._pos = self._place_at_or_before(start, descriptor)
        try:
            for transaction in iterator:
                tid = u64(transaction.tid)
                end = self.cursor.position = iterator._pos
                if tid >= start:
                    start = 0           # a later one with a lower tid must not be skipped
                    self._remember(tid, place, transaction._tend - place)
                    yield transaction
                place = end
        except NONSENSE:
            pass                        # a header that is not whole may be on its way
        finally:
            iterator.close()
        if place < size and not self.is_unfinished(place):
            if os.stat(self.path).st_ino != inode:      # the place means nothing in the new file
                raise SourcePacked('%s was packed during the copy' % self.path)
            raise self._damaged(place)
        self.cursor.position = size

    def _remember(self, tid: int, place: int, length: int) -> None:
        self._places[tid] = place, length
        if len(self._places) > _REMEMBERED:
            self._places.popitem(last=False)

    def _place_at_or_before(self, tid: int, descriptor: int) -> int:
        place, length = self._places.get(tid, (_FIRST, 0))
        # A pack may have replaced the file.  The tid alone is in each record, too.
        if os.pread(descriptor, _STATUS, place) == p64(tid) + p64(length):
            return place
        return _FIRST

    def is_unfinished(self, place: int) -> bool:
        """Return whether all that follows was still being written when the file was opened."""
        with open(self.path, 'rb') as file:
            file.seek(place + _STATUS)
            if file.read(1) in (b'', _CHECKPOINT):
                return True
        with closing(FileIterator(self.path, pos=place)) as again, suppress(*NONSENSE):
            return next(again, None) is not None        # it has ended meanwhile
        return False

    # -- records ----------------------------------------------------------------------------------
    def records(self, transaction: TransactionRecord) -> list[Record]:
        iterator = iter(transaction)
        try:
            records = list(iterator)
        except NONSENSE:
            raise self._damaged(iterator._pos)
        if iterator._pos != iterator._tend:
            raise self._damaged(iterator._pos)
        return records

    def record_at(self, transaction: TransactionRecord, place: int) -> Record:
        iterator = iter(transaction)
        iterator._pos = place
        try:
            return next(iterator)
        except (*NONSENSE, StopIteration):
            raise self._damaged(place)

    def check_intact(self) -> None:
        """Read all records, one at a time."""
        chains = None
        for transaction in self.transactions():
            file = transaction._file    # a second `open` could find what a pack has put there
            if chains is None and self._checks_oids:
                chains = RevisionChains(file)
            iterator = iter(transaction)
            with suppress(*NONSENSE):
                for record in iterator:
                    if chains is None:
                        continue
                    file.seek(record.pos)
                    if not chains.add(file.read(DATA_HDR_LEN), record.pos, transaction):
                        raise broken_chain(self.path, record.pos)
            if iterator._pos != iterator._tend:
                raise self._damaged(iterator._pos)

    def outlines(self, with_wrapped: bool) -> Iterator[tuple[TransactionRecord, Outline]]:
        """Yield all transactions, and read only the headers of their records.  A record may be a
        blob if it mentions that class, or is an undo.  `with_wrapped` adds the root, and the
        records that begin as those of an encrypting wrapper do."""
        mentions = Mentions(self.path, b'ZODB.blob')
        with open(self.path, 'rb') as file:
            chains = RevisionChains(file) if self._checks_oids else None
            for transaction in self.transactions():
                yield transaction, self._outline(file, transaction, mentions, chains, with_wrapped)

    def _outline(self, file: BinaryIO, transaction: TransactionRecord, mentions: Mentions,
                 chains: RevisionChains | None, with_wrapped: bool) -> Outline:
        highest_oid = largest_oid = largest_size = 0
        possible_blobs = []
        next_mention = mentions.next
        last_end = transaction._tend
        end = transaction._pos
        while end < last_end:
            place = end
            file.seek(place)
            header = file.read(DATA_HDR_LEN)
            if len(header) < DATA_HDR_LEN:
                raise self._damaged(place)
            oid, size = OID_AND_LENGTH.unpack(header)
            end = place + DATA_HDR_LEN + (size or POINTER)
            if end > last_end:
                raise self._damaged(place)
            if chains is not None and not chains.add(header, place, transaction):
                raise broken_chain(self.path, place)
            if oid > highest_oid:
                highest_oid = oid
            if size > largest_size:
                largest_oid = oid
                largest_size = size
            may_be_wrapped = with_wrapped and (not oid or file.read(1) == b'.')
            if next_mention < end or not size or may_be_wrapped:
                possible_blobs.append(place)
                next_mention = mentions.after(end)
        if end != last_end:
            raise self._damaged(end)
        return Outline(highest_oid, largest_oid, largest_size, possible_blobs)

    def _damaged(self, place: int) -> DamagedSource:
        return DamagedSource('%s is damaged at byte %d' % (self.path, place))


def broken_chain(path: str, place: int) -> DamagedSource:
    return DamagedSource('%s is damaged: the record at byte %d does not point to the previous'
                         ' revision of its object' % (path, place))

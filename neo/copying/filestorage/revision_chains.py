"""Finds the records of a FileStorage that name the wrong object.

No checksum covers an oid.  But each record points to the previous record of its object, which
ZODB's iterators ignore.  So a wrong oid breaks a chain, unless a pack has copied its record, or
that is the object's only one and names an oid that was unused before its transaction.
"""
import os
from collections import defaultdict
from collections.abc import Mapping
from struct import Struct
from typing import BinaryIO

from BTrees.fsBTree import fsBucket
from ZODB.FileStorage.FileStorage import TransactionRecord
from ZODB.FileStorage.format import DATA_HDR_LEN

# Of the header of a record: the two parts of its oid, and the place of the previous record of that
# object.  That is 0 in a first revision, and in all that a pack has copied.
_LINK = Struct('>6s2s8xQ')
_RECORD = Struct('>8s8s8xQ')    # its oid, its tid, and the place of its transaction
_PLACE = 6                      # bytes


class RevisionChains:
    """Must see all records of the file, in order.  Takes as much memory as the file's index."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        # Without this, each pointer would cost a read at a random place of the disk.
        # It is laid out as ZODB's fsIndex, whose methods would double the time.
        self._latest = defaultdict[bytes, fsBucket](fsBucket)

    def continue_from(self, buckets: Mapping[bytes, fsBucket]) -> None:
        """Take the buckets of a saved index, instead of the records that it covers."""
        self._latest.update(buckets.items())

    def add(self, header: bytes, place: int, transaction: TransactionRecord) -> bool:
        """Note the next record, and return whether it continues the history of its object."""
        prefix, suffix, previous = _LINK.unpack_from(header)
        places = self._latest[prefix]
        latest = int.from_bytes(places.get(suffix, b''))
        places[suffix] = place.to_bytes(_PLACE)
        if previous == latest:
            return True
        # If a transaction stores an object twice, both records point to the one before.
        is_repeated: bool = latest > transaction._tpos
        if not previous:
            return transaction.status == 'p' or is_repeated and not self._previous_of(latest)
        named = self._oid_at(previous) if previous < place else None
        if named is None:               # only the pointer is wrong, and no copy uses it
            return True
        return named == prefix + suffix and is_repeated

    def _previous_of(self, place: int) -> int:
        _, _, previous = _LINK.unpack(os.pread(self._file.fileno(), _LINK.size, place))
        return int(previous)

    def _oid_at(self, place: int) -> bytes | None:
        """Return None if no record begins there."""
        descriptor = self._file.fileno()
        header = os.pread(descriptor, DATA_HDR_LEN, place)
        oid, tid, transaction_place = _RECORD.unpack_from(header)
        if transaction_place < place and os.pread(descriptor, 8, transaction_place) == tid:
            return oid
        return None

"""Finds the records of a FileStorage that name the wrong object.

No checksum covers an oid.  But each record points to the previous record of its object, which
ZODB's iterators ignore.  So a wrong oid breaks a chain, unless its record is the object's only one.
"""
import os
from struct import Struct
from typing import BinaryIO

from BTrees.LLBTree import LLBTree
from ZODB.FileStorage.format import DATA_HDR_LEN

# Of the header of a record: its oid, and the place of the previous record of that object.  That is
# 0 in a first revision, and in all that a pack has copied.  An LLBTree needs signed oids.
_LINK = Struct('>q8xQ')
_RECORD = Struct('>q8s8xQ')     # its oid, its tid, and the place of its transaction


class RevisionChains:
    """Must see all records of the file, in order.  Takes about 35 bytes for each object."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        # Without this, each pointer would cost a read at a random place of the disk.
        self._latest = LLBTree()

    def add(self, header: bytes, place: int, transaction_place: int) -> bool:
        """Note the next record, and return whether it continues the history of its object."""
        oid, previous = _LINK.unpack_from(header)
        latest = self._latest.get(oid, 0)
        self._latest[oid] = place
        if not previous or previous == latest:
            return True
        named = self._oid_at(previous) if previous < place else None
        if named is None:               # only the pointer is wrong, and no copy uses it
            return True
        # If a transaction stores an object twice, both records point to the one before.
        return named == oid and latest > transaction_place

    def _oid_at(self, place: int) -> int | None:
        """Return None if no record begins there."""
        descriptor = self._file.fileno()
        header = os.pread(descriptor, DATA_HDR_LEN, place)
        oid, tid, transaction_place = _RECORD.unpack_from(header)
        if transaction_place < place and os.pread(descriptor, 8, transaction_place) == tid:
            return oid
        return None

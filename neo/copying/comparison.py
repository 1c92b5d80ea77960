"""Comparing transactions: directly, or by checksum to avoid holding many in memory."""
import struct
from collections.abc import Iterable
from hashlib import sha256
from itertools import zip_longest
from operator import itemgetter
from typing import Any

from .sides import Past

_REVISION = struct.Struct('>QqQ')
NO_DATA, NO_TID = -1, (1 << 64) - 1     # no length, and no tid


def digest(transactions: Iterable[Past]) -> bytes:
    """Return a 16-byte checksum of the number, order and contents of the transactions."""
    checksum = sha256()
    for past in transactions:
        checksum.update(repr((*past[:5], len(past.revisions))).encode())
        # Of a large transaction, a cluster gives the records by oid, not as they were stored.
        for oid, data, data_tid in sorted(past.revisions, key=itemgetter(0)):
            checksum.update(_REVISION.pack(oid, NO_DATA if data is None else len(data),
                                        NO_TID if data_tid is None else data_tid))
            checksum.update(data or b'')
        for oid, blob in sorted(past.blobs.items()):
            checksum.update(_REVISION.pack(oid, blob.size, NO_TID) + blob.digest())
    return checksum.digest()[:16]


def difference_of_blobs(ours: dict[int, Any], theirs: dict[int, Any]) -> str | None:
    for oid in sorted({*ours, *theirs}):
        if ours.get(oid) != theirs.get(oid):
            return 'blob %#x has %s instead of %s' % (
                oid, theirs.get(oid, 'no data'), ours.get(oid, 'none'))
    return None


def difference(ours: Past, theirs: Past) -> str | None:
    for name in 'status', 'user', 'description', 'extension':
        if getattr(ours, name) != getattr(theirs, name):
            return '%s %r instead of %r' % (name, getattr(theirs, name), getattr(ours, name))
    # Of a large transaction, a cluster gives the records by oid, not as they were stored.
    for one, other in zip_longest(sorted(ours.revisions, key=itemgetter(0)),
                                  sorted(theirs.revisions, key=itemgetter(0))):
        if one != other:
            if one is None or other is None or one[0] != other[0]:
                return 'it changes different objects'
            if one[1] != other[1]:
                return 'object %#x has different data' % one[0]
            return 'the data of object %#x comes from %s instead of %s' % (
                one[0], other[2] and hex(other[2]), one[2] and hex(one[2]))
    return difference_of_blobs(ours.blobs, theirs.blobs)


def without_pointers(past: Past, packed: int) -> Past:
    """Return the transaction without pointers to data up to `packed`, which a pack may remove."""
    if not packed:
        return past
    return past._replace(revisions=[
        (oid, data, data_tid if data_tid is not None and data_tid > packed else None)
        for oid, data, data_tid in past.revisions])


def is_rest_of(packed: Past, whole: Past) -> bool:
    """Return whether the transactions match, except for what packs removed or copied into one."""
    data = {oid: data for oid, data, _ in whole.revisions}
    has_same_metadata = packed[2:5] == whole[2:5]
    has_enough_records = packed.status == 'p' or len(packed.revisions) == len(data)
    if not (has_same_metadata and has_enough_records):
        return False
    has_same_data = all([oid in data and data[oid] == ours for oid, ours, _ in packed.revisions])
    return has_same_data and all([whole.blobs.get(oid) == blob
                                  for oid, blob in packed.blobs.items()])


def lacks_what_was_packed(one: Past, other: Past) -> bool:
    """Return whether a pack has removed something in or before `one` that `other` still has."""
    if one.tid == other.tid:
        ours = {oid for oid, *_ in one.revisions}
        theirs = {oid for oid, *_ in other.revisions}
        if ours < theirs:
            return True
    return one.tid >= other.tid and one.status == 'p' != other.status

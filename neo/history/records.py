"""The transactions that sources and targets exchange.  They are compared directly, or by checksum
to avoid holding many in memory."""
from collections.abc import Iterable
from hashlib import sha256
from itertools import zip_longest
from operator import itemgetter
from pickle import dumps
from typing import Any, NamedTuple

from msgpack import packb
from ZODB.utils import u64

PACKED = 'p'                            # the status of a transaction
PICKLES = 3                             # the protocol of extensions in ZODB


class Revision(NamedTuple):
    """A record as applications see it."""
    oid: int
    data: Any = None                    # bytes or a memoryview; None for a deletion
    data_tid: int | None = None         # an earlier revision with the same data


class Past(NamedTuple):
    """A committed transaction, as `Storage.import_transactions` takes it."""
    tid: int
    status: str
    user: bytes
    description: bytes
    extension: bytes
    revisions: list[Revision] = []
    blobs: dict[int, Any] = {}          # a ForeignBlob by oid

    def oids(self) -> set[int]:
        return {revision.oid for revision in self.revisions}

    def blob_bytes(self) -> int:
        if not self.blobs:
            return 0
        return sum(blob.size for blob in self.blobs.values())

    def only(self, oids: set[int]) -> 'Past':
        """Return the transaction without any other object."""
        return self._replace(
            revisions=[revision for revision in self.revisions if revision.oid in oids],
            blobs={oid: blob for oid, blob in self.blobs.items() if oid in oids})


def past_of(transaction: Any, *contents: Any) -> Past:
    """Return the metadata of a transaction of a ZODB iterator, with any revisions and blobs."""
    return Past(u64(transaction.tid), transaction.status, transaction.user,
                transaction.description, extension_of(transaction), *contents)


def extension_of(transaction: Any) -> bytes:
    """Return its raw bytes; not all storages of ZODB keep them as they came."""
    try:
        return transaction.extension_bytes
    except AttributeError:
        return dumps(transaction.extension, PICKLES) if transaction.extension else b''


def digest(transactions: Iterable[Past]) -> bytes:
    """Return a 16-byte checksum of the number, order and contents of the transactions."""
    checksum = sha256()
    for past in transactions:
        checksum.update(repr((*past[:5], len(past.revisions))).encode())
        # Of a large transaction, a cluster gives the records by oid, not as they were stored.
        revisions = sorted(past.revisions, key=itemgetter(0))
        checksum.update(packb([(oid, None if data is None else len(data), data_tid)
                               for oid, data, data_tid in revisions]))
        for _, data, _ in revisions:
            checksum.update(data or b'')
        for oid, blob in sorted(past.blobs.items()):
            checksum.update(packb((oid, blob.size)) + blob.digest())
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
            if one is None or other is None or one.oid != other.oid:
                return 'it changes different objects'
            if one.data != other.data:
                return 'object %#x has different data' % one.oid
            return 'the data of object %#x comes from %s instead of %s' % (
                one.oid, other.data_tid and hex(other.data_tid),
                one.data_tid and hex(one.data_tid))
    return difference_of_blobs(ours.blobs, theirs.blobs)


def without_pointers(past: Past, packed: int) -> Past:
    """Return the transaction without pointers to data up to `packed`, which a pack may remove."""
    if not packed:
        return past
    return past._replace(revisions=[
        Revision(oid, data, data_tid if data_tid is not None and data_tid > packed else None)
        for oid, data, data_tid in past.revisions])


def is_rest_of(packed: Past, whole: Past) -> bool:
    """Return whether the transactions match, except for what packs removed or copied into one."""
    data = {oid: data for oid, data, _ in whole.revisions}
    if packed[2:5] != whole[2:5]:       # not the status: zodb-pgjsonb marks nothing as packed
        return False
    has_same_data = all([oid in data and data[oid] == ours for oid, ours, _ in packed.revisions])
    return has_same_data and all([whole.blobs.get(oid) == blob
                                  for oid, blob in packed.blobs.items()])


def lacks_what_was_packed(one: Past, other: Past) -> bool:
    """Return whether a pack has removed something in or before `one` that `other` still has."""
    if one.tid == other.tid and one.oids() < other.oids():
        return True
    return one.tid >= other.tid and one.status == 'p' != other.status

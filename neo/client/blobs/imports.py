"""Blobs that come from other storages, with the transactions that are imported."""
import logging
import os
from collections.abc import Callable
from functools import partial
from hashlib import sha256
from typing import Any

from ZODB.POSException import POSKeyError
from ZODB.utils import u64

from ...protocol.limits import BLOB_CHUNK, MiB
from ..exception import BrokenData, NEOStorageError
from .detection import means_no_file
from .transfer import Blobs

LOGGER = logging.getLogger('neo.client')


class ForeignBlob:
    """The bytes of one revision of a blob.  Those that have the same are equal.

    `open_file()` opens it for reading; it is called as often as the bytes are needed, so that
    nothing is kept open, nor has to stay in a cache.  Any thread may call it.  With its `size` and
    `sha256`, an import does not open a blob that the destination's bucket already has."""

    sha256 = None

    def __init__(self, open_file: Callable[[], Any], size: int | None = None,
                 sha256: bytes | None = None) -> None:
        self.open, self.sha256 = open_file, sha256
        if size is None:
            with open_file() as file:
                size = os.fstat(file.fileno()).st_size
        self.size: int = size
        self._digest = None

    def digest(self):
        """16 bytes, of all that is in it."""
        if self.sha256 is not None:
            return self.sha256[:16]
        if self._digest is None:
            whole = sha256()
            with self.open() as file:
                while data := file.read(MiB):
                    whole.update(data)
            self._digest = whole.digest()[:16]
        return self._digest

    def chunks(self):
        """Its bytes, cut into chunks."""
        left = self.size
        with self.open() as file:
            while left:
                data = file.read(min(left, BLOB_CHUNK))
                if not data:
                    break
                left -= len(data)
                yield data
            if left or file.read(1):
                raise NEOStorageError('the blob file changed while it was being stored')

    def __eq__(self, other):
        return (isinstance(other, ForeignBlob) and self.size == other.size
                and self.digest() == other.digest())

    def __repr__(self):
        return '%d bytes with the checksum %s' % (self.size, self.digest().hex())


def copied_without(oid, tid):
    """As it can't be read there, it can't be read here."""
    LOGGER.warning('blob %#x of transaction %#x has no file in the source: only its object record'
                   ' is copied', oid, tid)


def blobs_of(storage, records, lost=copied_without, probes=False):
    """`{oid: ForeignBlob}` of these blob records of another storage; `lost(oid, tid)` is
    called for those whose file is not there.  An object in a bucket is read only with
    `probes`; otherwise a missing or corrupt one fails when it is opened."""
    found = {}
    for record in records:
        if not hasattr(storage, 'openCommittedBlobFile'):
            raise NEOStorageError('object %#x is a blob, but %s does not support blobs'
                                  % (u64(record.oid), storage))
        try:
            found[u64(record.oid)] = ForeignBlob(
                partial(storage.openCommittedBlobFile, record.oid, record.tid),
                *_known(storage, record, probes))
        except Exception as error:
            if not means_no_file(error):
                raise
            lost(u64(record.oid), u64(record.tid))
    return found


def _known(storage, record, probes):
    """Return the size and SHA-256 of a blob that a NEO storage has in a bucket; otherwise ()."""
    internals = getattr(storage, 'internals', None)
    blobs = getattr(internals, 'blobs', None)
    if isinstance(blobs, Blobs) and blobs.buckets.are_in_use():
        blob = internals.reads.blob(u64(record.oid), u64(record.tid))
        if (reference := blob.reference) is not None:
            if probes and not (blobs.buckets.has(reference) and _is_intact(storage, record)):
                raise POSKeyError(record.oid)
            return blob.size, reference.digest
    return ()


def _is_intact(storage, record):
    try:
        storage.openCommittedBlobFile(record.oid, record.tid).close()
    except BrokenData:
        return False
    return True

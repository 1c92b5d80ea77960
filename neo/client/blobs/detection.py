"""Deciding which records of a source are blobs, also if a storage wrapper has encrypted them."""
import re
import zlib
from contextlib import suppress
from typing import Any

from ZODB.blob import is_blob_record
from ZODB.interfaces import IBlobStorage
from ZODB.POSException import POSKeyError
from ZODB.utils import z64

from ..history.iteration import ClusterRecord

# The start of the pickle of a class.  It is long enough that ciphertext does not match by chance.
PICKLE = re.compile(rb'(\x80[\x02\x03])?\(*(c[\w.]+\n[\w.]+\n|X.\0\0\0\w)', re.DOTALL)
WRAPPED = re.compile(rb'\.[a-z]')       # the prefix by which wrappers know their records
COMPRESSED = b'.z'                      # that of zc.zlibstorage
BLOB_RECORD_SIZES = range(30, 512)      # bytes, with what a cipher may add


def blob_files_of(storage: Any) -> Any:
    """Return the storage if it can look up blob files, otherwise None."""
    return storage if IBlobStorage.providedBy(storage) else None


def is_blob(record: Any, files: Any) -> bool:
    """Return whether this record of an iterator is a blob.  One that cannot be read is a blob if
    the storage `files`, which may be None, has a file for it."""
    if isinstance(record, ClusterRecord):
        return record.is_blob or is_blob_record(record.data)
    if not record.data:
        return False
    start = _start_of(record.data)
    if is_blob_record(start):
        return True
    if files is None or PICKLE.match(start):
        return False
    try:
        files.loadBlob(record.oid, record.tid)
    except POSKeyError:
        return False
    return True


def may_hide_blobs(record: Any) -> bool:
    """Return whether this record shows a wrapper behind which blobs cannot be recognized."""
    start = _start_of(record.data or b'')
    if len(start) < BLOB_RECORD_SIZES.start or PICKLE.match(start):
        return False
    if record.oid == z64:               # not every wrapper has a prefix
        return True
    return len(start) in BLOB_RECORD_SIZES and WRAPPED.match(start) is not None


def _start_of(data: bytes) -> bytes:
    """Return the first bytes of a record, without the compression of zc.zlibstorage."""
    if data.startswith(COMPRESSED):
        with suppress(zlib.error):
            return zlib.decompressobj().decompress(data[len(COMPRESSED):], BLOB_RECORD_SIZES.stop)
    return data[:BLOB_RECORD_SIZES.stop]

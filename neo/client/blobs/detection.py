"""Deciding which records of a source are blobs (docs/design/migration.md)."""
import re
import zlib
from contextlib import suppress
from typing import Any

from ZODB.blob import Blob, find_global_Blob
from ZODB.interfaces import IBlobStorage
from ZODB.POSException import POSKeyError, Unsupported
from ZODB.serialize import ObjectReader
from ZODB.utils import z64

from ..exception import NEOStorageError
from ..history.iteration import ClusterRecord

# The start of the pickle of a class.  It is long enough that ciphertext does not match by chance.
PICKLE = re.compile(rb'(\x80[\x02\x03])?\(*(c[\w.]+\n[\w.]+\n|X.\0\0\0\w)', re.DOTALL)
WRAPPED = re.compile(rb'\.[a-z]')       # the prefix by which wrappers know their records
COMPRESSED = b'.z'                      # that of zc.zlibstorage
BLOB_RECORD_SIZES = range(30, 512)      # bytes, with what a cipher may add
STATELESS = 64                          # bytes: a blob has no state, so its pickle is shorter


def blob_files_of(storage: Any) -> Any:
    """Return the storage if it can look up blob files, otherwise None."""
    return storage if IBlobStorage.providedBy(storage) else None


def is_blob(record: Any, files: Any, must_ask: bool = False) -> bool:
    """Return whether this record of an iterator has a file in the storage `files`, which may be
    None, or should have one.  Unless `must_ask`, a long pickle of another class has none."""
    if isinstance(record, ClusterRecord):
        return record.is_blob or has_blob_class(record.data)
    if not record.data:
        return False
    start = _start_of(record.data)
    if has_blob_class(start):
        return True
    if files is None:
        return False
    is_pickle = PICKLE.match(start)
    is_ordinary = len(start) > STATELESS or b'BTrees.' in start     # counters and empty trees
    if is_pickle and is_ordinary and not must_ask:
        return False
    try:
        files.loadBlob(record.oid, record.tid)
    except Unsupported:                 # a ZEO client without a blob directory
        if not is_pickle:
            raise
        return False
    except Exception as error:
        if not means_no_file(error):
            raise
        return False
    return True


def means_no_file(error: BaseException) -> bool:
    """Return whether a storage that has failed to open a blob says that it has no such file.

    Libraries wrap the answer in their own exceptions, so the causes count too.  A timeout, a
    refusal or a missing bucket says nothing about the file.  Neither does a bare 404, which a proxy
    may send while the store is down."""
    if isinstance(error, (POSKeyError, AssertionError)):    # RelStorage on PostgreSQL asserts
        return True
    cause: BaseException | None = error
    while cause is not None and not isinstance(cause, NEOStorageError):     # NEO has decided
        match getattr(cause, 'response', None):
            case {'Error': {'Code': 'NoSuchKey'}}:          # botocore's ClientError
                return True
        cause = cause.__cause__
    return False


def has_blob_class(data: bytes | None) -> bool:
    """Return whether ZODB would load this record as a blob, however its class is pickled."""
    if not data or b'ZODB.blob' not in data:
        return False
    reader = ObjectReader(factory=lambda _, module, name: find_global_Blob(module, name))
    try:
        return isinstance(reader.getGhost(data), Blob)
    except Exception:                   # another class, or not a pickle
        return False


def may_hide_blobs(record: Any) -> bool:
    """Return whether this record shows a wrapper behind which blobs cannot be recognized."""
    data = record.data or b''
    if not data.startswith(b'.') and record.oid != z64:
        return False
    start = _start_of(data)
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

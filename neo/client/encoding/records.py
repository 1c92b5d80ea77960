"""Data as the application knows them, and as they are stored: compressed, with a checksum."""
from ...protocol import limits
from ...protocol.checksum import NO_DATA, matches, record_checksum
from ...protocol.types import Encoding, Record
from ..exception import BrokenData, NEOStorageError
from .compression import decompress, uncompressed

PLAIN = Encoding.PLAIN
_new = tuple.__new__        # of a named tuple, in half of the time


def pack(compress, oid, base, tid, data, data_tid=None):
    """The Record of a revision; `compress(data)` gives `(Encoding, data)`.  With `data_tid` its
    data are there too; without `data`, only there."""
    if data is None:
        return Record(oid, base, tid, PLAIN, NO_DATA, None, data_tid)
    if type(data) is not bytes:
        data = bytes(memoryview(data))          # its owner may change it later
    if len(data) > limits.MAX_OBJECT:
        raise NEOStorageError('object %#x has %d bytes, which exceeds the limit of %d'
                              % (oid, len(data), limits.MAX_OBJECT))
    kind = PLAIN
    if compress is not uncompressed:
        kind, data = compress(data)
    return _new(Record, (oid, base, tid, kind, record_checksum(data), data, data_tid))


def checked_status(status: object) -> str:
    if not isinstance(status, str) or len(status) != 1 or not status.isascii():
        raise NEOStorageError('a transaction status must be one character, not %r' % (status,))
    return status


def check_metadata(metadata: tuple[bytes, bytes, bytes], tid: int | None = None) -> None:
    """Raise NEOStorageError if the user, description or extension is too long for any storage."""
    if max(map(len, metadata)) <= limits.MAX_METADATA:
        return
    name = 'the transaction'
    if tid is not None:
        name = 'transaction %#018x' % tid
    raise NEOStorageError('the user, description and extension of %s have %d, %d and %d bytes,'
                          ' which exceeds the limit of %d'
                          % (name, *map(len, metadata), limits.MAX_METADATA))


def verify(oid, tid, expected, data):
    """BrokenData if the stored bytes are not those that were sent to be stored."""
    if not matches(data, expected):
        raise _broken(oid, tid)


def _broken(oid, tid):
    return BrokenData('the data of object %#x at %#x does not match its checksum' % (oid, tid))


def unpack(kind, expected, data, oid, tid):
    """The data of a stored revision; BrokenData."""
    if not matches(data, expected):
        raise _broken(oid, tid)
    return data if kind == PLAIN else decompress(kind, data)

"""To which objects a record refers, and of which class it is, found without unpickling it.

ZODB writes a reference as a tuple that begins with the oid, a string of 8 bytes.  What only looks
like one costs a look into the database, and no more: no object is there, or one that nobody needs.
"""
import re
import zlib

from ..protocol.limits import AROUND_LOOKED, MAX_NAME
from ..protocol.types import Encoding
from . import zstd

# Of Python 3 (C) or Python 2 (U), and below 2^48: others are rather numbers or texts.  It begins
# with bytes that are always the same, as these are found ten times as fast.
REFERENCE = re.compile(rb'\x08\0\0(?<=[CU]\x08\0\0)(.{6})', re.DOTALL)
# A record begins with its class, maybe in a tuple with arguments.
CLASS = re.compile(rb'(?:\x80.)?\(*c([\w.]+)\n([\w.]+)\n')
CLASS_LOOKED = 4 * MAX_NAME     # bytes
BLOB = 'ZODB.blob.Blob'         # it can have no subclasses
ZLIBSTORAGE = b'.z'             # before what zc.zlibstorage has compressed


def references(encoding: int, data: bytes) -> list[int]:
    """The oids, in the order in which they stand in the record; of a long one, in its beginning."""
    if encoding != Encoding.PLAIN:
        data = _beginning(encoding, data, AROUND_LOOKED)
    found = REFERENCE.findall(data, 0, AROUND_LOOKED)
    return [int.from_bytes(oid, 'big') for oid in dict.fromkeys(found)]


def class_name(encoding: int, data: bytes) -> str:
    """With its module, and of MAX_NAME characters at most; empty if that can't be told."""
    if encoding:                        # not PLAIN
        if encoding == Encoding.BLOB:
            return BLOB
        data = _beginning(encoding, data, CLASS_LOOKED)
    if data.startswith(ZLIBSTORAGE):
        data = _beginning(Encoding.ZLIB, data[len(ZLIBSTORAGE):], CLASS_LOOKED)
    found = CLASS.match(data, 0, CLASS_LOOKED)
    return b'.'.join(found.groups()).decode()[:MAX_NAME] if found else ''


def _beginning(encoding: int, data: bytes, size: int) -> bytes:
    try:
        if encoding == Encoding.ZLIB:
            return zlib.decompressobj().decompress(data, size)
        if encoding == Encoding.ZSTD and zstd.IS_THERE:
            return zstd.beginning(data, size)
    except Exception:
        pass                            # whoever reads it will hear of that
    return b''

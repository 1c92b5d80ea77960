"""Finds a record's references and class without unpickling it.

ZODB writes a reference as a tuple that begins with the oid, a string of 8 bytes.  A false match
costs only a database lookup, which finds no object or an unneeded one.
"""
import re
import zlib

from ...protocol.limits import AROUND_LOOKED, MAX_NAME
from ...protocol.types import Encoding
from . import zstd

# Python 3 (C) or Python 2 (U) oids below 2^48; higher values are more likely numbers or text.  The
# pattern begins with constant bytes, which makes the search ten times as fast.
REFERENCE = re.compile(rb'\x08\0\0(?<=[CU]\x08\0\0)(.{6})', re.DOTALL)
# A record begins with its class, maybe in a tuple with arguments.
CLASS = re.compile(rb'(?:\x80.)?\(*c([\w.]+)\n([\w.]+)\n')
# zodb-pgjsonb writes a tuple of two names instead.
CLASS_NAMES = re.compile(rb'\x80.X.\0\0\0([\w.]+)X.\0\0\0([\w.]+)\x86', re.DOTALL)
CLASS_LOOKED = 4 * MAX_NAME     # bytes
BLOB = 'ZODB.blob.Blob'         # it can have no subclasses
ZLIBSTORAGE = b'.z'             # prefix of records compressed by zc.zlibstorage


def references(encoding: int, data: bytes) -> list[int]:
    """Return the referenced oids in order.  Only the beginning of a long record is searched."""
    if encoding != Encoding.PLAIN:
        data = _beginning(encoding, data, AROUND_LOOKED)
    if data[:2] == ZLIBSTORAGE:
        data = _beginning(Encoding.ZLIB, data[len(ZLIBSTORAGE):], AROUND_LOOKED)
    found = REFERENCE.findall(data, 0, AROUND_LOOKED)
    return [int.from_bytes(oid, 'big') for oid in dict.fromkeys(found)]


def class_name(encoding: int, data: bytes) -> str:
    """Return the dotted class name, cut to MAX_NAME characters; empty if it is unknown."""
    if encoding:                        # not PLAIN
        if encoding == Encoding.BLOB:
            return BLOB
        data = _beginning(encoding, data, CLASS_LOOKED)
    if data.startswith(ZLIBSTORAGE):
        data = _beginning(Encoding.ZLIB, data[len(ZLIBSTORAGE):], CLASS_LOOKED)
    found = CLASS.match(data, 0, CLASS_LOOKED) or CLASS_NAMES.match(data, 0, CLASS_LOOKED)
    return b'.'.join(found.groups()).decode()[:MAX_NAME] if found else ''


def _beginning(encoding: int, data: bytes, size: int) -> bytes:
    try:
        if encoding == Encoding.ZLIB:
            return zlib.decompressobj().decompress(data, size)
        if encoding == Encoding.ZSTD:
            return zstd.beginning(data, size)
    except Exception:
        pass                            # the client that loads the record gets the error
    return b''

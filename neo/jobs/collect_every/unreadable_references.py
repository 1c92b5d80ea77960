"""Reads references without the application, and refuses any record that could hide one."""
import zlib
from io import BytesIO
from typing import Any

from ZODB._compat import PersistentUnpickler

from ...cluster.records.references import ZLIBSTORAGE, class_name
from ...protocol.limits import MAX_OBJECT
from ...protocol.types import Encoding

OID = 8                         # bytes


class Opaque(Exception):
    """The record is not in ZODB's format: a storage wrapper may have transformed it."""


def references(data: bytes) -> list[bytes]:
    """Return what ZODB's `referencesf` returns for the application.  Raises Opaque."""
    oids = []
    for reference in _parse(unwrapped(data))[1]:
        if not isinstance(reference, list):     # weak, or to another database
            oid = reference[0] if isinstance(reference, tuple) and reference else reference
            if isinstance(oid, str) and oid.isascii():      # written by Python 2
                oid = oid.encode()
            if not isinstance(oid, bytes) or len(oid) != OID:
                raise Opaque('a reference is not an oid')
            oids.append(oid)
    return oids


def check_root(data: bytes) -> None:
    """Raise Opaque unless the root's state fits its class.  This detects a wrapper that keeps the
    class and writes valid pickles, behind which everything would look unreferenced."""
    data = unwrapped(data)
    state = _parse(data)[0]
    if class_name(Encoding.PLAIN, data).endswith('.PersistentMapping') and not (
            isinstance(state, dict) and state.keys() & {'data', '_container'}):
        raise Opaque('its state is not that of a mapping')


def unwrapped(data: bytes) -> bytes:
    """Undo the compression of zc.zlibstorage.  Raises Opaque."""
    if not data.startswith(ZLIBSTORAGE):
        return data
    stream = zlib.decompressobj()
    try:
        data = stream.decompress(data[len(ZLIBSTORAGE):], MAX_OBJECT)
    except zlib.error:
        pass
    if not stream.eof or stream.unused_data:
        raise Opaque('it has the prefix of zc.zlibstorage, but other contents')
    return data


def _parse(data: bytes) -> tuple[Any, list[Any]]:
    """Return the state without its instances, and the references.  No class is imported."""
    file, found = BytesIO(data), list[Any]()
    unpickler = PersistentUnpickler(None, found.append, file)
    try:
        parts = unpickler.noload(), unpickler.noload()
    except Exception:
        raise Opaque('it does not consist of two pickles') from None
    if file.tell() != len(data):
        raise Opaque('other data follows its two pickles')
    for part in parts:
        if isinstance(part, (bytes, str)) and len(part) >= OID:
            raise Opaque('its class or state is a single string')
    return parts[1], found

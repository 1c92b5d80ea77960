"""A second attempt at conflicts that BTrees has refused.

Its C code compares values with `<`, so an untouched dict looks changed.  Here the same resolver
compares the values' pickles instead.  All its other reasons to refuse remain."""
from collections.abc import Callable
from contextlib import suppress
from io import BytesIO
from typing import Any

from BTrees.Interfaces import BTreesConflictError
from ZODB._compat import PersistentPickler, PersistentUnpickler, _protocol
from ZODB.ConflictResolution import (PersistentReferenceFactory, find_global, persistent_id,
                                     tryToResolveConflict)
from ZODB.POSException import ConflictError

# A subclass that overrides one of these may give its state another meaning.
INHERITED = '_p_resolveConflict', '__getstate__', '__setstate__'


class Comparable(bytes):
    """A value's pickle, which stands in for it during the merge."""
    value: object


class Resolution:
    """Resolves one conflict.  It stands in for the storage in ZODB's resolver, and keeps the
    records for all attempts.  `encode` and `decode` are those of the storage's wrappers."""

    def __init__(self, load: Callable[[bytes, bytes], bytes], encode: Callable[[bytes], bytes],
                 decode: Callable[[bytes], bytes]) -> None:
        self._loaded: dict[bytes, bytes] = {}           # by serial
        self._load_error: Exception | None = None
        self._load = load
        self._crs_transform_record_data = encode
        self._crs_untransform_record_data = decode

    def loadSerial(self, oid: bytes, serial: bytes) -> bytes:
        if self._load_error is not None:        # it may have taken long
            raise self._load_error
        if serial not in self._loaded:
            try:
                self._loaded[serial] = self._load(oid, serial)
            except Exception as error:
                self._load_error = error
                raise
        return self._loaded[serial]

    def resolve(self, oid: bytes, committed_serial: bytes, old_serial: bytes, new: bytes,
                committed_data: bytes = b'') -> bytes:
        """Return the merged record, or raise ConflictError.  ZODB's resolver comes last, because it
        logs an error if two values cannot be compared."""
        decode = self._crs_untransform_record_data
        try:
            decoded = decode(new)
            if _btrees_base(_reader(decoded, PersistentReferenceFactory()).load()):
                old = decode(self.loadSerial(oid, old_serial))
                committed = decode(committed_data or self.loadSerial(oid, committed_serial))
                if merged := _merge_either_way(old, committed, decoded):
                    return self._crs_transform_record_data(merged)
        except BTreesConflictError:
            raise ConflictError(oid=oid, serials=(committed_serial, old_serial),
                                data=decoded) from None
        except Exception:
            pass                        # ZODB's resolver meets it too, and reports it
        return tryToResolveConflict(self, oid, committed_serial, old_serial, new, committed_data)


def _merge_either_way(old: bytes, committed: bytes, new: bytes) -> bytes | None:
    with suppress(Exception):           # this is faster, and what other storages do
        return merge(old, committed, new, by_pickle=False)
    return merge(old, committed, new)


def _reader(data: bytes, references: PersistentReferenceFactory) -> Any:
    return PersistentUnpickler(find_global, references.persistent_load, BytesIO(data))


def merge(old: bytes, committed: bytes, new: bytes, by_pickle: bool = True) -> bytes | None:
    """Return the merged record, or raise the resolver's error.  Return None unless the class
    resolves conflicts as BTrees' mappings with object values do."""
    references = PersistentReferenceFactory()
    cls = _reader(new, references).load()
    base = _btrees_base(cls)
    if base is None:
        return None
    is_tree = 'BTree' in base.__name__
    states = []
    for data in old, committed, new:
        unpickler = _reader(data, references)
        if unpickler.load() is not cls:
            return None
        state = unpickler.load()
        if state is None or (is_tree and len(state) != 1):      # emptied or split
            return None
        states.append(state)
    if not by_pickle:
        return _dump(cls, base()._p_resolveConflict(*states))
    comparable = [_map_values(state, is_tree, _comparable) for state in states]
    merged = base()._p_resolveConflict(*comparable)
    return _dump(cls, _map_values(merged, is_tree, lambda it: it.value))


def _btrees_base(cls: Any) -> Any:
    for base in getattr(cls, '__mro__', ()):
        kind = base.__name__[1:].removesuffix('Py')
        if base.__module__.startswith('BTrees.') and kind in ('OBTree', 'OBucket'):
            if all(getattr(cls, name) is getattr(base, name) for name in INHERITED):
                return base
    return None


def _map_values(state: Any, is_tree: bool, convert: Callable[[Any], object]) -> Any:
    if is_tree:
        (bucket,), = state
        return ((_map_values(bucket, False, convert),),)
    items = list(state[0])
    items[1::2] = map(convert, items[1::2])
    return tuple(items), *state[1:]


def _comparable(value: object) -> Comparable:
    result = Comparable(_dump(value))
    result.value = value
    return result


def _dump(*values: object) -> bytes:
    file = BytesIO()
    pickler = PersistentPickler(persistent_id, file, _protocol)
    for value in values:
        pickler.dump(value)
    return file.getvalue()

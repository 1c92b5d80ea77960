"""A second attempt at conflicts that BTrees has refused.

Its C code compares values with `<`, so an untouched dict looks changed.  Here the same resolver
compares the values' pickles instead.  All its other reasons to refuse remain."""
from collections.abc import Callable
from io import BytesIO
from typing import Any

from ZODB._compat import PersistentPickler, PersistentUnpickler, _protocol
from ZODB.ConflictResolution import PersistentReferenceFactory, find_global, persistent_id


class Comparable(bytes):
    """A value's pickle, which stands in for it during the merge."""
    value: object


def merge(new: bytes, load_others: Callable[[], list[bytes]]) -> bytes | None:
    """Merge with the old and the committed record, or raise the resolver's error.  Return None
    unless the class resolves conflicts as BTrees' mappings with object values do."""
    references = PersistentReferenceFactory()

    def reader(data: bytes) -> Any:
        return PersistentUnpickler(find_global, references.persistent_load, BytesIO(data))

    cls = reader(new).load()
    base = _btrees_base(cls)
    if base is None:
        return None
    is_tree = 'BTree' in base.__name__
    states = []
    for data in *load_others(), new:
        unpickler = reader(data)
        if unpickler.load() is not cls:
            return None
        state = unpickler.load()
        if state is None or (is_tree and len(state) != 1):      # emptied or split
            return None
        states.append(_map_values(state, is_tree, _comparable))
    merged = base()._p_resolveConflict(*states)
    return _dump(cls, _map_values(merged, is_tree, lambda it: it.value))


def _btrees_base(cls: Any) -> Any:
    for base in getattr(cls, '__mro__', ()):
        kind = base.__name__[1:].removesuffix('Py')
        if base.__module__.startswith('BTrees.') and kind in ('OBTree', 'OBucket'):
            if cls._p_resolveConflict is base._p_resolveConflict:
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

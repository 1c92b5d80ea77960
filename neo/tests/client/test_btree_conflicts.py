"""Merges agree with BTrees' Python resolver, given strict equality."""
import random
from collections import Counter
from importlib import import_module
from io import BytesIO
from typing import Any

import pytest
from BTrees.IOBTree import IOBTree, IOBucket
from ZODB._compat import PersistentPickler, PersistentUnpickler
from ZODB.ConflictResolution import PersistentReference, persistent_id
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.POSException import ConflictError
from ZODB.utils import p64, z64

from ...client.btree_conflicts import Resolution, merge

REFERENCES = [PersistentReference(it) for it in [
    (p64(1), IOBucket), (p64(2), IOBucket), p64(1),
    ['w', (p64(1),)], ['w', (p64(1), 'other')],
    ['m', ('other', p64(1), IOBucket)], ['n', ('other', p64(1))], ['n', ('third', p64(1))]]]
# The values of each group are easily confused.
GROUPS: list[list[Any]] = [
    [1, 1.0, True, 0.0, -0.0, None, float('nan')],
    [{1: 1}, {1: True}, {1: 1, 2: 2}, {2: 2, 1: 1}],
    REFERENCES,
    [{1: it} for it in REFERENCES]]
OLD, COMMITTED, NEW = (1, {}), (1, {}, 2, {}), (1, {}, 3, {})
MERGED = 1, {}, 2, {}, 3, {}


class PlainSubclass(IOBTree):
    pass


class OwnResolver(IOBTree):
    def _p_resolveConflict(self, *states: object) -> None:
        raise ConflictError


class OwnState(IOBucket):
    def __setstate__(self, state: object) -> None:
        super().__setstate__(state)


def state_of(cls: type, items: Any, *next_bucket: object) -> Any:
    bucket = tuple(items), *next_bucket
    return ((bucket,),) if hasattr(cls, '_firstbucket') else bucket


def record(cls: type, state: object) -> bytes:
    file = BytesIO()
    pickler = PersistentPickler(persistent_id, file, 3)
    pickler.dump(cls)
    pickler.dump(state)
    return file.getvalue()


def text(data: bytes | None) -> str | None:
    """Return a form of the record in which all the values of GROUPS differ."""
    if data is None:
        return None
    unpickler = PersistentUnpickler(None, repr, BytesIO(data))
    return repr([unpickler.load(), unpickler.load()])


def merged(cls: type, *states: object) -> str | None:
    try:
        return text(merge(*[record(cls, state) for state in states]))
    except ConflictError:
        return None


def random_versions(rng: random.Random, values: int) -> list[list[int]]:
    """Return the old, committed and new items: keys alternate with indexes of values."""
    old = {key: rng.randrange(values) for key in rng.sample(range(6), rng.randint(1, 5))}
    versions = [old, dict(old), dict(old)]
    for version in versions[1:]:
        for _ in range(rng.randrange(3)):
            version[rng.randrange(6)] = rng.randrange(values)
        version.pop(rng.randrange(12), None)
    return [[it for item in sorted(version.items()) for it in item] for version in versions]


def with_values(items: Any, values: list[Any]) -> list[Any]:
    result = list(items)
    result[1::2] = [values[index] for index in items[1::2]]
    return result


@pytest.mark.long
@pytest.mark.parametrize('kind', ['Bucket', 'BTree'])
@pytest.mark.parametrize('family', ['IO', 'LO', 'OO', 'UO', 'QO'])
def test_random_changes(family: str, kind: str) -> None:
    module = import_module('BTrees.%sBTree' % family)
    cls = getattr(module, family + kind)
    in_python = getattr(module, family + kind + 'Py')()
    refusals: Counter[bool] = Counter()
    for seed in range(300):
        rng = random.Random(family + kind + str(seed))
        values = rng.choice(GROUPS)
        versions = random_versions(rng, len(values))
        try:
            state = in_python._p_resolveConflict(*[state_of(cls, it) for it in versions])
        except ConflictError:
            expected = None
        else:
            items = state[0] if kind == 'Bucket' else state[0][0][0]
            expected = text(record(cls, state_of(cls, with_values(items, values))))
        states = [state_of(cls, with_values(it, values)) for it in versions]
        assert merged(cls, *states) == expected, seed
        refusals[expected is None] += 1
    assert min(refusals[True], refusals[False]) > 50


def test_the_next_bucket_is_kept() -> None:
    *states, result = [(it, REFERENCES[0]) for it in (OLD, COMMITTED, NEW, MERGED)]
    assert merged(IOBucket, *states) == text(record(IOBucket, result))


@pytest.mark.parametrize('side', [1, 2])
@pytest.mark.parametrize('cls, state', [
    pytest.param(IOBucket, (OLD, REFERENCES[0]), id='split bucket'),
    pytest.param(IOBucket, ((),), id='emptied bucket'),
    pytest.param(IOBTree, ((REFERENCES[0], 5, REFERENCES[1]), REFERENCES[0]), id='split tree'),
    pytest.param(IOBTree, None, id='emptied tree')])
def test_changes_of_structure_are_refused(cls: type, state: object, side: int) -> None:
    states = [state_of(cls, it) for it in (OLD, COMMITTED, NEW)]
    assert merged(cls, *states)
    states[side] = state
    assert merged(cls, *states) is None


@pytest.mark.parametrize('cls', [PlainSubclass, OwnResolver, OwnState])
def test_only_plain_subclasses_are_merged(cls: type) -> None:
    *states, result = [state_of(cls, it) for it in (OLD, COMMITTED, NEW, MERGED)]
    expected = text(record(cls, result)) if cls is PlainSubclass else None
    assert merged(cls, *states) == expected


def test_a_change_of_class_is_refused() -> None:
    old, committed, new = [state_of(IOBTree, it) for it in (OLD, COMMITTED, NEW)]
    assert not merge(record(IOBTree, old), record(PlainSubclass, committed), record(IOBTree, new))


@pytest.mark.parametrize('old_value, value', [({}, {}), (1, 'one'), (REFERENCES[0], 1)])
def test_a_second_attempt_loads_and_logs_nothing(tmp_path: Any, caplog: Any, old_value: object,
                                                 value: object) -> None:
    loaded = []

    class Counting(FileStorage):
        def loadSerial(self, oid: bytes, serial: bytes) -> Any:
            loaded.append(serial)
            return super().loadSerial(oid, serial)

    storage = Counting(str(tmp_path / 'Data.fs'))
    serials = [z64]
    for items in (1, old_value), (1, value, 2, {}):
        transaction = TransactionMetaData()
        storage.tpc_begin(transaction)
        storage.store(z64, serials[-1], record(IOBucket, (items,)), '', transaction)
        storage.tpc_vote(transaction)
        serials.append(storage.tpc_finish(transaction))
    _, old, committed = serials
    resolution = Resolution(storage.loadSerial, bytes, bytes)
    result = resolution.resolve(z64, committed, old, record(IOBucket, ((1, old_value, 3, {}),)))
    storage.close()
    assert text(result) == text(record(IOBucket, ((1, value, 2, {}, 3, {}),)))
    assert loaded == [old, committed]
    assert not [it for it in caplog.records if it.levelname == 'ERROR']


def test_a_failed_load_is_not_repeated() -> None:
    loaded = []

    def load(oid: bytes, serial: bytes) -> bytes:
        loaded.append(serial)
        raise TimeoutError

    with pytest.raises(ConflictError):
        Resolution(load, bytes, bytes).resolve(z64, p64(2), p64(1), record(IOBucket, (NEW,)))
    assert loaded == [p64(1)]

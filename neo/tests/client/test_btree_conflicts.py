"""Merges agree with BTrees' Python resolver, given strict equality."""
import pickle
import random
from io import BytesIO

from BTrees.IOBTree import IOBucket, IOBucketPy
from ZODB.POSException import ConflictError

from neo.client.btree_conflicts import merge

VALUES = [1, 1.0, True, None, {1: 1}, {1: True}, {1: 1, 2: 2}, {2: 2, 1: 1}]


def test_random_changes() -> None:
    for seed in range(500):
        rng = random.Random(seed)
        old = {key: rng.choice(VALUES) for key in rng.sample(range(9), 4)}
        versions = [old, dict(old), dict(old)]
        for version in versions[1:]:
            version[rng.randrange(9)] = rng.choice(VALUES)
            version.pop(rng.randrange(18), None)
        strict = [IOBucket({key: repr(it[key]) for key in it}).__getstate__() for it in versions]
        records = [pickle.dumps(IOBucket, 3) + pickle.dumps(IOBucket(it).__getstate__(), 3)
                   for it in versions]
        try:
            expected = list(map(str, IOBucketPy()._p_resolveConflict(*strict)[0]))
        except ConflictError:
            expected = None
        try:
            unpickler = pickle.Unpickler(BytesIO(merge(records[2], records[:2].copy) or b''))
            assert unpickler.load() is IOBucket
            found = list(map(repr, unpickler.load()[0]))
        except ConflictError:
            found = None
        assert found == expected, seed

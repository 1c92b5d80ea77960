"""The second attempt at a conflict in a BTree, with the records that ZODB really writes."""
from contextlib import closing

import pytest
import transaction
import ZODB
from BTrees.OOBTree import OOBTree
from persistent.mapping import PersistentMapping
from zc.zlibstorage import ZlibStorage
from ZODB.FileStorage import FileStorage
from ZODB.POSException import ConflictError

from ...client.Storage import Storage

TEXT = 'long enough to be compressed ' * 10


class MergingStorage(FileStorage):
    tryToResolveConflict = Storage.tryToResolveConflict


class Inheriting(OOBTree):
    pass


class Refusing(OOBTree):
    def _p_resolveConflict(self, old, committed, new):
        raise ConflictError


@pytest.fixture
def db(tmp_path):
    with closing(ZODB.DB(ZlibStorage(MergingStorage(str(tmp_path / 'Data.fs'))))) as db:
        yield db


def race(db, first, second, cls=OOBTree, size=4):
    """Apply two concurrent changes to a tree of dicts, and return the tree."""
    with db.transaction() as connection:
        connection.root.tree = cls({key: {TEXT: PersistentMapping(n=key)} for key in range(size)})
    connections = [db.open(transaction.TransactionManager()) for _ in range(2)]
    first(connections[0].root.tree)
    second(connections[1].root.tree)
    for connection in connections:
        connection.transaction_manager.commit()
    return db.open(transaction.TransactionManager()).root.tree


def put(key):
    return lambda tree: tree.update({key: {TEXT: PersistentMapping(n=-1)}})


@pytest.mark.parametrize('cls', [OOBTree, Inheriting])
@pytest.mark.parametrize('size', [4, 100])
def test_both_changes_and_all_other_items_are_kept(db, cls, size):
    tree = race(db, put(1), put(2), cls, size)
    tree._check()
    assert [value[TEXT]['n'] for value in tree.values()] == [0, -1, -1, *range(3, size)]
    record, _ = db.storage.base.load(tree._p_oid)
    assert record.startswith(b'.z')
    record, _ = db.storage.load(tree._p_oid)
    assert cls.__name__.encode() in record


def split(tree):
    tree.update({2 + i / 100: {} for i in range(1, 50)})


def empty(tree):
    for key in list(tree.keys(max=40)):
        del tree[key]


@pytest.mark.parametrize('size', [4, 100])
@pytest.mark.parametrize('first, second', [
    (put(1), put(1)),
    (put(1), lambda tree: tree.pop(1)),
    (split, put(0.5)),
    (empty, put(0.5)),
])
def test_real_conflicts_remain(db, first, second, size):
    with pytest.raises(ConflictError):
        race(db, first, second, size=size)
    with pytest.raises(ConflictError):
        race(db, second, first, size=size)


def test_the_refusal_of_another_resolver_is_final(db):
    with pytest.raises(ConflictError):
        race(db, put(1), put(2), Refusing)

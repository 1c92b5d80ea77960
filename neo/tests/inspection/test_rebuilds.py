"""The rebuild of a BTree against a dict.  It works with any storage, so these use a FileStorage."""
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from random import Random
from typing import Any

import pytest
import ZODB
from BTrees.OOBTree import OOBTree, OOBucket
from transaction import TransactionManager
from ZODB.blob import Blob
from ZODB.Connection import resetCaches
from ZODB.FileStorage import FileStorage
from ZODB.POSException import ConflictError
from ZODB.utils import load_current, u64

from neo.client.repairs import RepairError, rebuild_btree

from ..alarms import before_line
from .site import Page
from .trees import (KINDS, Shallow, Titled, as_dict, buckets_of, children_of, edit, is_sound,
                    overwrite, parts_of)


class Database:

    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        self.directory = directory
        self.db = ZODB.DB(FileStorage(str(directory / 'Data.fs'),
                                      blob_dir=str(directory / 'blobs')))
        self.connection = self.db.open(TransactionManager())
        self.commit = self.connection.transaction_manager.commit

    def close(self) -> None:
        self.connection.transaction_manager.abort()
        self.db.close()

    def add(self, tree: Any) -> Any:
        self.connection.root.tree = tree
        self.commit()
        return tree

    def now(self) -> int:
        """Return the present as a past."""
        return u64(self.db.lastTransaction()) + 1

    def copy(self) -> Path:
        return shutil.copytree(self.directory, self.directory.with_name('copy')) / 'Data.fs'

    def lose(self, *parts: Any) -> None:
        overwrite(self.db.storage, {part._p_oid: None for part in parts})

    def tree(self) -> Any:
        resetCaches()
        return self.db.open(TransactionManager()).root.tree

    def rebuild(self, tree: Any, past: Any = None, **options: Any) -> Any:
        return rebuild_btree(self.connection, tree._p_oid, past, **options)


@pytest.fixture
def database(tmp_path: Path) -> Iterator[Database]:
    with closing(Database(tmp_path / 'live')) as made:
        yield made


def hundred(database: Database) -> Any:
    return database.add(Shallow({key: 'old' for key in range(0, 1000, 10)}))


@pytest.mark.long
@pytest.mark.parametrize('seed', range(len(KINDS)))
def test_intact_entries_stay_and_lost_ones_come_from_the_past(database: Database,
                                                              seed: int) -> None:
    rnd = Random(seed)
    tree = database.add(KINDS[seed]())
    edit(tree, rnd, 40)
    then, past = as_dict(tree), database.now()
    old_buckets = {bucket._p_oid: set(bucket) for bucket in buckets_of(tree)}
    edit(tree, rnd, 15)
    now, buckets = as_dict(tree), buckets_of(tree)
    lost = rnd.sample(parts_of(tree), rnd.randint(1, 4))
    lost_oids = {part._p_oid for part in lost}
    # A bucket survives if the tree, the chain or the past leads to it.
    hidden = {part._p_oid for node in lost if type(node) is type(tree) for part in parts_of(node)}
    intact, is_reached = {}, False
    for bucket in buckets:
        is_named = bucket._p_oid not in hidden or bucket._p_oid in old_buckets
        is_reached = bucket._p_oid not in lost_oids and (is_reached or is_named)
        if is_reached:
            intact.update(as_dict(bucket))
    # The ranges of the lost buckets, which a key of the past is in if its neighbors say so.
    firsts = [min(bucket) for bucket in buckets]
    database.lose(*lost)

    result = database.rebuild(tree, past)
    rebuilt = database.tree()
    found = as_dict(rebuilt)
    assert is_sound(rebuilt) and result.entries == len(found) and result.changed
    assert intact.items() <= found.items()
    assert now.keys() & then.keys() <= found.keys()
    for key in found.keys() - intact.keys():
        assert (key, found[key]) in then.items() or (key, found[key]) in now.items()
    for key in found.keys() - now.keys():
        # A deleted key returns only from a lost bucket, or from between it and its predecessor.
        place = max(0, sum(first <= key for first in firsts) - 1)
        assert any(min(bucket) not in intact for bucket in buckets[place:place + 2]) or place == 0
    assert database.rebuild(tree, past) == (len(found), 0, [], False)


@pytest.mark.long
@pytest.mark.parametrize('seed', range(len(KINDS)))
def test_an_outdated_part_costs_no_entry_of_the_others(database: Database, seed: int) -> None:
    rnd = Random(seed)
    tree = database.add(KINDS[seed]())
    edit(tree, rnd, 40)
    old = {part._p_oid: load_current(database.db.storage, part._p_oid)[0]
           for part in parts_of(tree)}
    edit(tree, rnd, 30)
    part = rnd.choice([part for part in parts_of(tree) if part._p_oid in old])
    buckets = [bucket for bucket in buckets_of(tree) if bucket is not part]
    intact = {key: value for bucket in buckets for key, value in as_dict(bucket).items()}
    overwrite(database.db.storage, {part._p_oid: old[part._p_oid]})
    database.rebuild(tree, is_root=True)
    rebuilt = database.tree()
    assert is_sound(rebuilt) and intact.items() <= as_dict(rebuilt).items()


def test_a_restored_copy_supplies_what_a_pack_has_removed(database: Database) -> None:
    shared = database.connection.root.shared = Page(text='old')
    tree = database.add(OOBTree({key: Page(file=Blob(b'%d' % key), shared=shared)
                                 for key in range(100)}))
    copy = database.copy()
    shared.text = 'new'
    database.commit()
    bucket = buckets_of(tree)[2]
    keys, oid = list(bucket), tree[bucket.minKey()]._p_oid
    # FileStorage cannot pack around a missing object, so the loss begins as an empty bucket.
    bucket.__setstate__(((), bucket._next))
    bucket._p_changed = True
    database.commit()
    database.db.pack(time.time() + 1)
    (copy.parent / 'blobs').rename(copy.parent / 'elsewhere')
    with pytest.raises(RepairError, match='no file for blob'):
        database.rebuild(tree, copy)
    (copy.parent / 'elsewhere').rename(copy.parent / 'blobs')
    assert database.rebuild(tree, copy) == (100, len(keys), [(keys[0], keys[-1] + 1)], True)
    page = database.tree()[keys[0]]
    with page.file.open() as file:
        assert (page._p_oid, file.read(), page.shared.text) == (oid, b'%d' % keys[0], 'new')
    assert len(list(copy.parent.rglob('*.blob'))) == 100


def test_a_missing_root_keeps_its_attributes_and_buckets(database: Database) -> None:
    tree = database.add(Titled({key: 'old' for key in range(100)}))
    tree.title = Page(text='title')
    database.commit()
    past = database.now()
    tree[50] = tree[200] = 'new'
    del tree[70]
    database.commit()
    expected, inner = as_dict(tree), children_of(tree)[0]
    database.lose(tree, inner)
    with pytest.raises(RepairError, match='give a past'):
        database.rebuild(tree)
    with pytest.raises(RepairError, match='only a part'):
        database.rebuild(inner, past)
    assert database.rebuild(tree, past).recovered == 0
    assert (as_dict(database.tree()), database.tree().title.text) == (expected, 'title')


def test_the_garbage_of_an_earlier_rebuild_stays_garbage(database: Database) -> None:
    tree = hundred(database)
    past = database.now()
    tree.clear()
    tree.update({key: 'new' for key in range(0, 1000, 20)})
    database.commit()
    bucket = buckets_of(tree)[3]
    lower, upper = bucket.minKey(), bucket._next.minKey()
    expected = {key: 'new' for key in tree if key not in bucket}
    expected.update({key: 'old' for key in range(lower, upper, 10)})
    database.lose(bucket)
    database.rebuild(tree, past)
    assert as_dict(database.tree()) == expected


def test_a_key_that_an_intact_bucket_has_lost_stays_deleted(database: Database) -> None:
    tree = database.add(OOBTree({key: key for key in range(10_000)}))
    past = database.now()
    node = children_of(tree)[-1]
    buckets = children_of(node)
    for bucket, which in (buckets[0], 3), (buckets[1], -1), (buckets[2], 3), (buckets[-1], -1):
        del tree[bucket.keys()[which]]
    database.commit()
    expected = as_dict(tree)
    database.lose(node, buckets[3])
    assert database.rebuild(tree, past).recovered == len(buckets[3])
    assert as_dict(database.tree()) == expected


def set_state(database: Database, part: Any, state: Any) -> None:
    part.__setstate__(state)
    part._p_changed = True
    database.commit()


def test_a_repeated_key_keeps_the_value_that_a_lookup_finds(database: Database) -> None:
    tree = hundred(database)
    expected = as_dict(tree) | {5: 'listed'}
    bucket = buckets_of(tree)[3]
    items, following = bucket.__getstate__()
    set_state(database, bucket, ((0, 'outdated', 5, 'listed', *items), following))
    database.rebuild(tree, tree._p_jar)
    assert as_dict(database.tree()) == expected


def test_a_root_from_before_its_last_bucket_split(database: Database) -> None:
    tree = database.add(OOBTree({key: key for key in range(100)}))
    old = tree.__getstate__()
    tree.update({key: key for key in range(100, 200)})
    database.commit()
    set_state(database, tree, old)
    with pytest.raises(RepairError, match='only a part'):
        database.rebuild(tree)
    # The past is wrong, but a tree without gaps does not need it.
    assert database.rebuild(tree, 1, is_root=True).entries == 200


def test_a_node_that_contains_itself(database: Database) -> None:
    tree = hundred(database)
    node = children_of(tree)[1]
    items, first = node.__getstate__()
    set_state(database, node, ((*items[:-1], node), first))
    with pytest.raises(RepairError, match='contains itself'):
        database.rebuild(tree)


@pytest.mark.parametrize('entries', [{}, {1: 'one'}])
def test_a_small_tree_is_left_alone(database: Database, entries: dict[int, str]) -> None:
    assert database.rebuild(database.add(OOBTree(entries))) == (len(entries), 0, [], False)


def test_a_small_tree_with_a_successor_keeps_both(database: Database) -> None:
    tree = database.add(OOBTree())
    set_state(database, tree, ((((1, 'one'), OOBucket({2: 'two'})),),))
    database.rebuild(tree, is_root=True)
    assert as_dict(database.tree()) == {1: 'one', 2: 'two'}


def test_buckets_behind_a_lost_first_node_are_kept(database: Database) -> None:
    tree = hundred(database)
    expected = as_dict(tree)
    database.lose(children_of(tree)[0])
    database.rebuild(tree)
    assert as_dict(database.tree()) == expected


@pytest.mark.parametrize('fault, text', [
    (lambda tree: tree.pop(500), 'key 500 would be lost'),
    (lambda tree: tree.update({500: 'other'}), 'another value'),
    (lambda tree: tree._firstbucket.update({505: 'misplaced'}), 'does not find the key 505'),
    (lambda tree: tree._firstbucket.update({500: 'old'}), 'out of order')])
def test_a_wrong_result_is_not_committed(database: Database, fault: Any, text: str) -> None:
    def plant() -> None:
        frame = sys._getframe()
        while frame.f_code.co_name != 'inconsistency':
            frame = frame.f_back
        fault(frame.f_locals['tree'])

    tree = hundred(database)
    database.lose(buckets_of(tree)[3])
    last = database.db.lastTransaction()
    with (before_line(1, lambda code: code.co_name == 'inconsistency', plant),
          pytest.raises(RepairError, match=text)):
        database.rebuild(tree)
    assert database.db.lastTransaction() == last


def test_wrong_arguments_change_nothing(database: Database, tmp_path: Path) -> None:
    before_the_tree = database.now()
    tree = hundred(database)
    database.lose(buckets_of(tree)[3])
    last = database.db.lastTransaction()
    with closing(Database(tmp_path / 'other')) as other:
        hundred(other)
    for stored, past, text in [
            (database.connection.root(), None, 'not a BTree'),
            (buckets_of(tree)[0], None, 'not a BTree'),
            (children_of(tree)[0], None, 'only a part'),
            (tree, before_the_tree, 'does not have BTree'),
            (tree, database.now(), 'damaged in the past too'),
            (tree, tmp_path / 'Data.fs', 'is not a file'),
            (tree, other.directory / 'Data.fs', 'no transaction in common')]:
        with pytest.raises(RepairError, match=text):
            database.rebuild(stored, past)
    assert database.db.lastTransaction() == last


def test_commits_of_applications_are_never_lost(database: Database) -> None:
    def overtake() -> None:
        tree[500] = 'meanwhile'
        database.commit()
        tree[600] = 'later'             # it is committed after the rebuild

    tree = hundred(database)
    database.lose(buckets_of(tree)[3])
    with before_line(1, lambda code: code.co_name == '_refill', overtake) as struck:
        database.rebuild(tree)
    assert struck and database.tree()[500] == 'meanwhile'
    with pytest.raises(ConflictError):
        database.commit()


def test_an_interrupted_rebuild_changes_nothing(database: Database) -> None:
    def interrupt() -> None:
        raise KeyboardInterrupt

    tree = hundred(database)
    database.lose(buckets_of(tree)[3])
    last = database.db.lastTransaction()
    with (before_line(1, lambda code: code.co_name == '_loss', interrupt),
          pytest.raises(KeyboardInterrupt)):
        database.rebuild(tree)
    assert database.db.lastTransaction() == last
    assert database.rebuild(tree).entries == 98


def test_a_lost_last_node_does_not_crash_the_console(database: Database) -> None:
    tree = database.add(OOBTree({key: key for key in range(10_000)}))
    node = children_of(tree)[-1]
    first = children_of(node)[0]
    expected = [key for key in tree if key < first.minKey()]
    database.lose(node, first)
    damaged = database.now()
    database.rebuild(tree)
    assert list(database.tree()) == expected
    database.lose(tree)
    with pytest.raises(RepairError, match='damaged in the past too'):
        database.rebuild(tree, damaged)


def test_a_bucket_before_a_lost_one_covers_only_its_own_keys(database: Database) -> None:
    tree = database.add(OOBTree({key: key for key in range(10_000)}))
    past, node = database.now(), children_of(tree)[0]
    database.lose(node, children_of(node)[3])
    assert database.rebuild(tree, past).entries == 10_000


def test_an_empty_last_bucket_does_not_crash_the_console(database: Database) -> None:
    tree = hundred(database)
    bucket = buckets_of(tree)[-1]
    expected = [key for key in tree if key not in bucket]
    set_state(database, bucket, ((),))
    database.rebuild(tree)
    assert list(database.tree()) == expected

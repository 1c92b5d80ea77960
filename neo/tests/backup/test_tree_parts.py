"""`--object` restores a part of a BTree if, and only if, the tree stays consistent."""
from collections.abc import Iterator
from contextlib import closing
from datetime import date, timedelta
from random import Random
from typing import Any

import pytest
import ZODB
from BTrees.OOBTree import OOBTree
from persistent.mapping import PersistentMapping
from transaction import TransactionManager
from ZODB.DemoStorage import DemoStorage
from ZODB.utils import load_current, p64, u64

from neo.client.repairs import rebuild_btree, recover_item
from neo.copying.backup.tree_parts import TreeCheck

from ..alarms import before_line
from ..inspection.trees import (KINDS, Shallow, as_dict, buckets_of, children_of, edit, is_sound,
                                overwrite, parts_of)
from .sites import Site, address, fails, succeeds


def records_of(db: Any, oids: Any) -> dict[int, bytes]:
    return {u64(oid): load_current(db.storage, oid)[0] for oid in oids}


@pytest.mark.long
@pytest.mark.parametrize('seed', range(len(KINDS)))
def test_the_verdict_is_that_of_btrees(seed: int) -> None:
    rnd = Random(seed)
    db = ZODB.DB(None)
    connection = db.open(TransactionManager())
    tree = connection.root.tree = KINDS[seed]()
    connection.transaction_manager.commit()
    edit(tree, rnd, 40)
    oids = [part._p_oid for part in parts_of(tree)]
    then = records_of(db, oids)
    edit(tree, rnd, 15)
    now = records_of(db, oids + [part._p_oid for part in parts_of(tree)])
    for oid in oids:
        trial = DemoStorage(base=db.storage, close_base_on_close=False)
        overwrite(trial, {oid: then[u64(oid)]})
        with closing(ZODB.DB(trial)) as restored:
            expected = is_sound(restored.open(TransactionManager()).root.tree)
        problem = TreeCheck(u64(tree._p_oid), {u64(oid)}, then.get, now.get).problem({u64(oid)})
        assert (problem is None) == expected, problem


def day(number: int) -> date:
    """Return a key whose class the check cannot compare."""
    return date(2020, 1, 1) + timedelta(number)


@pytest.mark.parametrize('part, is_lost, removed, added, fits', [
    ('bucket', True, 20, None, True),       # its upper bound is a later key of the backup
    ('bucket', True, 10, None, False),      # its first key is below its lower bound
    ('root', False, 20, None, True),        # the backup has the first key of the next bucket
    ('root', False, 20, 21, False),         # the bucket has a key above its earlier upper bound
    ('root', True, None, 17, True),         # its upper bound is the first key of the next bucket
])
def test_either_state_shows_the_order_of_unknown_keys(
        part: str, is_lost: bool, removed: int | None, added: int | None, fits: bool) -> None:
    db = ZODB.DB(None)
    connection = db.open(TransactionManager())
    tree = connection.root.tree = Shallow({day(number): 0 for number in range(0, 40, 5)})
    connection.transaction_manager.commit()
    bucket = buckets_of(tree)[1]
    assert list(bucket) == [day(10), day(15)]
    oids = [each._p_oid for each in parts_of(tree)]
    then = records_of(db, oids)
    if removed:
        del tree[day(removed)]
    if added:
        tree[day(added)] = 0
    connection.transaction_manager.commit()
    now = records_of(db, oids)
    oid = u64({'bucket': bucket, 'root': tree}[part]._p_oid)
    if is_lost:
        del now[oid]
    problem = TreeCheck(u64(tree._p_oid), {oid}, then.get, now.get).problem({oid})
    assert (problem is None) == fits, problem
    overwrite(db.storage, {p64(oid): then[oid]})
    with closing(ZODB.DB(db.storage)) as restored:
        assert is_sound(restored.open(TransactionManager()).root.tree) == fits


@pytest.mark.parametrize('added', [[20], [20, 21]], ids=['at the bound', 'beyond it'])
def test_an_unknown_key_that_has_moved_to_the_bucket_before(added: list[int]) -> None:
    db = ZODB.DB(None)
    connection = db.open(TransactionManager())
    tree = connection.root.tree = Shallow({day(number): 0 for number in range(0, 40, 5)})
    connection.transaction_manager.commit()
    oids = [each._p_oid for each in parts_of(tree)]
    then = records_of(db, oids)
    del tree[day(20)]
    tree.update({day(number): 0 for number in added})
    connection.transaction_manager.commit()
    assert day(20) in buckets_of(tree)[1]       # the earlier root looks for it in the next bucket
    root = u64(tree._p_oid)
    assert TreeCheck(root, {root}, then.get, records_of(db, oids).get).problem({root})


class Scene:
    """A tree in a cluster, and its backup."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.db = ZODB.DB(site.cluster.client())
        self.connection = self.db.open(TransactionManager())
        self.commit = self.connection.transaction_manager.commit

    def back_up(self, tree: Any) -> Any:
        self.connection.root.tree = tree
        self.commit()
        self.site.back_up()
        self.at = '0x' + self.db.lastTransaction().hex()
        return tree

    def lose(self, *parts: Any) -> None:
        self.commit()
        overwrite(self.db.storage, {part._p_oid: None for part in parts})

    def restore(self, part: Any) -> tuple[Any, ...]:
        return ('--restore', self.site.folder, *address(self.site.cluster), '--at', self.at, '-y',
                '--object', '0x' + part._p_oid.hex())

    def entries(self) -> dict[Any, Any]:
        with closing(ZODB.DB(self.site.cluster.client())) as db:
            tree = db.open(TransactionManager()).root.tree
            assert is_sound(tree)
            return as_dict(tree)


@pytest.fixture
def scene(single: Site) -> Iterator[Scene]:
    made = Scene(single)
    with closing(made.db):
        yield made


def test_a_bucket_that_has_split_is_refused_and_a_rebuild_takes_its_entries(scene: Scene) -> None:
    tree = scene.back_up(OOBTree({key: 'old' for key in range(0, 1000, 10)}))
    bucket = buckets_of(tree)[2]
    tree.update({key: 'new' for key in range(bucket.minKey() + 1, bucket.maxKey(), 2)})
    expected = {key: value for key, value in tree.items() if key not in bucket or value == 'old'}
    scene.lose(bucket)
    scene.db.pack()
    for options in (), ('-n',):
        said = fails(*scene.restore(bucket), *options)
        assert 'damage BTree %#x' % u64(tree._p_oid) in said and '"Rebuild a BTree"' in said
    assert 'lose intact buckets' in fails(*scene.restore(tree))
    assert scene.site.cluster.ctl('inspect', '--dangling')[1] == 1
    copy = scene.site.directory / 'Data.fs'
    succeeds('--restore', scene.site.folder, '--to-filestorage', copy, '--at', scene.at)
    rebuild_btree(scene.connection, tree._p_oid, copy)
    assert scene.entries() == expected


def test_parts_that_still_fit_are_restored_one_after_another(scene: Scene) -> None:
    tree = scene.back_up(Shallow({key: 'old' for key in range(0, 1000, 10)}))
    buckets, node = buckets_of(tree), children_of(tree)[1]
    below = buckets_of(node)[0]
    tree.update({key: 'new' for key in range(900, 950)})
    expected = as_dict(tree)
    scene.lose(buckets[0], buckets[1], node, below)
    assert 'an interior node is missing' in fails(*scene.restore(below))
    for part in buckets[1], node, buckets[0]:
        succeeds(*scene.restore(part))
    assert scene.entries() == expected


def test_a_tree_that_was_cleared_returns_to_its_earlier_state(scene: Scene) -> None:
    tree = scene.back_up(Shallow({key: 'old' for key in range(100)}))
    expected = as_dict(tree)
    tree.clear()
    tree.update({key: 'new' for key in range(50)})
    scene.commit()
    scene.db.pack()
    succeeds(*scene.restore(tree))
    assert scene.entries() == expected


def test_a_removed_bucket_changes_nothing_and_says_so(scene: Scene) -> None:
    tree = scene.back_up(OOBTree({key: 'old' for key in range(100)}))
    before, bucket, after = buckets_of(tree)[1:4]
    for key in [*bucket, after.minKey()]:
        del tree[key]
    scene.commit()
    assert 'no longer a part of BTree' in succeeds(*scene.restore(bucket))
    assert 'split, added or removed' in fails(*scene.restore(before))
    assert 'no longer fit its place' in fails(*scene.restore(after))
    assert scene.entries() == as_dict(tree)


def test_keys_that_only_the_application_can_compare(scene: Scene) -> None:
    tree = scene.back_up(OOBTree({day(number): PersistentMapping() for number in range(0, 400, 2)}))
    same, _, wider, moved, _, unknown, after = buckets_of(tree)[1:8]
    deleted = moved.minKey()
    del tree[deleted]
    # The new bound is a key that the backup does not have.
    tree[after.minKey() + timedelta(1)] = PersistentMapping()
    del tree[after.minKey()]
    expected = list(tree)
    scene.lose(same, wider, unknown)
    for part in same, wider:
        succeeds(*scene.restore(part))
    for part in moved, unknown:
        said = fails(*scene.restore(part))
        assert 'only the application can compare' in said
    assert '"Rebuild a BTree"' in said and '"Recover a deleted folder"' in said
    copy = scene.site.directory / 'Data.fs'
    succeeds('--restore', scene.site.folder, '--to-filestorage', copy, '--at', scene.at)
    rebuild_btree(scene.connection, tree._p_oid, copy)
    scene.connection.sync()
    recover_item(tree, deleted, copy)
    assert set(scene.entries()) >= {*expected, deleted}


@pytest.mark.parametrize('step', ['commit', 'tpc_begin'])
def test_a_tree_that_changes_during_the_restore(scene: Scene, step: str) -> None:
    def split() -> None:
        tree.update({key: 'new' for key in range(bucket.minKey(), bucket.maxKey())})
        scene.commit()

    tree = scene.back_up(Shallow({key: 'old' for key in range(0, 100, 10)}))
    bucket = buckets_of(tree)[-1]
    with before_line(1, lambda code: code.co_name == step, split) as struck:
        assert 'nothing was restored' in fails(*scene.restore(tree))
    assert struck and scene.entries() == as_dict(tree)


def test_a_key_that_arrives_at_an_earlier_bound_during_the_restore(scene: Scene) -> None:
    def insert() -> None:
        tree[bound] = 'new'             # into the bucket before, and without changing the root
        scene.commit()

    tree = scene.back_up(OOBTree({key: 'old' for key in range(100)}))
    bound = buckets_of(tree)[2].minKey()
    del tree[bound]
    scene.commit()
    with before_line(1, lambda code: code.co_name == 'tpc_begin', insert) as struck:
        assert 'concurrent change' in fails(*scene.restore(tree))
    assert struck and 'no longer fit its place' in fails(*scene.restore(tree))
    assert scene.entries() == as_dict(tree)

"""Changes to different keys of a BTree are merged beside an untouched dict."""
from contextlib import closing

import pytest
import ZODB
from BTrees.IOBTree import IOBTree
from persistent.wref import WeakRef
from zc.zlibstorage import ZlibStorage

from ..daemons import Cluster


@pytest.mark.parametrize('is_wrapped', [False, True])
def test_a_commit_and_an_undo_are_merged(is_wrapped: bool) -> None:
    with Cluster() as cluster, closing(ZODB.DB(None, database_name='other')) as other:
        base = cluster.client()
        storage = ZlibStorage(base) if is_wrapped else base
        with closing(ZODB.DB(storage, databases=other.databases)) as db:
            with db.transaction() as connection:
                near = IOBTree({1: 2})
                far = connection.get_connection('other').root()
                value = {'text': 'x' * 999, 'near': near, 'weak': WeakRef(near), 'far': far}
                tree = connection.root.tree = IOBTree({1: value})

            with db.transaction() as later, db.transaction() as earlier:
                later.root.tree[2] = {}
                earlier.root.tree[3] = {}
            assert base.load(tree._p_oid)[0].startswith(b'.z') == is_wrapped

            with db.transaction() as connection:
                assert list(connection.root.tree) == [1, 2, 3]
                db.undo(db.undoLog()[1]['id'], connection.transaction_manager.get())

            with db.transaction() as connection:
                assert list(connection.root.tree) == [1, 2]
                found = connection.root.tree[1]
                assert found['near'][1] == 2
                assert found['weak']() is found['near']
                assert found['far'] is connection.get_connection('other').root()

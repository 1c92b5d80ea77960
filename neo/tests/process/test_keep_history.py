"""A history-free cluster, with real processes and ZODB."""
import json
import os
from contextlib import closing
from typing import Any

import pytest
import ZODB
from BTrees.Length import Length
from persistent.mapping import PersistentMapping
from transaction import TransactionManager
from ZODB.blob import Blob
from ZODB.POSException import POSKeyError, ReadConflictError
from ZODB.utils import u64

from neo.protocol.packets import SetPolicy

from ..daemons import Cluster, wait_for
from .terminal import on_a_terminal


def edit(db: Any, value: int) -> bytes:
    with db.transaction() as connection:
        root = connection.root()
        root['page']['value'] = value
        root['visits'].change(1)
        with root['blob'].open('w') as file:
            file.write(b'%d' % value)
    return bytes(db.lastTransaction())


def test_a_history_free_site() -> None:
    with Cluster(admin=True) as cluster, closing(ZODB.DB(cluster.client(cache_size=0))) as db:
        with db.transaction() as connection:
            connection.root().update(page=PersistentMapping(), visits=Length(), blob=Blob())
        pooled = db.open(TransactionManager())
        past = db.open(TransactionManager(), at=edit(db, 1))
        iterator = db.storage.iterator(edit(db, 2))
        held = edit(db, 3)
        manager = TransactionManager()
        slow = db.open(manager)
        pooled.close()
        edit(db, 4)

        def oldest() -> int:
            return int(db.storage._access.call(
                lambda core: core.holds.oldest(core, 0, 1000).tid))
        assert oldest() == u64(past.before) - 1
        past.transaction_manager.explicit = past.explicit_transactions = True
        past.transaction_manager.begin().abort()
        assert oldest() == u64(past.before) - 1     # it can never take a later snapshot
        past.close()
        assert u64(past.before) <= oldest() < u64(held)
        iterator.close()
        assert oldest() == u64(held)

        def beyond_limit(wanted: int, limit: float) -> int:
            return int(db.storage._access.call(
                lambda core: core.holds.oldest(core, wanted, limit).tid))
        wait_for(lambda: beyond_limit(u64(held) + 1, .05) > u64(held), 'the limit')

        said, status = cluster.ctl('--json', 'set', 'keep-history', '-n', '0')
        assert json.loads(said)['transactions'] == 6 and not status
        status, said = on_a_terminal(cluster, b'no\n', 'set', 'keep-history', '0')
        assert status and '6 transactions, up to' in said and 'nothing was changed' in said
        assert cluster.describe().table.policies.keep_history is None
        said, status = cluster.ctl('set', 'keep-history', '0')
        assert not status and 'could no longer be undone' in said
        wait_for(lambda: cluster.describe().table.last_pack.tid == u64(held), 'a pack', interval=.1)

        # Only after the pack: a child that joins and then dies holds packs back for a while.
        if not (child := os.fork()):    # the age of an inherited snapshot must not start again
            try:
                os._exit(beyond_limit(0, .05) == u64(held))
            finally:
                os._exit(2)
        assert not os.waitpid(child, 0)[1]

        slow.cacheMinimize()
        assert slow.root()['page']['value'] == 3
        slow.root()['visits'].change(1)
        manager.commit()                # resolves a conflict
        blob = slow.root()['blob']
        assert slow.root()['visits']() == 5 and blob._p_activate() is None

        # Like a pack after the limit, a manual one ignores snapshots.
        with closing(ZODB.DB(cluster.client())) as other:
            edit(other, 5)
            edit(other, 6)
            other.pack()
        with pytest.raises(ReadConflictError, match='retry'):
            slow.root()['page']['value']
        db.storage._blobs.folder.forget_known()
        with pytest.raises(ReadConflictError, match='retry'):
            blob.open()
        db.storage.sync()
        manager.abort()
        assert slow.root()['page']['value'] == 6


def test_a_pack_that_is_to_spare_more_than_the_history_keeps_garbage(
        caplog: pytest.LogCaptureFixture) -> None:
    with Cluster(admin=True) as cluster, closing(ZODB.DB(cluster.client(cache_size=0))) as db:
        with db.transaction() as connection:
            page = connection.root()['page'] = PersistentMapping()
        with db.transaction() as connection:
            del connection.root()['page']
        cluster.wait_running()
        cluster.ask(SetPolicy('keep-history', 0))
        wait_for(lambda: cluster.describe().table.last_pack.tid == u64(db.lastTransaction()),
                 'a pack', interval=.1)
        db.pack(days=7)
        assert db.storage.load(page._p_oid) and 'unreferenced objects are kept' in caplog.text
        db.pack()
        with pytest.raises(POSKeyError):
            db.storage.load(page._p_oid)

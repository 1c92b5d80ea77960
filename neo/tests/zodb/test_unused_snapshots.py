"""A snapshot that nothing can use holds no pack back for long."""
import weakref
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest
import ZODB
from transaction import TransactionManager
from ZODB.POSException import ConflictError
from ZODB.utils import u64, z64

from neo.client.core import holds
from neo.client.exception import SnapshotExpired

from ..daemons import Cluster, wait_for
from ..garbage import collect_garbage


@pytest.fixture
def db() -> Iterator[Any]:
    with Cluster() as cluster, closing(ZODB.DB(cluster.client(cache_size=0))) as db:
        yield db


def edit(db: Any) -> None:
    with db.transaction() as connection:
        connection.root()['last'] = db.lastTransaction()


def is_held(db: Any) -> bool:
    last = u64(db.lastTransaction())
    return bool(db.storage._access.call(lambda core: core.holds.oldest(core, last, 999)).tid < last)


def test_automatic_packs_pass_a_failed_transaction(monkeypatch: pytest.MonkeyPatch) -> None:
    with Cluster(admin=True) as cluster, closing(ZODB.DB(cluster.client(cache_size=0))) as db:
        with pytest.raises(ConflictError), db.transaction() as failed:
            failed.root()['last'] = 0
            edit(db)
        edit(db)
        assert is_held(db)              # an error handler may still read
        monkeypatch.setattr(holds, 'AFTER_FAILURE', 0)
        assert not is_held(db)
        cluster.wait_running()
        assert cluster.ctl('set', 'keep-history', '0')[1] == 0
        wait_for(lambda: len(db.history(z64, 9)) == 1, 'a pack')
        db.storage.sync()
        with pytest.raises(SnapshotExpired):
            failed.root()['last']
        failed.transaction_manager.abort()
        edit(db)
        assert is_held(db) and failed.root()['last']


def test_a_connection_holds_only_while_one_of_its_objects_is_referenced(db: Any) -> None:
    roots = [db.open(TransactionManager()).root() for _ in range(2)]    # a pooled and a new one
    edit(db)
    collect_garbage()
    assert is_held(db)
    roots.clear()
    collect_garbage()
    assert not is_held(db)


def test_a_quiet_process_frees_a_lost_connection(db: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    connection = db.open(TransactionManager())
    edit(db)
    collect_garbage()                   # from now on, only a full collection frees it
    assert is_held(db)
    finalized = []                      # by the client's own thread, which must be able to commit

    def commit() -> None:
        edit(db)
        finalized.append(True)
    weakref.finalize(connection, commit)
    del connection
    monkeypatch.setattr(holds, 'SUSPECT_AFTER', 0)
    wait_for(lambda: not is_held(db), 'the end of the hold')
    wait_for(lambda: finalized, 'the commit of a finalizer')


def test_each_snapshot_of_a_connection_has_an_age_of_its_own(db: Any) -> None:
    def held() -> set[holds.Hold]:
        return set(db.storage.internals.access.connections.holds())
    current = db.open(TransactionManager())
    past = db.open(TransactionManager(), at=db.lastTransaction())
    first = held()
    assert len(first) == 2 and len({hold.tid for hold in first}) == 1
    past.transaction_manager.begin()    # its snapshot outlives its transactions
    assert held() == first
    current.transaction_manager.begin()
    assert len(held() & first) == 1
    past.close()
    assert db.open(TransactionManager(), at=db.lastTransaction()) is past
    assert held().isdisjoint(first)

"""Conflicts that are resolved while a transaction votes."""
import sqlite3
from contextlib import closing

import pytest
import ZODB
from BTrees.Length import Length
from ZODB.POSException import ConflictError
from ZODB.serialize import ObjectWriter
from ZODB.utils import u64, z64

from ..counting import calls_of
from ..daemons import Cluster
from ..process.copies import stop
from .calls import begin, commit


def test_copies_that_differ_do_not_keep_a_transaction_forever() -> None:
    """Each copy reports that the other one's revision is not current."""
    with Cluster(storages=2, replicas=1, admin=True, mysql=()) as cluster:
        db = ZODB.DB(cluster.client())
        with db.transaction() as connection:
            counter = connection.root()['counter'] = Length()
        with db.transaction() as connection:
            connection.root()['counter'].change(1)
        last = u64(db.lastTransaction())
        db.close()
        stop(cluster)
        with closing(sqlite3.connect(cluster.databases[0])) as database, database:
            database.execute('DELETE FROM obj WHERE oid = ? AND tid = ?',
                             (u64(counter._p_oid), last))
        cluster.start()
        db = ZODB.DB(cluster.client())
        with (calls_of(Length._p_resolveConflict) as merges, pytest.raises(ConflictError),
              db.transaction() as connection):
            connection.root()['counter'].change(1)
        assert merges
        db.close()


def test_the_vote_returns_each_resolved_object(cluster: Cluster) -> None:
    storage = cluster.client()
    oids = [storage.new_oid() for _ in range(3)]
    data = ObjectWriter().serialize(Length(1))
    base = commit(storage, *[(oid, z64, data) for oid in oids])
    commit(storage, *[(oid, base, data) for oid in oids[:2]])
    transaction = begin(storage, *[(oid, base, data) for oid in oids])
    assert sorted(storage.tpc_vote(transaction)) == sorted(oids[:2])
    storage.tpc_abort(transaction)

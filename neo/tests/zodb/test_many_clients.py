"""What applications see while a busy primary holds back invalidations."""
from collections.abc import Iterator
from contextlib import ExitStack, closing
from typing import Any

import pytest
import transaction
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.POSException import ConflictError, ReadConflictError

from neo.protocol.limits import MANY_CLIENTS

from ..daemons import Cluster


@pytest.fixture(scope='module')
def connections() -> Iterator[list[Any]]:
    """Yield connections of three clients among many; the last one has `server_sync`."""
    with Cluster(storages=1) as cluster, ExitStack() as stack:
        for _ in range(3 * MANY_CLIENTS):
            stack.enter_context(closing(cluster.client()))
        yield [stack.enter_context(closing(ZODB.DB(cluster.client(server_sync=sync)))).open(
            transaction.TransactionManager()) for sync in (False, False, True)]


@pytest.mark.parametrize('begins', [True, False])
def test_a_retry_and_a_server_sync_see_the_last_commit(connections: Any, begins: bool) -> None:
    winner, loser, synced = connections
    for number in range(20):
        loser.root()['number'] = None
        for value in -1, number:
            winner.root()['number'] = value
            winner.transaction_manager.commit()
        with pytest.raises(ConflictError):
            loser.transaction_manager.commit()
        loser.transaction_manager.abort()
        if begins:
            loser.transaction_manager.begin()
        synced.transaction_manager.begin()
        assert loser.root()['number'] == synced.root()['number'] == number


@pytest.mark.release
def test_a_retry_finds_an_object_that_was_too_new(connections: Any) -> None:
    """Its oid may come from another database, whose invalidations have arrived earlier."""
    winner, loser, _ = connections
    for _ in range(20):
        for _ in range(2):
            new = winner.root()['new'] = PersistentMapping()
            winner.transaction_manager.commit()
        with pytest.raises(ReadConflictError):
            loser.get(new._p_oid)
        assert loser.db().lastTransaction() == new._p_serial
        loser.transaction_manager.begin()
        assert loser.get(new._p_oid) == {}

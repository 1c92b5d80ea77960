"""What applications see while a busy primary holds back invalidations."""
from contextlib import ExitStack, closing

import pytest
import transaction
import ZODB
from ZODB.POSException import ConflictError

from neo.protocol.limits import MANY_CLIENTS

from ..daemons import Cluster


def test_a_retry_and_a_server_sync_see_the_last_commit() -> None:
    with Cluster(storages=1) as cluster, ExitStack() as stack:
        for _ in range(3 * MANY_CLIENTS):
            stack.enter_context(closing(cluster.client()))
        winner, loser, synced = [
            stack.enter_context(closing(ZODB.DB(cluster.client(server_sync=sync)))).open(
                transaction.TransactionManager()) for sync in (False, False, True)]
        for number in range(20):
            loser.root()['number'] = None
            for value in -1, number:
                winner.root()['number'] = value
                winner.transaction_manager.commit()
            with pytest.raises(ConflictError):
                loser.transaction_manager.commit()
            loser.transaction_manager.abort()
            loser.transaction_manager.begin()
            synced.transaction_manager.begin()
            assert loser.root()['number'] == synced.root()['number'] == number

"""An application and its rival, for the tests of retries."""
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest
import transaction
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.Connection import TransactionMetaData
from ZODB.POSException import ConflictError
from ZODB.utils import load_current

from ..daemons import wait_for


class Page(PersistentMapping):
    """Like a bucket, it might merge, so only a second retry reserves it."""

    def _p_resolveConflict(self, *states):
        raise ConflictError


class Site(ExitStack):
    """The application under test has `db`, and its rival `other`."""

    def __init__(self, cluster, wrap=lambda storage: storage, **options):
        super().__init__()
        self.storage = cluster.client(**options)
        self.db = self.enter_context(closing(ZODB.DB(wrap(self.storage))))
        with self.db.transaction() as connection:
            for name in 'abc':
                connection.root()[name] = Page(value=0)
        self.rival = cluster.client()
        self.other = self.enter_context(closing(ZODB.DB(wrap(self.rival))))
        self.pool = self.enter_context(ThreadPoolExecutor())
        self.manager = transaction.TransactionManager()
        self.connection = self.db.open(self.manager)
        self.root = self.connection.root()
        self.callback(self.manager.abort)

    def interfere(self, name='a', also=lambda connection: None):
        """Start a rival's commit, and return its future once its vote is on the way."""
        def commit():
            with self.other.transaction() as connection:
                connection.root()[name]['value'] += 100
                also(connection)

        def is_voting():
            transactions = list(self.rival.internals.access.core.transactions.values())
            return future.done() or any(it.is_ranked for it in transactions)
        future = self.pool.submit(commit)
        wait_for(is_voting, 'its vote')
        return future

    def lose(self, name='a', times=2, also=lambda: None):
        for _ in range(times):
            self.manager.begin()
            also()
            self.lose_this_attempt(name)

    def lose_this_attempt(self, name='a'):
        self.root[name]['value'] += 1
        self.interfere(name).result()
        with pytest.raises(ConflictError):
            self.manager.commit()
        self.manager.abort()

    def block(self, ends_leases=False, name='a'):
        """Let a vote lock that object, and return its transaction."""
        oid = self.root[name]._p_oid
        data, serial = load_current(self.rival, oid)
        metadata = TransactionMetaData()
        self.rival.tpc_begin(metadata)
        self.rival.internals.commits.find(metadata).ends_leases = ends_leases
        self.rival.store(oid, serial, data, '', metadata)
        self.rival.tpc_vote(metadata)
        return metadata

    def win(self, name='a'):
        self.root[name]['value'] += 1
        rival = self.interfere(name)
        self.manager.commit()
        assert isinstance(rival.exception(), ConflictError)

    def holds(self):
        return bool(self.storage.internals.access.core.reservations.open)

    def reserved(self):
        reservation, = self.storage.internals.access.core.reservations.open.values()
        return reservation.loss.writes

    def reasons(self):
        counts = self.storage.statistics()['unreserved_retries']
        return {reason: count for reason, count in counts.items() if count}

    def count(self, what):
        return self.storage.statistics()['reservations'][what]


class DataManager:
    """One that the client does not know."""

    def sortKey(self):
        return ''

    def abort(self, transaction):
        pass

    tpc_begin = commit = tpc_vote = tpc_finish = tpc_abort = abort


def join_other_database(connection):
    ZODB.DB(None).open(connection.transaction_manager).root.x = 1


def join_data_manager(connection):
    connection.transaction_manager.get().join(DataManager())


def spend(seconds):
    until = time.monotonic() + seconds
    wait_for(lambda: time.monotonic() > until, 'its work')

"""A retry reserves its objects: ZODB's ways to begin and end one, with real daemons."""
import gc
import logging
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest
import transaction
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.POSException import ConflictError

from ...client.session import retries
from ..daemons import wait_for


class Site(ExitStack):
    """The application under test has `db`, and its rival `other`."""

    def __init__(self, cluster, wrap=lambda storage: storage, **options):
        super().__init__()
        self.storage = cluster.client(**options)
        self.db = self.enter_context(closing(ZODB.DB(wrap(self.storage))))
        with self.db.transaction() as connection:
            for name in 'abc':
                connection.root()[name] = PersistentMapping(value=0)
        self.rival = cluster.client(server_sync=True, retry_reservation=0)
        self.other = self.enter_context(closing(ZODB.DB(wrap(self.rival))))
        self.pool = self.enter_context(ThreadPoolExecutor())
        self.manager = transaction.TransactionManager()
        self.connection = self.db.open(self.manager)
        self.root = self.connection.root()
        self.callback(self.manager.abort)

    def interfere(self, name='a'):
        """Start a rival's commit, and return its future once its vote is on the way."""
        def commit():
            with self.other.transaction() as connection:
                connection.root()[name]['value'] += 100

        def is_voting():
            transactions = list(self.rival.internals.access.core.transactions.values())
            return future.done() or any(it.is_ranked for it in transactions)
        future = self.pool.submit(commit)
        wait_for(is_voting, 'its vote')
        return future

    def lose(self, name='a'):
        self.manager.begin()
        self.root[name]['value'] += 1
        self.interfere(name).result()
        with pytest.raises(ConflictError):
            self.manager.commit()
        self.manager.abort()

    def win(self, name='a'):
        self.root[name]['value'] += 1
        rival = self.interfere(name)
        self.manager.commit()
        assert isinstance(rival.exception(), ConflictError)

    def holds(self):
        return bool(self.storage.internals.access.core.reservations.open)

    def count(self, what):
        return self.storage.statistics()['reservations'][what]


@pytest.fixture
def site(cluster):
    with Site(cluster) as site:
        yield site


@pytest.mark.essential
def test_the_second_attempt_of_run_wins(site):
    rivals = []

    @site.manager.run(2)
    def edit():
        site.root['a']['value'] += 1
        rivals.append(site.interfere())
        rivals[0].result()

    assert isinstance(rivals[1].exception(), ConflictError)
    assert site.root['a']['value'] == 101
    assert site.storage.statistics()['reservations'] == {'granted': 1, 'missed': 0, 'expired': 0}
    assert site.storage.statistics()['reservation_waits']['count'] == 1


def test_behind_a_wrapper(cluster):
    from zc.zlibstorage import ZlibStorage
    with Site(cluster, ZlibStorage) as site:
        site.lose()
        site.manager.begin()
        site.win()


def test_the_objects_of_all_lost_attempts_are_reserved(site):
    site.lose('a')
    site.lose('b')                      # so commits to other objects do not wait
    site.manager.begin()
    site.win('a')


def test_checked_objects_are_reserved_shared(site):
    site.manager.begin()
    site.root['a']['value'] = site.root['b']['value']
    site.connection.readCurrent(site.root['b'])
    site.interfere('a').result()
    with pytest.raises(ConflictError):
        site.manager.commit()
    site.manager.begin()

    def check():
        with site.other.transaction() as connection:
            connection.root.c['value'] = connection.root.b['value']
            connection.readCurrent(connection.root.b)
    site.pool.submit(check).result()
    site.win('b')


@pytest.mark.parametrize('steps', ['open begin', 'begin open', 'get open begin'])
def test_a_new_connection_for_each_attempt(site, steps):
    site.lose()
    site.connection.close()
    for step in steps.split():
        if step == 'open':
            site.root = site.db.open(site.manager).root()
        else:
            getattr(site.manager, step)()
    site.win()


def test_a_sync_before_the_retry(site):
    site.lose()
    site.connection.sync()
    site.manager.begin()
    site.win()


def test_another_connection_of_the_transaction_has_reserved(site):
    site.lose()
    site.manager.begin()
    site.root = site.db.open(site.manager).root()
    site.win()


def test_nothing_is_reserved_that_would_be_released_before_the_vote(site):
    with closing(ZODB.DB(None)) as mounted:
        mounted.open(site.manager).root.x = 1
        site.root['a']['value'] += 1
        site.interfere().result()
        with pytest.raises(ConflictError):
            site.manager.commit()
        site.manager.begin()
        assert not site.holds()
        assert site.count('missed') == 1


def commit_in(db, manager=None):
    manager = manager or transaction.TransactionManager()
    db.open(manager).root.other = 1
    manager.commit()


ENDS = {
    'abort': lambda site: site.manager.abort(),
    'empty commit': lambda site: site.manager.commit(),
    'begin twice': lambda site: (site.manager.begin(), site.manager.begin()),
    'close': lambda site: site.connection.close(),
    'another transaction': lambda site: commit_in(site.db),
    'another storage': lambda site: commit_in(site.other),
    'pack': lambda site: site.db.pack(time.time() - 3600),
    'import': lambda site: list(site.storage.import_transactions([])),
}


@pytest.mark.parametrize('end', ENDS)
def test_what_ends_a_reservation(site, end):
    site.lose()
    assert not site.holds()             # an implicit transaction is no retry
    site.manager.begin()
    rival = site.interfere()
    assert site.holds()
    ENDS[end](site)
    assert not site.holds()
    rival.result()
    site.manager.begin()
    assert site.count('granted') == 1
    assert site.count('expired') == 0


def test_it_ends_before_the_commit_lock_of_another_database(site):
    with closing(ZODB.DB(None)) as mounted:
        def commit_in_both():
            with site.other.transaction() as connection:
                mounted.open(connection.transaction_manager).root.x['value'] = 1
                connection.root.a['value'] = 1

        with mounted.transaction() as connection:
            connection.root.x = PersistentMapping()
        site.lose()
        site.manager.begin()
        rival = site.pool.submit(commit_in_both)
        wait_for(mounted.storage.tpc_transaction, 'the commit lock')
        commit_in(mounted, site.manager)
        rival.result()
    assert site.count('expired') == 0


def test_an_abandoned_retry_does_not_hold_up_packs(site):
    def abandon():
        site.lose()
        manager = transaction.TransactionManager()
        manager.begin()
        site.db.open(manager).root.a['value'] += 1

    def has_no_snapshot():
        gc.collect()
        return not site.storage.internals.access.connections.tids()
    site.pool.submit(abandon).result()
    assert site.count('granted') == 1
    site.connection.close()
    wait_for(has_no_snapshot, 'the end of its snapshot')


def test_a_loss_belongs_to_its_thread(site):
    def read():
        with site.db.transaction():
            return site.holds()
    site.lose()
    assert not site.pool.submit(read).result()
    site.manager.begin()
    assert site.holds()


def test_a_loss_is_forgotten(site, monkeypatch):
    monkeypatch.setattr(retries, 'LOSS_MEMORY', 0)
    site.lose()
    site.lose()
    assert site.count('granted') == 0


@pytest.mark.parametrize('cap, missed', [(0, 0), (1e-6, 1)])
def test_nothing_is_reserved_beyond_the_cap(cluster, cap, missed):
    with Site(cluster, retry_reservation=cap) as site:
        site.lose()
        site.lose()
        assert site.count('granted') == 0
        assert site.count('missed') == missed


def test_an_expired_lease_costs_a_conflict(site, caplog):
    caplog.set_level(logging.INFO)
    site.lose()
    site.manager.begin()
    site.root['a']['value'] += 1
    site.interfere().result()
    # The rival can commit before this client has read the storage's notice.
    wait_for(lambda: site.count('expired') == 1, 'the notice of the expiry')
    with pytest.raises(ConflictError):
        site.manager.commit()
    wait_for(lambda: 'expired before the retry voted' in caplog.text, 'the slow log')
    assert site.storage.statistics()['reconnections'] == 0
    site.manager.begin()
    site.win()

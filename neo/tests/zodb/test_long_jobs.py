"""Who gives way to the retry of a long job, and what that job reserves, with real daemons."""
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
import transaction
from BTrees.OOBTree import OOBTree
from persistent.mapping import PersistentMapping
from ZODB.POSException import ConflictError
from ZODB.utils import u64

from ...client.exception import ObjectReserved
from ...protocol.limits import LONG_ATTEMPT, MUCH_LONGER
from ..daemons import wait_for
from .retry_site import DataManager, Site, join_data_manager, join_other_database, spend


def start_long_job(site, seconds=LONG_ATTEMPT + .1):
    """Let the rival reserve 'b' after a long attempt.  Return what commits its retry."""
    thread = site.enter_context(ThreadPoolExecutor(1))
    manager = transaction.TransactionManager()

    def reserve():
        root = site.other.open(manager).root()
        lose(root, seconds=0)
        lose(root, seconds)
        manager.begin()
        root['b']['value'] += 1000

    def lose(root, seconds):
        manager.begin()
        root['b']['value'] += 1
        site.pool.submit(write_b).result()
        spend(seconds)
        with pytest.raises(ConflictError):
            manager.commit()

    def write_b():
        with site.db.transaction() as connection:
            connection.root.b['value'] += 1
    thread.submit(reserve).result()
    site.callback(lambda: thread.submit(manager.abort).result())
    return lambda: thread.submit(manager.commit).result()


def give_way(site):
    with pytest.raises(ObjectReserved), site.manager:
        site.root['b']['value'] += 100
        join_data_manager(site.connection)
    site.manager.abort()


def lose_after_waiting(site, release, also=lambda: None, waits_long=True):
    """Let an attempt write 'b', and lose it to the rival that `release` lets commit."""
    def release_later():
        transactions = site.storage.internals.access.core.transactions
        wait_for(lambda: any(it.is_ranked for it in list(transactions.values())), 'the vote')
        if waits_long:
            spend(MUCH_LONGER * (time.monotonic() - began) + .2)
        release()

    began = time.monotonic()
    with pytest.raises(ConflictError), site.manager:
        site.root['b']['value'] += 100
        also()
        site.pool.submit(release_later)
    site.manager.abort()


@pytest.mark.parametrize('join', [join_other_database, join_data_manager])
def test_a_request_with_other_locks_waits_for_a_long_job_in_begin(site, join):
    def finish_job():
        wait_for(site.holds, 'the wait')
        commit_job()

    commit_job = start_long_job(site)
    with pytest.raises(ObjectReserved, match='reserved for the retry of a long'), site.manager:
        site.root['b']['value'] += 100
        join(site.connection)
    site.manager.abort()
    job = site.pool.submit(finish_job)
    with site.manager:
        site.root['b']['value'] += 100
        join(site.connection)
    job.result()
    assert site.root['b']['value'] == 1102


def test_a_vote_in_its_turn_spares_no_lease(site):
    def spares_from(transaction):
        commit = site.storage.internals.commits.find(transaction.data(site.connection))
        found.append(commit.spares_from)

    found = []
    commit_job = start_long_job(site)
    give_way(site)
    commit_job()
    with site.manager as retry:
        site.root['b']['value'] += 100
        observer = DataManager()
        observer.sortKey = lambda: '~~'
        observer.tpc_vote = spares_from
        retry.join(observer)
    assert found == [0]


def test_a_turn_ends_with_its_transaction(site):
    commit_job = start_long_job(site)
    give_way(site)
    commit_job()
    site.manager.begin()
    site.root['b']['value'] += 100
    assert site.holds()
    site.manager.abort()
    assert not site.holds()


@pytest.mark.parametrize('why', ['third attempt', 'no begin', 'no reservations'])
def test_who_does_not_give_way_to_a_long_job(cluster, why):
    with Site(cluster, retry_reservation=0 if why == 'no reservations' else 10) as site:
        commit_job = start_long_job(site)
        if why == 'third attempt':
            site.lose(also=lambda: join_data_manager(site.connection))
        if why == 'no begin':
            site.manager.abort()
        else:
            site.manager.begin()
        site.root['b']['value'] += 100
        join_data_manager(site.connection)
        site.manager.commit()
        with pytest.raises(ConflictError):
            commit_job()


@pytest.mark.long
def test_a_fast_retry_does_not_give_way_to_its_own_reservation(site):
    commit_job = start_long_job(site, seconds=2 * LONG_ATTEMPT)
    lose_after_waiting(site, commit_job, also=lambda: spend(LONG_ATTEMPT + .1))
    site.manager.begin()
    assert site.holds()
    site.root['b']['value'] += 1
    join_data_manager(site.connection)
    site.manager.commit()


@pytest.mark.parametrize('job, request_', [(1.1, .8), (.2, 0)])
def test_nobody_gives_way_to_a_job_that_is_short_or_not_much_longer(site, job, request_):
    commit_job = start_long_job(site, job * LONG_ATTEMPT)
    with site.manager:
        site.root['b']['value'] += 100
        join_data_manager(site.connection)
        spend(request_ * LONG_ATTEMPT)
    with pytest.raises(ConflictError):
        commit_job()


def test_a_retry_without_begin_does_not_give_way(site):
    """Its transaction began explicitly, but too late to count as the retry."""
    site.lose(times=1)                  # shows that pages do not merge
    with site.manager:
        site.root['a']['value'] += 1
    commit_job = start_long_job(site)
    give_way(site)
    site.root['c']['value'] += 1        # records the failure
    site.manager.commit()
    with site.manager:
        site.root['b']['value'] += 100
        join_data_manager(site.connection)
    with pytest.raises(ConflictError):
        commit_job()


def test_a_long_job_asks_again_after_a_refusal(site):
    def let_it_pass():
        wait_for(site.holds, 'the request for the reservation')
        spend(LONG_ATTEMPT + .2)
        site.rival.tpc_abort(blocker)

    site.lose(times=1)
    site.lose(times=1, also=lambda: spend(LONG_ATTEMPT + .1))
    blocker = site.pool.submit(site.block, ends_leases=True).result()
    site.callback(site.rival.tpc_abort, blocker)
    site.pool.submit(let_it_pass)
    site.manager.begin()
    assert site.count('granted') == 1


def test_other_snapshots_follow_the_wait_for_a_long_job(site, catalog):
    def finish_job():
        wait_for(site.holds, 'the wait')
        with catalog.db().transaction() as editor:
            editor.root.title = 'new'
        commit_job()

    # `begin()` notifies the connections in the order of their opening.
    site.connection.close()
    site.root = site.db.open(site.manager).root()
    commit_job = start_long_job(site)
    with pytest.raises(ObjectReserved), site.manager:
        site.root['b']['value'] += 100
        catalog.root.title = 'lost'
    site.manager.abort()
    job = site.pool.submit(finish_job)
    site.manager.begin()
    job.result()
    assert catalog.root.title == 'new'


def test_a_job_that_has_lost_once_reserves_nothing(site):
    def edit_pages(connection):
        for name in 'ab':
            connection.root()[name]['value'] += 1

    with site.manager:
        site.root.update(a=PersistentMapping(value=0), b=PersistentMapping(value=0), tree=OOBTree())
    with pytest.raises(ConflictError), site.manager:
        edit_pages(site.connection)
        site.root['tree']['key'] = 1
        site.interfere(also=edit_pages).result()
        spend(LONG_ATTEMPT + .1)
    site.manager.begin()
    assert not site.holds()


def learn_that_pages_refuse(site):
    site.lose(times=1)
    with site.manager:
        site.root['a']['value'] += 1


@pytest.mark.parametrize('waits_for', ['a job', 'a short while', 'a commit'])
def test_who_has_waited_for_a_job_reserves_what_it_has_lost_on(site, waits_for):
    def work():
        site.root['c']['value'] += 100
        spend(LONG_ATTEMPT if waits_for == 'a short while' else 0)

    learn_that_pages_refuse(site)
    if waits_for == 'a commit':
        blocker = site.pool.submit(site.block, name='b').result()
        release = partial(site.rival.tpc_finish, blocker)
    else:
        release = start_long_job(site)
    lose_after_waiting(site, release, also=work, waits_long=waits_for != 'a short while')
    site.manager.begin()
    if waits_for == 'a job':
        assert site.reserved() == {u64(site.root['b']._p_oid)}
    else:
        assert not site.holds()


def test_who_has_waited_also_reserves_what_never_merges(site):
    def touch_others():
        site.root['page']['value'] = 1
        site.root['tree']['key'] = 1
        for name in 'c', 'checked':
            len(site.root[name])
            site.connection.readCurrent(site.root[name])

    with site.manager:
        site.root.update(page=PersistentMapping(), checked=PersistentMapping(), tree=OOBTree())
    learn_that_pages_refuse(site)
    lose_after_waiting(site, start_long_job(site), also=touch_others)
    site.manager.begin()
    reservation, = site.storage.internals.access.core.reservations.open.values()
    assert reservation.loss.writes == {u64(site.root[name]._p_oid) for name in ('b', 'page')}
    assert reservation.loss.checks == {u64(site.root['checked']._p_oid)}


def test_who_has_given_way_is_not_woken_within_a_commit_with_sql(site):
    """The rival's commit has finished in NEO, but not yet in its other data manager."""
    is_half_done, may_finish = threading.Event(), threading.Event()
    rows = ['old']

    class SqlSession(DataManager):
        def sortKey(self):
            return '~sql'

        def tpc_finish(self, transaction):
            is_half_done.set()
            may_finish.wait(30)
            rows.append('new')

    def order():
        with site.other.transaction() as connection:
            connection.root.b['value'] += 1
            connection.transaction_manager.get().join(SqlSession())

    def finish_once_refused():
        reservations = site.storage.internals.access.core.reservations.open
        wait_for(lambda: may_finish.is_set() or any(
            it.is_barred for it in list(reservations.values())), 'the refusal')
        may_finish.set()

    commit_job = start_long_job(site)
    give_way(site)
    commit_job()
    commit = site.pool.submit(order)
    assert is_half_done.wait(30)
    waiter = site.pool.submit(finish_once_refused)
    site.manager.begin()
    seen = site.root['b']['value'], rows[-1]
    may_finish.set()
    waiter.result()
    commit.result()
    assert seen == (1003, 'new')

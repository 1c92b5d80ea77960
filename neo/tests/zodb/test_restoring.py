"""Transactions that are restored one by one."""
import signal
import subprocess
import sys
import time
from collections import deque
from contextlib import suppress
from itertools import count

import pytest
from ZODB.blob import copyTransactionsFromTo
from ZODB.Connection import TransactionMetaData
from ZODB.POSException import StorageTransactionError
from ZODB.utils import load_current, maxtid, newTid, p64, u64, z64

from ...client.exception import NEOStorageError, Reentered, TidRefused
from ...client.importing.batcher import BATCH_BYTES, LARGE, WINDOW
from ...client.importing.ledger import ImportLedger
from ..alarms import before_line
from ..daemons import Cluster
from ..forkserver import ROOT
from .calls import begin, commit
from .test_interrupts import lose

FIRST = u64(newTid(z64)) - (1 << 40)    # of the past


def restore(storage, tid, data, oid=z64, former=None, function=None):
    txn = TransactionMetaData('user', 'description', {'x': tid})
    storage.tpc_begin(txn, p64(tid), 'p')
    storage.restore(oid, p64(tid), data, '', former and p64(former), txn)
    storage.tpc_vote(txn)
    return storage.tpc_finish(txn, function)


def contents(storage):
    return [(txn.tid, txn.status, txn.user, txn.description, txn.extension_bytes,
             [(record.oid, record.tid, record.data, record.data_txn) for record in txn])
            for txn in storage.iterator()]


def test_a_copy_is_the_same(cluster):
    storage = cluster.client()
    tids = range(FIRST, FIRST + 2000)
    for tid in tids:
        undone = tid > FIRST + 3 and tid % 100 == 0
        data = b'%d' % (tid - 2 if undone else tid)
        assert restore(storage, tid, data, former=tid - 2 if undone else None) is None
    assert storage.lastTransaction() == p64(tids[-1])
    found = contents(storage)
    assert [u64(tid) for tid, *_ in found] == list(tids)
    assert {records[0][3] for *_, records in found} == {None} | {
        p64(tid - 2) for tid in tids if tid > FIRST + 3 and tid % 100 == 0}
    with Cluster(storages=2, name='other') as other:
        for i, copy in enumerate([copyTransactionsFromTo,
                                  lambda source, there: there.copyTransactionsFrom(source)]):
            if i:
                other = Cluster(name='another')
            there = other.client()
            copy(storage, there)
            assert contents(there) == found
            there.close()
        other.close()


def test_data_that_another_client_has_packed_away(cluster):
    """What is in the cache here is not there any more."""
    storage = cluster.client()
    for tid, data in (FIRST, b'first'), (FIRST + 1, b'second'):
        restore(storage, tid, data)
    assert storage.loadSerial(z64, p64(FIRST)) == b'first'
    cluster.client().pack(time.time(), None, gc=False)
    restore(storage, FIRST + 2, b'first', former=FIRST)
    assert storage.lastTransaction() == p64(FIRST + 2)
    last, = storage.import_transactions([[
        (FIRST + 3, ' ', b'', b'', b'', [(0, b'second', FIRST + 1)]),
        (FIRST + 4, ' ', b'', b'', b'', [(0, b'first', FIRST)])]])
    assert (last, cluster.client().load(z64)[0]) == (FIRST + 4, b'first')


def test_packs_wait_for_who_restores_from_an_earlier_revision(cluster):
    storage = cluster.client()
    first = commit(storage, (z64, z64, b'first'))
    tid = p64(u64(commit(storage, (z64, first, b'second'))) + 1)
    txn = begin(storage, (p64(1), z64, b'data'), tid=tid)       # so it is committed alone
    storage.restore(z64, tid, b'first', '', first, txn)
    restoring, = storage._access.core.transactions.values()
    assert restoring.undoes
    storage.tpc_vote(txn)
    assert storage.tpc_finish(txn) == tid and load_current(storage, z64) == (b'first', tid)


def test_it_is_there_for_who_reads(cluster):
    storage = cluster.client()
    for i, read in enumerate([
            lambda: storage.loadBefore(z64, maxtid)[1], lambda: storage.getTid(z64),
            storage.lastTransaction, lambda: storage.history(z64)[0]['tid'],
            lambda: storage.record_iternext()[1], lambda: list(storage.iterator())[-1].tid,
            lambda: storage.lastInvalidations(1)[0][0]]):
        restore(storage, FIRST + i, b'%d' % i)
        assert read() == p64(FIRST + i)
    restore(storage, FIRST + 100, b'', p64(1))
    assert len(storage) == 2
    commit(storage, (p64(1), p64(FIRST + 100), b'changed'))


def test_its_oids_are_given_to_nobody(cluster):
    storage = cluster.client()
    next_oid = p64(u64(storage.new_oid()) + 1)
    restore(storage, FIRST, b'restored', next_oid)
    assert storage.new_oid() > next_oid


def test_an_import_follows_it(cluster):
    """… and not one that was lost."""
    def batch(tid):
        return [[(tid, ' ', b'', b'', b'', [(0, b'imported', None)])]]
    storage, tids = cluster.client(), range(FIRST, FIRST + 20)
    for tid in tids:
        restore(storage, tid, b'restored')
    assert list(storage.import_transactions(batch(FIRST + 20))) == [FIRST + 20]
    assert [u64(tid) for tid, *_ in contents(storage)] == [*tids, FIRST + 20]
    future = u64(newTid(z64)) + (1 << 52)
    restore(storage, future, b'refused')
    with pytest.raises(NEOStorageError, match='were not committed'):
        list(storage.import_transactions(batch(future + 1)))


@pytest.mark.release
def test_a_signal_handler_reads_while_others_are_taken(cluster):
    """At any line; each is enough for a commit, so that some have to end first."""
    storage, tids, data = cluster.client(), count(FIRST), bytes(BATCH_BYTES)
    codes = ImportLedger.restore.__code__, ImportLedger._end.__code__

    def read():
        with suppress(Reentered):
            storage.lastTransaction()
    for number in count(1):
        with before_line(number, codes.__contains__, read) as struck:
            for _ in range(5):
                restore(storage, next(tids), data)
        if not struck:
            break
    assert [u64(tid) for tid, *_ in contents(storage)] == [*range(FIRST, next(tids))]


def test_odd_transactions(cluster):
    """Without a record; with one of a deletion; with two of the same object."""
    storage = cluster.client()
    for i, datas in enumerate([[], [b'1'], [None], [b'2', b'3']]):
        tid = p64(FIRST + i)
        txn = begin(storage, tid=tid)
        for data in datas:
            storage.restore(z64, tid, data, '', None, txn)
        storage.tpc_vote(txn)
        storage.tpc_finish(txn)
    assert [[record[2] for record in records] for *_, records in contents(storage)] == [
        [], [b'1'], [None], [b'3']]


def test_what_was_aborted_is_not_there(cluster):
    storage = cluster.client()
    txn = begin(storage, tid=p64(FIRST))
    storage.restore(z64, p64(FIRST), b'1', '', None, txn)
    storage.tpc_vote(txn)
    storage.tpc_abort(txn)
    restore(storage, FIRST, b'2')
    assert storage.loadBefore(z64, maxtid) == (b'2', p64(FIRST), None)


def test_who_wants_to_hear_of_its_end_waits_for_it(cluster):
    storage, heard = cluster.client(), []
    restore(storage, FIRST, b'1')
    assert restore(storage, FIRST + 1, b'2', function=heard.append) == p64(FIRST + 1)
    assert heard == [p64(FIRST + 1)]


def test_what_is_stored_as_well_is_committed_at_once(cluster):
    storage = cluster.client()
    restore(storage, FIRST, b'1')
    txn = begin(storage, tid=p64(FIRST + 1))
    storage.restore(z64, p64(FIRST + 1), b'2', '', None, txn)
    storage.store(p64(1), z64, b'new', '', txn)
    storage.tpc_vote(txn)
    assert storage.tpc_finish(txn) == p64(FIRST + 1)
    assert len(contents(storage)[-1][-1]) == 2


def test_what_could_not_be_begun_can_only_be_aborted(cluster):
    """It is overtaken while it only restores, which is found out by its first other call."""
    storage = cluster.client()
    txn = begin(storage, tid=p64(FIRST))
    storage.restore(z64, p64(FIRST), b'1', '', None, txn)
    restore(storage, FIRST + 1, b'2', function=lambda tid: None)
    session = storage._access.session
    with pytest.raises(TidRefused):
        storage.store(p64(1), z64, b'new', '', txn)
    for call in (lambda: storage.store(p64(1), z64, b'new', '', txn),
                 lambda: storage.tpc_vote(txn), lambda: storage.tpc_finish(txn)):
        with pytest.raises(StorageTransactionError, match='abort it'):
            call()
    storage.tpc_abort(txn)
    assert storage._access.session is session and len(contents(storage)) == 1


def test_a_hint_may_be_wrong(cluster):
    """Where the data are said to be there are others, or none."""
    storage = cluster.client()
    restore(storage, FIRST, b'1')
    for i, former in enumerate([FIRST, FIRST - 5, FIRST + 1, FIRST + 10], 1):
        restore(storage, FIRST + i, b'other', former=former)
    found = [records[0][2:] for *_, records in contents(storage)]
    assert found == [(b'1', None), (b'other', None), (b'other', None),
                     (b'other', p64(FIRST + 1)), (b'other', None)]


def test_after_a_failure_there_is_no_gap(cluster):
    """A tid far ahead of all clocks is refused, by the cluster."""
    storage = cluster.client()
    future = u64(newTid(z64)) + (1 << 52)
    restore(storage, FIRST, b'1')
    restore(storage, future, b'2')
    assert storage.lastTransaction() == p64(FIRST)
    for _ in range(2):
        with pytest.raises(NEOStorageError):
            restore(storage, future + 1, b'3')
    restore(storage, FIRST + 1, b'2')
    assert storage.lastTransaction() == p64(FIRST + 1)
    # Who only closes hears of it as well.
    restore(storage, future, b'2')
    with pytest.raises(NEOStorageError):
        storage.close()
    storage.close()


def test_who_goes_on_after_a_failure_can_close(cluster):
    storage = cluster.client()
    restore(storage, u64(newTid(z64)) + (1 << 52), b'refused')
    assert storage.lastTransaction() == z64
    restore(storage, FIRST, b'1')
    storage.close()
    assert len(contents(cluster.client())) == 1


def test_no_more_is_taken_than_is_committed_meanwhile(cluster):
    """Who reads faster than that has to wait, and not to keep it in memory."""
    storage, data = cluster.client(), bytes(BATCH_BYTES)
    for tid in range(FIRST, FIRST + 30):
        restore(storage, tid, data)
        assert len(storage._ledger.under_way) <= WINDOW


def test_large_batches_to_import_are_not_kept_in_memory(cluster):
    """Also where small ones were under way before."""
    storage, under_way = cluster.client(), deque()

    def batches():
        for tid in range(FIRST, FIRST + 10):
            assert under_way.count(LARGE) <= 1
            under_way.append(LARGE if tid > FIRST + 3 else 1)
            yield [(tid, ' ', b'', b'', b'', [(0, bytes(under_way[-1]), None)])]
    assert [(tid, under_way.popleft()) for tid in storage.import_transactions(batches())][-1] == (
        FIRST + 9, LARGE)


@pytest.mark.parametrize('function', [None, lambda tid: None], ids=['batched', 'alone'])
def test_what_is_lost_with_its_connections_leaves_no_gap(cluster, function):
    storage, frozen = cluster.client(), cluster.storages[0]
    restore(storage, FIRST, b'1')
    assert storage.lastTransaction() == p64(FIRST)
    frozen.signal(signal.SIGSTOP)
    restore(storage, FIRST + 1, b'2')
    restore(storage, FIRST + 2, b'3')   # in a second batch
    lose(storage)
    frozen.signal(signal.SIGCONT)
    with pytest.raises(NEOStorageError, match='were not committed, from %#x on' % (FIRST + 1)):
        restore(storage, FIRST + 3, b'4', function=function)
    assert [u64(tid) for tid, *_ in contents(storage)] == [FIRST]


@pytest.mark.release
def test_interrupts(cluster):
    """At many lines.  What `lastTransaction` says then is final: who goes on from there has all."""
    def interrupt():
        raise KeyboardInterrupt

    def is_ours(code):
        return code.co_filename.endswith(('ledger.py', 'imports.py', 'commit/commits.py')) and (
            'tests' not in code.co_filename)
    storage, next_tid = cluster.client(), FIRST
    for number in count(1, 5):
        with before_line(number, is_ours, interrupt) as struck, suppress(KeyboardInterrupt):
            for tid in range(next_tid, next_tid + 4):
                restore(storage, tid, b'data')
        next_tid = max(u64(storage.lastTransaction()) + 1, FIRST)
        restore(storage, next_tid, b'data')
        next_tid += 1
        assert storage.lastTransaction() == p64(next_tid - 1), struck
        if not struck:
            break
    assert [u64(tid) for tid, *_ in contents(storage)] == [*range(FIRST, next_tid)]


def test_tids_only_grow(cluster):
    storage = cluster.client()
    restore(storage, FIRST, b'1')
    for tid in FIRST, FIRST - 1:
        with pytest.raises(StorageTransactionError):
            restore(storage, tid, b'2')


def test_two_at_once(cluster):
    """One that comes too late is refused, and harms none of those that follow."""
    storage, txns = cluster.client(), {}
    for tid in FIRST + 1, FIRST:
        txns[tid] = TransactionMetaData()
        storage.tpc_begin(txns[tid], p64(tid))
        storage.restore(z64, p64(tid), b'data', '', None, txns[tid])
        storage.tpc_vote(txns[tid])
    storage.tpc_finish(txns[FIRST + 1])
    with pytest.raises(StorageTransactionError, match='is not above the last tid'):
        storage.tpc_finish(txns[FIRST])
    restore(storage, FIRST + 2, b'next')
    assert [u64(tid) for tid, *_ in contents(storage)] == [FIRST + 1, FIRST + 2]


@pytest.mark.release
def test_a_process_that_ends_without_a_word_has_committed_it(cluster):
    script = ('import sys; from neo.client.Storage import Storage;'
              'from neo.tests.zodb.test_restoring import restore;'
              'storage = Storage(master_nodes=sys.argv[1], name=sys.argv[2]);'
              '[restore(storage, int(sys.argv[3]) + i, b"data") for i in range(500)]')
    subprocess.run([sys.executable, '-c', script, cluster.masters, cluster.name, str(FIRST)],
                   timeout=60, check=True, cwd=ROOT)
    assert len(contents(cluster.client())) == 500


@pytest.mark.release
def test_a_process_that_ends_commits_to_all(cluster):
    """The first one refuses what it was given."""
    script = ('import sys; from neo.client.Storage import Storage;'
              'from neo.tests.zodb.test_restoring import restore;'
              'first, second = Storage(*sys.argv[1:3]), Storage(*sys.argv[3:5]);'
              'restore(first, int(sys.argv[5]) + (1 << 61), b"data");'
              '[restore(second, int(sys.argv[5]) + i, b"data") for i in range(500)]')
    with Cluster(name='other') as other:
        ended = subprocess.run(
            [sys.executable, '-c', script, cluster.masters, cluster.name, other.masters,
             other.name, str(FIRST)], timeout=60, capture_output=True, text=True, cwd=ROOT)
        assert 'were not committed' in ended.stderr
        assert len(contents(other.client())) == 500 and not contents(cluster.client())

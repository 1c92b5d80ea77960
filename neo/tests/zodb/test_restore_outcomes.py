"""What is reported of restores and imports agrees with what was committed."""
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, contextmanager, suppress
from typing import Any

import pytest
from ZODB import DB
from ZODB.utils import p64, z64

from ...client.exception import (NEOStorageError, OutcomeUnknown, Reentered, StorageClosed,
                                 TidRefused)
from ..alarms import before_line
from ..daemons import Cluster, wait_for
from .calls import begin, commit
from .reading import frozen
from .test_interrupts import lose
from .test_restoring import FIRST, restore


def interrupt() -> None:
    raise KeyboardInterrupt


def on_entering(name: str, function: Callable[[], object]) -> Any:
    return before_line(1, lambda code: code.co_qualname == name, function)


@contextmanager
def busy_background(storage: Any) -> Iterator[None]:
    """Leave all answers and invalidations to the calling thread."""
    began, done = threading.Event(), threading.Event()
    storage._access.later(lambda: (began.set(), done.wait(30)))
    try:
        assert began.wait(30)
        yield
    finally:
        done.set()


@pytest.mark.parametrize('place', ['Import.finish_ended', 'Import.finished'])
def test_an_interrupt_just_after_the_commit_loses_nothing(cluster: Cluster, place: str) -> None:
    storage = cluster.client()
    with busy_background(storage), on_entering(place, interrupt), pytest.raises(KeyboardInterrupt):
        restore(storage, FIRST, b'1')
        storage.sync()
    assert storage.lastTransaction() == p64(FIRST)
    restore(storage, FIRST + 1, b'2')
    assert storage.lastTransaction() == p64(FIRST + 1)


def test_a_signal_handler_that_reads_loses_nothing(cluster: Cluster) -> None:
    def read() -> None:
        with suppress(Reentered):
            storage.lastTransaction()
    storage = cluster.client()
    with busy_background(storage):
        restore(storage, FIRST, b'1')
        with on_entering('Client.check_tid', read) as struck:
            restore(storage, FIRST + 1, b'2')
    assert struck and storage.lastTransaction() == p64(FIRST + 1)


@pytest.mark.parametrize('last_tid', [
    lambda storage: storage.lastTransaction(), lambda storage: list(storage.iterator())[-1].tid],
    ids=['lastTransaction', 'iterator'])
def test_the_last_tid_includes_a_restore_that_another_thread_delivers(
        cluster: Cluster, last_tid: Callable[[Any], bytes]) -> None:
    def ask() -> None:
        answers.append(pool.submit(last_tid, storage))
        wait(answers, timeout=.2)       # it may wait for this thread
    storage = cluster.client()
    answers: list[Any] = []
    with busy_background(storage), ThreadPoolExecutor(1) as pool:
        restore(storage, FIRST, b'1')
        wait_for(lambda: storage._access.take_in() == FIRST, 'it is committed')
        with on_entering('Delivery._tell_next', ask):
            storage._access.delivery.deliver()
        assert answers.pop().result(10) == p64(FIRST)


def test_a_refused_tid_does_not_replace_a_lost_transaction(cluster: Cluster) -> None:
    storage = cluster.client()
    restore(storage, FIRST, b'1')
    storage.sync()
    with frozen(cluster.storages[0].pid):
        restore(storage, FIRST + 1, b'2')
        lose(storage)
    assert storage.lastTransaction() == p64(FIRST)
    with pytest.raises(TidRefused):
        restore(storage, FIRST, b'1')
    with pytest.raises(NEOStorageError, match='were not committed'):
        restore(storage, FIRST + 2, b'3')


def importing(storage: Any, *tids: int) -> Iterator[int]:
    return storage.import_transactions(
        [[(tid, ' ', b'', b'', b'', [(0, b'data', None)])] for tid in tids])


def test_the_last_tid_includes_an_import_that_another_thread_delivers(cluster: Cluster) -> None:
    def ask() -> None:
        answers.append(pool.submit(lambda: (list(tids), storage.lastTransaction())))
        wait(answers, timeout=.2)       # it may wait for this thread
    storage = cluster.client()
    answers: list[Any] = []
    tids = importing(storage, FIRST, FIRST + 1)
    with busy_background(storage), ThreadPoolExecutor(1) as pool:
        assert next(tids) == FIRST
        wait_for(lambda: storage._access.take_in() == FIRST + 1, 'it is committed')
        with on_entering('Delivery._tell_next', ask):
            storage._access.delivery.deliver()
        assert answers.pop().result(10) == ([FIRST + 1], p64(FIRST + 1))


def with_a_loss(cluster: Cluster, storage: Any) -> Any:
    """Commit FIRST, and lose the next two restores, unreported."""
    restore(storage, FIRST, b'1')
    storage.sync()
    with frozen(cluster.storages[0].pid):
        restore(storage, FIRST + 1, b'2')
        restore(storage, FIRST + 2, b'3')
        lose(storage)
    assert storage.lastTransaction() == p64(FIRST)
    return storage


WRITES: dict[str, Callable[[Any, int], object]] = {
    'batched': lambda storage, tid: restore(storage, tid, b'data'),
    'alone': lambda storage, tid: restore(storage, tid, b'data', function=bool),
    'imported': lambda storage, tid: list(importing(storage, tid, tid + 1))}


@pytest.mark.parametrize('way', WRITES)
def test_no_write_seals_a_loss(cluster: Cluster, way: str) -> None:
    storage = with_a_loss(cluster, cluster.client())
    storage.tpc_abort(begin(storage, tid=p64(FIRST + 1)))       # this replaces nothing
    for write in (lambda: commit(storage, (p64(9), z64, b'data')),
                  lambda: storage.pack(0, None, gc=False), lambda: WRITES[way](storage, FIRST + 2)):
        with pytest.raises(NEOStorageError, match='were not committed, from %#x' % (FIRST + 1)):
            write()
    WRITES[way](storage, FIRST + 1)
    assert commit(storage, (p64(9), z64, b'data'))


def test_a_transaction_that_began_before_a_loss_cannot_vote(cluster: Cluster) -> None:
    storage = cluster.client()
    transaction = begin(storage, (p64(9), z64, b'data'))
    restore(storage, FIRST + (1 << 61), b'refused')
    with pytest.raises(NEOStorageError, match='were not committed'):
        storage.tpc_vote(transaction)


def test_only_the_same_transaction_of_another_client_makes_up_for_a_loss(cluster: Cluster) -> None:
    storage = with_a_loss(cluster, cluster.client())
    storage.tpc_abort(begin(storage, tid=p64(FIRST + 1)))       # this replaces nothing
    other = cluster.client()
    restore(other, FIRST + 1, b'2')
    list(importing(other, FIRST + 2))
    storage.ping()
    with pytest.raises(NEOStorageError, match='were not committed, from %#x' % (FIRST + 2)):
        storage.close()


@pytest.mark.parametrize('way', WRITES)
def test_a_truncation_leaves_no_gap(way: str) -> None:
    with Cluster(admin=True) as cluster:
        storage = cluster.client()
        restore(storage, FIRST, b'1')
        WRITES[way](storage, FIRST + 1)
        truncate(cluster, storage, FIRST)
        with pytest.raises(NEOStorageError, match='reverted to an earlier state.*or reopen'):
            WRITES[way](storage, FIRST + 3)
        WRITES[way](storage, FIRST + 1)
        WRITES[way](storage, FIRST + 3)
        assert storage.lastTransaction() >= p64(FIRST + 3)


def truncate(cluster: Cluster, storage: Any, tid: int) -> None:
    storage.sync()
    cluster.ctl('truncate', hex(tid), '--yes')
    wait_for(lambda: storage.lastTransaction() == p64(tid), 'it is truncated')


def test_another_history_can_follow_a_truncation() -> None:
    with Cluster(admin=True) as cluster, closing(DB(None)) as source:
        storage = cluster.client()
        list(importing(storage, FIRST, FIRST + 2))
        truncate(cluster, storage, FIRST)
        assert list(importing(storage, FIRST + 1, FIRST + 3)) == [FIRST + 1, FIRST + 3]
        truncate(cluster, storage, 0)
        storage.copyTransactionsFrom(source.storage)
        assert storage.lastTransaction() == source.lastTransaction()


def test_a_close_reports_a_second_loss(cluster: Cluster) -> None:
    storage = cluster.client()
    restore(storage, FIRST + (1 << 61), b'refused')
    with pytest.raises(NEOStorageError, match='were not committed'):
        begin(storage)
    restore(storage, FIRST + (1 << 61), b'refused')
    with pytest.raises(NEOStorageError, match='were not committed'):
        storage.close()


@pytest.mark.parametrize('place, error', [('Import.add', StorageClosed),
                                          ('Finishing.send', OutcomeUnknown)])
def test_a_close_leaves_an_import_in_doubt_only_in_finish(
        cluster: Cluster, place: str, error: type[Exception]) -> None:
    storage = cluster.client()
    with busy_background(storage), on_entering(place, storage.close), pytest.raises(error):
        list(importing(storage, FIRST))


def test_a_batch_that_was_committed_before_a_close_is_reported(cluster: Cluster) -> None:
    storage = cluster.client()
    tids = importing(storage, FIRST, FIRST + 1)
    assert next(tids) == FIRST
    wait_for(lambda: storage._access.take_in() == FIRST + 1, 'it is committed')
    storage.close()
    assert list(tids) == [FIRST + 1]


def committed_in_doubt(cluster: Cluster, count: int) -> tuple[Any, Exception]:
    """Commit only the first of `count` restores, unnoticed.  Return the storage and its error."""
    storage = cluster.client()
    with busy_background(storage), on_entering('Finishing.answered', interrupt):
        for tid in range(FIRST, FIRST + count):
            restore(storage, tid, b'data')
        with pytest.raises(KeyboardInterrupt):
            storage.sync()
    with ThreadPoolExecutor(1) as pool, frozen(cluster.master.pid):
        settled = pool.submit(storage._ledger.settle)
        wait_for(lambda: settled.done() or lose(storage), 'it gives up')
        with pytest.raises(NEOStorageError) as raised:
            restore(storage, FIRST + count, b'data')
    return storage, raised.value


def test_a_restore_in_doubt_is_reported_as_such(cluster: Cluster) -> None:
    _, error = committed_in_doubt(cluster, 1)
    assert isinstance(error, OutcomeUnknown) and 'were not committed' not in str(error)


@pytest.mark.parametrize('count', [1, 2])
def test_restores_resume_after_one_in_doubt_that_was_committed(
        cluster: Cluster, count: int) -> None:
    storage, _ = committed_in_doubt(cluster, count)
    assert storage.lastTransaction() == p64(FIRST)
    restore(storage, FIRST + 1, b'data')
    assert storage.lastTransaction() == p64(FIRST + 1)


def test_a_doubt_ends_although_another_client_has_committed_since(cluster: Cluster) -> None:
    storage, _ = committed_in_doubt(cluster, 1)
    list(importing(cluster.client(), FIRST + 1))
    assert storage.lastTransaction() == p64(FIRST + 1)
    restore(storage, FIRST + 2, b'data')
    assert storage.lastTransaction() == p64(FIRST + 2)


def test_a_restore_in_doubt_that_was_committed_allows_no_gap(cluster: Cluster) -> None:
    storage, _ = committed_in_doubt(cluster, 2)
    lose(storage)                       # the next session has yet to learn the last tid
    with pytest.raises(TidRefused):
        restore(storage, FIRST, b'data')
    with pytest.raises(NEOStorageError, match='were not committed, from %#x on' % (FIRST + 1)):
        restore(storage, FIRST + 2, b'data')

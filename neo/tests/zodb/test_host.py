"""The process that hosts a client is not ours: interrupts, signals, finalizers, forks."""
import gc
import logging
import os
import random
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import transaction
import ZODB
from persistent.mapping import PersistentMapping
from transaction.interfaces import TransientError
from ZODB.POSException import StorageTransactionError
from ZODB.utils import p64, z64

from ...client.exception import NEOStorageError
from ..alarms import alarms, in_our_code
from ..daemons import wait_for
from ..garbage import collect_garbage
from .calls import begin, commit, count, held_up, in_child, result, soon


class Interrupt(BaseException):
    """What a signal handler of an application raises."""


# -- interrupts and signals ---------------------------------------------------------------------
@pytest.mark.parametrize('moment', [0.0005, 0.002, 0.01])
def test_a_signal_handler_that_closes(cluster, moment):
    for _ in range(5):
        storage = cluster.client()
        database = ZODB.DB(storage)
        with soon(20), alarms(in_our_code) as alarm:
            alarm(storage.close, moment)
            with pytest.raises((NEOStorageError, StorageTransactionError)):
                while True:
                    count(database)
        transaction.abort()


def interrupt():
    raise Interrupt


@pytest.mark.parametrize('method', ['tpc_finish', 'tpc_abort'])
def test_an_interrupted_end_leaves_no_locks(cluster, method):
    storage, other = cluster.client(), cluster.client()
    txn = begin(storage, (p64(1), z64, b'one'))
    storage.tpc_vote(txn)
    with alarms(in_our_code) as alarm, held_up(storage):
        alarm(interrupt, 0.1)
        with pytest.raises(Interrupt):
            getattr(storage, method)(txn)
    storage.tpc_abort(txn)
    with soon():
        commit(other, (p64(1), z64, b'other'))
    assert not storage._access.core.transactions


def test_an_interrupted_begin_leaves_nothing(cluster):
    """It has waited for the cluster, which comes back."""
    storage = cluster.client()
    cluster.master.kill()
    wait_for(lambda: storage._access.core.primary is None, 'it is lost')
    with alarms(in_our_code) as alarm:
        alarm(interrupt, 0.1)
        with pytest.raises(Interrupt):
            begin(storage)
    assert storage.tpc_transaction() is None
    cluster.master.start()
    storage.sync()
    assert not storage._access.core.transactions


def test_an_abort_in_the_middle_of_a_call_is_not_forgotten(cluster):
    """As a finalizer may do."""
    storage, other = cluster.client(), cluster.client()
    txn = begin(storage, (p64(1), z64, b'one'))
    storage.tpc_vote(txn)
    storage._access.session.call(lambda: storage.tpc_abort(txn))
    with soon():
        commit(other, (p64(1), z64, b'other'))


@pytest.mark.parametrize('method, arguments', [
    ('sync', (False,)), ('prefetch', ([z64], p64(1))), ('cache_statistics', ()),
    ('iterator', ())])
def test_who_only_reads_does_not_see_that_a_core_is_replaced(cluster, method, arguments):
    """Another thread is cut off in a call while this one waits for its turn."""
    storage = cluster.client()
    storage.sync()
    session, me = storage._access.session, threading.get_ident()
    works = threading.Event()

    def fail():
        works.set()
        wait_for(lambda: sys._current_frames()[me].f_code.co_name == '_do', 'it waits')
        raise ZeroDivisionError
    with ThreadPoolExecutor(1) as pool:
        end = pool.submit(session.call, fail)
        assert works.wait(10)
        getattr(storage, method)(*arguments)
        with pytest.raises(ZeroDivisionError):
            end.result(10)
    assert storage._access.current() is not session


# -- finalizers, locks of others, forks -----------------------------------------------------------
class Loads:
    """In a cycle, so that it is the garbage collector that ends it, anywhere."""

    def __init__(self, storage, ends):
        self.me, self.storage, self.ends = self, storage, ends

    def __del__(self):
        try:
            self.ends.append(self.storage.load(z64)[1])
        except NEOStorageError as error:
            self.ends.append(error)


def test_finalizers_that_load(cluster):
    storage, ends = cluster.client(), []
    database = ZODB.DB(storage)
    before = gc.get_threshold()
    gc.set_threshold(50, 2, 2)
    try:
        with soon(30):
            for _ in range(200):
                Loads(storage, ends)
                count(database)
    finally:
        gc.set_threshold(*before)
    Loads(storage, ends)
    collect_garbage()                   # outside of any call
    assert len(ends) == 201 and type(ends[-1]) is bytes
    assert count(database) == 201
    database.close()


class Described(PersistentMapping):
    def __repr__(self):
        return 'described as %s' % self['name']     # loads itself, if it is a ghost


class Shout(logging.Handler):
    """Has a lock of its own, as handlers do, while it formats what it logs."""

    def __init__(self):
        super().__init__()
        self.said = []

    def emit(self, record):
        self.said.append(record.getMessage())


def test_logging_an_object_while_others_read_during_an_outage(cluster):
    cluster.options['wait_timeout'] = 15
    database = ZODB.DB(cluster.client())
    with database.transaction() as connection:
        connection.root()['d'] = Described(name='it')
    handler, logger = Shout(), logging.getLogger('neo')
    logger.addHandler(handler)

    def log():
        with database.transaction() as connection:
            connection.cacheMinimize()
            logger.error('%r', connection.root()['d'])

    def read():
        with database.transaction() as connection:
            connection.cacheMinimize()
            return connection.root()['d']['name']
    try:
        database.cacheMinimize()
        cluster.storages[0].kill()
        with ThreadPoolExecutor(6) as pool, soon(30):
            work = [pool.submit(function) for function in (log, read, log, read, log, read)]
            cluster.start()
            for future in work:
                try:
                    future.result(25)
                except TransientError:
                    pass
        assert 'it' == read()
        log()
        assert 'described as it' in handler.said
    finally:
        logger.removeHandler(handler)
        database.close()


def test_a_child_with_a_warm_cache_hears_of_commits(cluster):
    cluster.options['server_sync'] = False
    database = ZODB.DB(cluster.client())
    count(database)
    with database.transaction() as connection:
        assert connection.root()['n'] == 1
    go_on, told = os.pipe()

    def watch():
        os.read(go_on, 1)               # the parent has committed meanwhile
        end = time.monotonic() + 20
        while time.monotonic() < end:
            with database.transaction() as connection:
                if connection.root()['n'] == 2:
                    return 'heard'
        return 'stale'
    child = in_child(watch)
    count(database)
    os.write(told, b'x')
    assert result(*child) == "'heard'"
    os.close(go_on), os.close(told)
    assert count(database) == 3
    database.close()


@pytest.mark.release
def test_forks_while_threads_are_busy(cluster):
    """Whatever locks they hold, of ZODB or ours, the child is not held up."""
    database = ZODB.DB(cluster.client())
    count(database)
    stopping = threading.Event()

    def invalidate(number):
        other = ZODB.DB(cluster.client())
        while not stopping.is_set():
            with other.transaction() as connection:
                connection.root()['t%d' % number] = random.random()
        other.close()

    def read():
        while not stopping.is_set():
            with database.transaction() as connection:
                connection.root().get('t0')

    def work():
        with database.transaction() as connection:
            connection.root()['child'] = connection.root().get('child', 0) + 1
        return 'done'
    with ThreadPoolExecutor(3) as pool:
        busy = [pool.submit(invalidate, 0), pool.submit(read), pool.submit(read)]
        try:
            for _ in range(10):
                said = result(*in_child(work))
                assert said == "'done'" or 'ConflictError' in said or 'Transient' in said, said
        finally:
            stopping.set()
        for future in busy:
            try:
                future.result(20)
            except TransientError:
                pass
    database.close()

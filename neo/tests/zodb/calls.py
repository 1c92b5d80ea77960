"""Transactions of a storage by hand, and what goes on around them."""
import os
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from transaction.interfaces import TransientError
from ZODB.Connection import TransactionMetaData

SOON = 5.0              # seconds: what returns at once, on a loaded machine
TWO_EQUAL = dict(storages=2, replicas=1)
TWO = dict(storages=2)


@contextmanager
def soon(limit=SOON):
    start = time.monotonic()
    yield
    assert time.monotonic() - start < limit


@contextmanager
def switching_often():
    before = sys.getswitchinterval()
    sys.setswitchinterval(5e-6)
    try:
        yield
    finally:
        sys.setswitchinterval(before)


def begin(storage, *stores, tid=None):
    """A transaction with these `(oid, serial, data)`."""
    txn = TransactionMetaData()
    storage.tpc_begin(txn, tid) if tid else storage.tpc_begin(txn)
    for oid, serial, data in stores:
        storage.store(oid, serial, data, '', txn)
    return txn


def commit(storage, *stores, tid=None):
    txn = begin(storage, *stores, tid=tid)
    try:
        storage.tpc_vote(txn)
        return storage.tpc_finish(txn)
    except BaseException:
        storage.tpc_abort(txn)
        raise


def retried(function, *args):
    """Its result once the cluster is back."""
    end = time.monotonic() + 60
    while True:
        try:
            return function(*args)
        except TransientError:
            if time.monotonic() > end:
                raise


def count(database):
    """One more, in a transaction; gives what it is then."""
    with database.transaction() as connection:
        root = connection.root()
        root['n'] = n = root.get('n', 0) + 1
        root['text'] = str(n)
    return n


@contextmanager
def held_up(storage):
    """Another thread is at work on the core, so that all others wait for it."""
    works, goes_on = threading.Event(), threading.Event()

    def work():
        works.set()
        goes_on.wait(4)
    with ThreadPoolExecutor(1) as pool:
        end = pool.submit(storage._access.session.call, work)
        assert works.wait(10)
        try:
            yield
        finally:
            goes_on.set()
            end.result(10)


def in_child(function, fork=os.fork):
    """The child writes what `function()` gives, and leaves."""
    reading, writing = os.pipe()
    child = fork()
    if not child:
        try:
            os.write(writing, repr(function()).encode())
        except BaseException as error:
            os.write(writing, repr(error).encode())
        finally:
            os._exit(0)
    os.close(writing)
    return child, reading


def result(child, reading, limit=30):
    def read():
        with os.fdopen(reading, 'rb') as pipe:
            return pipe.read().decode()
    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(read)
        try:
            return future.result(limit)
        except TimeoutError:
            os.kill(child, signal.SIGKILL)
            raise
        finally:
            os.waitpid(child, 0)

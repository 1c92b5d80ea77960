"""Forks that call no function of Python, as those of servers written in C (uWSGI)."""
import os
import signal
import sys
import threading
import time
from binascii import b2a_base64
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from pickle import dumps
from typing import Any

import pytest
import ZODB
from ZODB.blob import Blob
from ZODB.Connection import TransactionMetaData
from ZODB.POSException import StorageTransactionError
from ZODB.serialize import referencesf
from ZODB.utils import maxtid, p64, u64, z64

from ...client.session.threads import FORK_TIMEOUT
from ...client.Storage import Storage
from ..daemons import Cluster, wait_for
from ..forks import fork
from . import calls
from .calls import begin, count, held_up, result


def in_child(function: Callable[[], Any]) -> tuple[int, int]:
    child, reading = calls.in_child(function, fork)
    return child, reading


@pytest.fixture(scope='module')
def cluster() -> Iterator[Cluster]:
    with Cluster() as cluster:
        yield cluster


def test_each_child_serves_and_so_does_its_parent(cluster: Cluster) -> None:
    database = ZODB.DB(cluster.client())
    before = count(database)
    children = [in_child(lambda: [count(database) for _ in range(3)]) for _ in range(2)]
    said = [result(*child) for child in children]
    assert all(text.startswith('[') or 'ConflictError' in text for text in said), said
    assert count(database) > before
    grandchild = in_child(lambda: result(*in_child(lambda: count(database) > before)))
    assert result(*grandchild) == repr('True')
    database.close()


def test_python_is_told_of_them(cluster: Cluster) -> None:
    """Else a thread of the parent that waited for its lock is waited for."""
    told: list[int] = []
    os.register_at_fork(after_in_child=lambda: told.append(os.getpid()))
    database = ZODB.DB(cluster.client())

    def use() -> bool:
        before = len(told)
        count(database)
        count(database)
        return (before, told) == (0, [os.getpid()])
    assert result(*in_child(use)) == 'True' and not told
    database.close()


RECORD = dumps((dict, None)) + dumps(None)      # as ZODB has them


def end(storage: Any, txn: Any) -> bytes | None:
    storage.tpc_vote(txn)
    return storage.tpc_finish(txn)


def store(storage: Any, *_: bytes) -> None:
    txn = TransactionMetaData()
    storage.tpc_begin(txn)
    storage.store(storage.new_oid(), z64, RECORD, '', txn)
    end(storage, txn)


def next_tid(serial: bytes) -> bytes:
    return p64(u64(serial) + 1)


# Each is given a blob that is committed, by the last transaction that there is: its oid and serial.
ENTRIES: dict[str, Callable[[Any, bytes, bytes], Any]] = {
    'load': lambda storage, *_: storage.load(z64),
    'loadBefore': lambda storage, *_: storage.loadBefore(z64, maxtid),
    'loadSerial': lambda storage, *blob: storage.loadSerial(*blob),
    'getTid': lambda storage, *_: storage.getTid(z64),
    'prefetch': lambda storage, *_: storage.prefetch([z64], maxtid),
    'loadBlob': lambda storage, *blob: os.stat(storage.loadBlob(*blob)),
    'openCommittedBlobFile': lambda storage, *blob: storage.openCommittedBlobFile(*blob).read(),
    'history': lambda storage, *_: storage.history(z64),
    'iterator': lambda storage, *_: list(storage.iterator()),
    'record_iternext': lambda storage, *_: storage.record_iternext(),
    'lastTransaction': lambda storage, *_: storage.lastTransaction(),
    'lastInvalidations': lambda storage, *_: storage.lastInvalidations(1),
    'sync': lambda storage, *_: storage.sync(),
    'new_oid': lambda storage, *_: storage.new_oid(),
    'len': lambda storage, *_: len(storage),
    'getSize': lambda storage, *_: storage.getSize(),
    'getName': lambda storage, *_: storage.getName(),
    'is_connected': lambda storage, *_: storage.is_connected() or pytest.fail('not connected'),
    'sortKey': lambda storage, *_: storage.sortKey(),
    'registerDB': lambda storage, *_: count(ZODB.DB(storage)),
    'cache_statistics': lambda storage, *_: storage.cache_statistics(),
    'statistics': lambda storage, *_: storage.statistics(),
    'undoLog': lambda storage, *_: storage.undoLog(),
    'undoInfo': lambda storage, *_: storage.undoInfo(),
    'temporaryDirectory': lambda storage, *_: storage.temporaryDirectory(),
    'fshelper': lambda storage, *_: storage.fshelper.temp_dir,
    'store': store,
    'tpc_begin with a tid': lambda storage, _, serial: storage.tpc_begin(
        TransactionMetaData(), next_tid(serial)),
    'tpc_abort': lambda storage, *_: storage.tpc_abort(TransactionMetaData()),
    'import_transactions': lambda storage, oid, serial: list(storage.import_transactions(
        [[(u64(serial) + 1, ' ', b'', b'', b'', [(u64(oid), RECORD, None)])]])),
    'pack': lambda storage, *_: storage.pack(time.time(), referencesf),
    'pack without gc': lambda storage, *_: storage.pack(time.time(), referencesf, gc=False),
    'close': lambda storage, *_: storage.close(),
}


def committed_blob(storage: Any) -> tuple[bytes, bytes]:
    """Its oid and serial."""
    database = ZODB.DB(storage)
    with database.transaction() as connection:
        connection.root()['blob'] = blob = Blob(b'parent')
    with database.transaction() as connection:
        blob = connection.root()['blob']
        blob._p_activate()
        return blob._p_oid, blob._p_serial


@pytest.mark.parametrize('entry', ENTRIES)
def test_each_entry_notices(cluster: Cluster, entry: str) -> None:
    """Another thread of the parent has the lock of the client for ever, as far as the child can
    see."""
    storage = cluster.client()
    blob = committed_blob(storage)
    with held_up(storage):
        child = in_child(lambda: (ENTRIES[entry](storage, *blob), 'done')[1])
    assert result(*child, limit=20) == "'done'"
    storage.sync()                      # the connections of the parent are as they were
    assert storage.load(z64)
    storage.close()


# What is done in a transaction, with such a blob and a file.
CHANGES: dict[str, Callable[[Any, Any, bytes, bytes, str], Any]] = {
    'store': lambda storage, txn, oid, serial, _: storage.store(oid, serial, RECORD, '', txn),
    'storeBlob': lambda storage, txn, oid, serial, path: storage.storeBlob(
        oid, serial, storage.loadSerial(oid, serial), path, '', txn),
    'deleteObject': lambda storage, txn, oid, serial, _: storage.deleteObject(oid, serial, txn),
    'checkCurrentSerialInTransaction': lambda storage, txn, oid, serial, _: (
        storage.checkCurrentSerialInTransaction(oid, serial, txn)),
    'undo': lambda storage, txn, _oid, serial, _path: storage.undo(
        b2a_base64(serial, newline=False), txn),
    'restore': lambda storage, txn, oid, serial, _: storage.restore(
        oid, next_tid(serial), RECORD, '', None, txn),
    'restoreBlob': lambda storage, txn, oid, serial, path: storage.restoreBlob(
        oid, next_tid(serial), storage.loadSerial(oid, serial), path, None, txn),
    'tpc_vote': lambda storage, txn, *_: storage.tpc_vote(txn),
    'tpc_finish': lambda storage, txn, *_: end(storage, txn),
}


@pytest.mark.parametrize('change', CHANGES)
def test_each_change_notices(cluster: Cluster, tmp_path: Path, change: str) -> None:
    """It is refused in a transaction of the parent, and done in one of the child."""
    storage = cluster.client()
    oid, serial = committed_blob(storage)
    tid = next_tid(serial) if change.startswith('restore') else None
    path = tmp_path / 'file'
    path.write_bytes(b'child')
    txn = begin(storage, tid=tid)

    def work() -> str:
        with pytest.raises(StorageTransactionError, match='before this process was forked'):
            CHANGES[change](storage, txn, oid, serial, str(path))
        mine = begin(storage, tid=tid)
        CHANGES[change](storage, mine, oid, serial, str(path))
        if change != 'tpc_finish':
            end(storage, mine)
        storage.close()
        return 'done'
    with held_up(storage):
        child = in_child(work)
    assert result(*child, limit=20) == "'done'"
    storage.tpc_abort(txn)
    assert storage.load(z64)
    storage.close()


def test_a_transaction_of_the_parent_is_left_alone(cluster: Cluster) -> None:
    storage = cluster.client()
    oid = storage.new_oid()
    txn = begin(storage, (oid, z64, b'parent'))

    def others() -> str:
        assert storage.tpc_transaction() is None
        with pytest.raises(StorageTransactionError, match='before this process was forked'):
            storage.tpc_vote(txn)
        storage.tpc_abort(txn)
        return 'refused'
    assert result(*in_child(others)) == "'refused'"
    storage.tpc_vote(txn)
    storage.tpc_finish(txn)
    assert storage.load(oid)[0] == b'parent'
    storage.close()


def others_sleep_in_poll() -> bool:
    frames = sys._current_frames()
    del frames[threading.get_ident()]
    return all(frame.f_code.co_name == 'wait' for frame in frames.values())


@pytest.mark.filterwarnings('ignore:.*fork:DeprecationWarning')
def test_threads_of_a_child_that_come_at_once(cluster: Cluster) -> None:
    """Python cannot be told of the fork then, and would hang if a thread of the parent had been
    waiting for the GIL.  So the parent is a new process, whose only other thread is asleep."""
    def work(database: ZODB.DB) -> set[bool]:
        def read(_number: int) -> bool:
            with database.transaction() as connection:
                return connection.root()['n'] > 0
        with ThreadPoolExecutor(8) as pool:
            return set(pool.map(read, range(40)))

    def parent() -> str:
        database = ZODB.DB(cluster.client())
        count(database)
        wait_for(others_sleep_in_poll, 'the client is idle')
        return result(*in_child(lambda: work(database)))
    assert result(*calls.in_child(parent), limit=60) == repr('{True}')


def test_the_cluster_hears_that_a_parent_has_closed(cluster: Cluster) -> None:
    """… although a child, which has never used them, has copies of its sockets."""
    storage, log = cluster.client(), cluster.master.log
    gone = log().count('is gone')
    child = fork()
    if not child:
        signal.pause()
        os._exit(0)
    try:
        storage.close()
        wait_for(lambda: log().count('is gone') > gone, 'it is gone', deadline=10)
    finally:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)


def test_a_storage_that_is_made_in_the_child(cluster: Cluster) -> None:
    def work() -> str:
        storage = Storage(cluster.masters, cluster.name)
        store(storage)
        store(storage)
        storage.close()
        return 'done'
    assert result(*in_child(work)) == "'done'"


def test_blobs_of_a_child_are_in_a_folder_of_its_own(cluster: Cluster) -> None:
    storage = cluster.client()
    folder = storage.temporaryDirectory()
    said = result(*in_child(lambda: storage.temporaryDirectory()))
    assert said != repr(folder) and os.path.isdir(folder)
    storage.close()


def test_a_child_that_forks_waits_for_no_thread_of_its_parent(cluster: Cluster) -> None:
    """One that has told ZODB of a commit just when it was forked: it is not there any more."""
    storage, other = cluster.client(), cluster.client()
    telling, goes_on = threading.Event(), threading.Event()

    class Told:
        def invalidate(self, tid: bytes, oids: list[bytes]) -> None:
            telling.set()
            goes_on.wait(30)

        invalidateCache = goes_on.wait

    storage._access.delivery.db = Told()
    storage.lastTransaction()
    store(other)
    assert telling.wait(30)

    def forks() -> bool:
        began = time.monotonic()
        child = os.fork()
        if not child:
            os._exit(0)
        os.waitpid(child, 0)
        return time.monotonic() - began < FORK_TIMEOUT
    try:
        assert result(*in_child(forks)) == 'True'
    finally:
        goes_on.set()
        storage.close(), other.close()

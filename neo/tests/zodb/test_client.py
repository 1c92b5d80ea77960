"""What applications meet, with real daemons: threads, processes, restarts, ends."""
import os
import random
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import transaction
import ZODB
from BTrees.Length import Length
from persistent.mapping import PersistentMapping
from transaction.interfaces import TransientError
from ZODB.blob import Blob
from ZODB.POSException import POSKeyError
from ZODB.utils import load_current, p64, z64

from ...client.exception import NEOStorageError, OutcomeUnknown
from ..daemons import Cluster, wait_for
from ..forkserver import ROOT
from .calls import (TWO, TWO_EQUAL, begin, commit, count, in_child, result, retried, soon,
                    switching_often)


# -- threads and processes ----------------------------------------------------------------------
@pytest.mark.parametrize('cluster', [{}, TWO], ids=['1', '2'], indirect=True)
def test_many_threads_count_together(cluster):
    """One object, changed by all at once: conflicts are resolved, and nothing is lost."""
    THREADS, COUNT = 8, 15
    dbs = [ZODB.DB(cluster.client()) for _ in range(2)]
    with dbs[0].transaction() as connection:
        connection.root()['length'] = Length()

    def count(db):
        tm = transaction.TransactionManager(explicit=True)
        connection = db.open(tm)
        for _ in range(COUNT):
            for attempt in tm.attempts(1000):
                with attempt:
                    connection.root()['length'].change(1)
        connection.close()

    with switching_often(), ThreadPoolExecutor(THREADS) as pool:
        for _ in pool.map(count, dbs * (THREADS // 2)):
            pass
    for db in dbs:
        db.storage.sync()
        with db.transaction() as connection:
            assert connection.root()['length']() == THREADS * COUNT
        db.close()


def test_two_storages_in_one_process(cluster):
    with Cluster(name='other') as other:
        mine, same, different = cluster.client(), cluster.client(), other.client()
        tid = commit(mine, (z64, z64, b'mine'))
        same.sync()
        assert load_current(same, z64) == (b'mine', tid)
        with pytest.raises(POSKeyError):
            load_current(different, z64)
        mine.close()
        commit(same, (z64, tid, b'still'))
        commit(different, (z64, z64, b'different'))
        assert mine.sortKey() == same.sortKey() != different.sortKey()


def test_names_are_the_same_in_each_process(cluster):
    storage = cluster.client()
    script = ('import sys; from neo.client.Storage import Storage;'
              's = Storage(master_nodes=sys.argv[1], name=sys.argv[2]);'
              'print([s.sortKey(), s.getName()]); s.close()')
    said = subprocess.run([sys.executable, '-c', script, cluster.masters, cluster.name],
                          capture_output=True, text=True, timeout=60, check=True, cwd=ROOT)
    assert said.stdout.strip() == str([storage.sortKey(), storage.getName()])


@pytest.mark.release
@pytest.mark.parametrize('use', ['storage.sync(); storage.history(bytes(8), 1)',
                                 'storage.close()'])
def test_a_finalizer_at_the_end_of_the_interpreter(cluster, use):
    commit(cluster.client(), (z64, z64, b'data'))
    script = '''if True:
        import sys, time
        from neo.client.Storage import Storage
        storage = Storage(sys.argv[1], sys.argv[2])
        class Last:
            def __del__(self):
                began = time.monotonic()
                %s
                print(time.monotonic() - began < 4)
        last = Last()
    ''' % use
    said = subprocess.run([sys.executable, '-c', script, cluster.masters, cluster.name],
                          capture_output=True, text=True, timeout=60, check=True, cwd=ROOT)
    assert said.stdout == 'True\n'


@pytest.mark.release
@pytest.mark.parametrize('module', ['os', 'neo.tests.forks'])
def test_a_child_that_never_asks_for_anything_ends_at_once(cluster, module):
    """Its `atexit` functions are called, and threads that it does not have are not waited for."""
    script = '''if True:
        import os, sys, time
        from neo.client.Storage import Storage
        from %s import fork
        storage = Storage(sys.argv[1], sys.argv[2])
        storage.sync()
        pid = fork()
        began = time.monotonic()        # `fork` may have waited for a child that it gave up
        if pid:
            print(os.waitpid(pid, 0)[1], time.monotonic() - began < 4)
    ''' % module
    said = subprocess.run([sys.executable, '-c', script, cluster.masters, cluster.name],
                          capture_output=True, text=True, timeout=60, check=True, cwd=ROOT)
    assert said.stdout == '0 True\n'


def test_fork_after_open(cluster):
    """The child gets one clear error, or opens it anew; the parent notices nothing."""
    storage = cluster.client()
    tid = commit(storage, (z64, z64, b'data'))
    pid = os.fork()
    if not pid:
        status = 1
        try:
            signal.alarm(20)
            try:
                commit(storage, (storage.new_oid(), z64, b'of the child'))
            except NEOStorageError:
                pass
            storage.close()
            status = 0
        finally:
            os._exit(status)
    assert os.waitpid(pid, 0)[1] == 0
    assert load_current(storage, z64) == (b'data', tid)
    tid = commit(storage, (z64, tid, b'more'))
    assert storage.lastTransaction() == tid


def test_oids_after_a_blob_and_a_restart(cluster):
    db = ZODB.DB(cluster.client())
    with db.transaction() as connection:
        connection.root()['blob'] = Blob(b'data')
    before = db.storage.new_oid()
    cluster.restart()
    assert before < cluster.client().new_oid() < p64(1 << 32)


# -- all at once ----------------------------------------------------------------------------------
@pytest.mark.release
@pytest.mark.parametrize('cluster', [TWO_EQUAL, TWO], ids=['2 equal', '2'], indirect=True)
def test_threads_while_daemons_are_killed(cluster):
    """Several threads on each of two storages of this process; all that was acknowledged counts."""
    THREADS, ROUNDS = 3, 3
    storages = [cluster.client() for _ in range(2)]
    dbs = [ZODB.DB(storage) for storage in storages]
    with dbs[0].transaction() as connection:
        for i in range(THREADS * 2):
            connection.root()[i] = PersistentMapping(count=0)
        connection.root()['all'] = Length()
    done = [0] * THREADS * 2
    stopping = threading.Event()

    def work(number):
        tm = transaction.TransactionManager(explicit=True)
        connection = dbs[number % 2].open(tm)
        while not stopping.is_set():
            try:
                tm.begin()
                root = connection.root()
                root[number]['count'] += 1
                count = root[number]['count']
                root['all'].change(1)
                tm.commit()
                done[number] = count
            except TransientError:
                tm.abort()
        connection.close()

    def wait_all(goal, working):
        wait_for(lambda: all(map(int.__ge__, done, goal)) or any(
            future.done() for future in working), 'all threads get on')

    rnd = random.Random(1)
    with switching_often(), ThreadPoolExecutor(THREADS * 2) as pool:
        working = [pool.submit(work, number) for number in range(THREADS * 2)]
        try:
            for _ in range(ROUNDS):
                wait_all([count + rnd.randrange(1, 5) for count in done], working)
                killed = rnd.sample(cluster.daemons, rnd.randrange(1, 4))
                for daemon in killed:
                    daemon.kill()
                cluster.start(killed)
        finally:
            stopping.set()
        for future in working:
            future.result(60)
    retried(storages[0].sync)
    with dbs[0].transaction() as connection:
        root = connection.root()
        counts = [root[number]['count'] for number in range(THREADS * 2)]
        assert all(map(int.__ge__, counts, done))
        assert root['all']() == sum(counts)
    for db in dbs:
        db.close()


def test_clusters_of_one_name_are_told_apart(cluster):
    mine = cluster.client()
    key = mine.sortKey()
    assert key == mine.getName() == cluster.client().sortKey()
    assert result(*in_child(mine.sortKey)) == repr(key)
    with Cluster() as other:
        assert other.client().sortKey() != key


def test_logfiles_are_of_one_storage_each(cluster, tmp_path):
    files = [tmp_path / 'one.log', tmp_path / 'two.log']
    one, two = [cluster.client(logfile=str(file)) for file in files]
    count(ZODB.DB(one))
    two.close()
    size = files[1].stat().st_size if files[1].exists() else 0
    cluster.master.kill()
    wait_for(lambda: 'primary' in files[0].read_text(), 'a line about the primary')
    assert (files[1].stat().st_size if files[1].exists() else 0) == size
    one.close()


def test_load_finds_what_others_have_just_committed(cluster):
    cluster.options['server_sync'] = False
    writer, reader = cluster.client(), cluster.client()
    oid, serial = writer.new_oid(), z64
    for number in range(30):
        serial = commit(writer, (oid, serial, b'%d' % number))
        assert reader.load(oid) == (b'%d' % number, serial)


def test_a_vote_after_a_failed_one_is_bounded(cluster):
    one, other = cluster.client(), cluster.client()
    oid = one.new_oid()
    serial = commit(one, (oid, z64, b'1'))
    txn = begin(one, (oid, serial, b'2'))
    commit(other, (oid, serial, b'3'))
    with soon(20):
        for _ in range(3):
            with pytest.raises(Exception) as raised:
                one.tpc_vote(txn)
            assert raised.type.__name__ in ('ConflictError', 'StorageTransactionError')
    one.tpc_abort(txn)
    assert one.load(oid)[0] == b'3'


def test_closed_while_it_finishes(cluster):
    storage = cluster.client()
    oid = storage.new_oid()
    txn = begin(storage, (oid, z64, b'1'))
    storage.tpc_vote(txn)
    cluster.storages[0].signal(signal.SIGSTOP)
    try:
        with ThreadPoolExecutor(1) as pool:
            finishing = pool.submit(storage.tpc_finish, txn)
            wait_for(lambda: storage._access.core.outcomes.finishing, 'finish')
            storage.close()
            with soon(20), pytest.raises(OutcomeUnknown):
                finishing.result(20)
    finally:
        cluster.storages[0].signal(signal.SIGCONT)

"""Calls while the cluster is away, or goes away."""
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from transaction.interfaces import TransientError
from zc.zlibstorage import ZlibStorage
from ZODB.POSException import ConflictError
from ZODB.utils import load_current, p64, z64

from ...client.exception import FailedAfterVote, NEOStorageError
from ...client.history import database_size
from ..daemons import Cluster, wait_for
from .calls import SOON, TWO_EQUAL, begin, commit, retried, soon


@pytest.mark.parametrize('how', ['frozen', 'killed'])
def test_close_while_threads_wait(cluster, how):
    storage = cluster.client()
    commit(storage, (z64, z64, b'data'))
    reader = cluster.client()
    load_current(reader, z64)
    for daemon in cluster.daemons:
        daemon.signal(signal.SIGSTOP if how == 'frozen' else signal.SIGKILL)
    begun = threading.Barrier(5)

    def load(i):
        begun.wait()
        reader.loadBefore(p64(1 + i), p64(1 << 62))

    with ThreadPoolExecutor(4) as pool:
        waiting = [pool.submit(load, i) for i in range(4)]
        begun.wait()
        wait_for(lambda: all(future.running() for future in waiting), 'they wait')
        with soon():
            reader.close()
        with soon():
            for future in waiting:
                with pytest.raises((NEOStorageError, TransientError)):
                    future.result(SOON)


def test_is_connected_follows_the_cluster(cluster):
    storage = cluster.client(wait=False)
    wait_for(ZlibStorage(storage).is_connected, 'asking is enough to connect')
    assert storage.is_connected(test=True) is True and not storage.is_read_only()
    cluster.master.signal(signal.SIGSTOP)
    with soon():
        assert storage.is_connected(test=True) is False
    cluster.master.signal(signal.SIGCONT)
    storage.ping()
    cluster.kill(*cluster.storages)
    wait_for(lambda: not storage.is_connected(), 'the cluster has stopped')
    with soon():
        assert cluster.client(wait=False).is_connected() is False
    cluster.start()
    wait_for(storage.is_connected, 'the client reconnects')
    storage.close()
    assert storage.is_connected() is storage.is_connected(test=True) is False


@pytest.mark.parametrize('how', ['killed', pytest.param('frozen', marks=pytest.mark.release)])
def test_the_last_size_is_returned_during_an_outage(
        cluster: Cluster, how: str, monkeypatch: pytest.MonkeyPatch) -> None:
    storage = cluster.client()
    commit(storage, (z64, z64, b'data'))
    size = storage.getSize()
    with monkeypatch.context() as limit:
        limit.setattr(database_size, 'SIZE_TIMEOUT', 0)
        for daemon in cluster.daemons:
            daemon.signal(signal.SIGSTOP if how == 'frozen' else signal.SIGKILL)
        with soon():
            assert (len(storage), storage.getSize()) == (1, size)
    cluster.kill()
    cluster.start()
    retried(commit, storage, (p64(1), z64, b'more'))
    assert storage.internals.measure()[0] == 2
    assert len(storage) == 2


def test_calls_without_a_cluster_end(cluster):
    tid = commit(cluster.client(), (z64, z64, b'data'))
    storage = cluster.client(wait_timeout=2)
    cluster.kill()
    with soon(15):
        with pytest.raises(TransientError) as caught:
            storage.loadBefore(p64(1), p64(1 << 62))
    assert isinstance(caught.value, NEOStorageError)
    with soon(15):
        with pytest.raises(TransientError):
            commit(storage, (z64, tid, b'more'))
    cluster.start()
    retried(commit, storage, (z64, tid, b'more'))


EVENTS = {
    'nothing happens': lambda cluster: [],
    'storage killed': lambda cluster: cluster.storages[:1],
    'master killed': lambda cluster: [cluster.master],
    'all killed': lambda cluster: cluster.daemons,
}


@pytest.mark.parametrize('moment, event', [
    ('begun', 'master killed'), ('stored', 'nothing happens'), ('stored', 'storage killed'),
    ('stored', 'all killed'), *[('voted', event) for event in EVENTS]])
@pytest.mark.parametrize('cluster', [TWO_EQUAL], ids=[''], indirect=True)
def test_abort(cluster, moment, event):
    """At any moment, whatever is lost: it returns soon, without an error, and frees all."""
    storage, other = cluster.client(), cluster.client()
    tid = commit(storage, (z64, z64, b'0'))
    txn = begin(storage, *([(z64, tid, b'1')] if moment != 'begun' else ()))
    if moment == 'voted':
        storage.tpc_vote(txn)
    killed = EVENTS[event](cluster)
    for daemon in killed:
        daemon.kill()
    with soon():
        storage.tpc_abort(txn)
    cluster.start()
    retried(other.sync)
    assert retried(load_current, other, z64) == (b'0', tid)
    tid = retried(commit, other, (z64, tid, b'2'))
    retried(commit, storage, (z64, tid, b'3'))


@pytest.mark.parametrize('event', EVENTS)
@pytest.mark.parametrize('cluster', [TWO_EQUAL], ids=[''], indirect=True)
def test_the_outcome_of_finish(cluster, event):
    """One storage has locked, the other one never hears of it: what tpc_finish says is what is
    there."""
    storage, other = cluster.client(), cluster.client()
    tid = commit(storage, (z64, z64, b'0'))
    txn = begin(storage, (z64, tid, b'1'))
    storage.tpc_vote(txn)
    wal = cluster.directory / 'storage1.sqlite-wal'
    frozen = cluster.storages[1]
    frozen.signal(signal.SIGSTOP)
    told: list = []
    with ThreadPoolExecutor(1) as pool:
        written = wal.stat().st_mtime_ns
        finishing = pool.submit(storage.tpc_finish, txn, told.append)
        wait_for(lambda: wal.stat().st_mtime_ns != written, 'storage1 has locked')
        for daemon in EVENTS[event](cluster):
            daemon.kill()
        frozen.signal(signal.SIGCONT)
        cluster.start()
        try:
            result = finishing.result(60)
        except TransientError:
            result = None
    if event == 'nothing happens':
        assert result is not None
    retried(other.sync)
    found = retried(load_current, other, z64)
    if result is None:
        storage.tpc_abort(txn)
        assert not told
        assert found == (b'0', tid)
    else:
        assert told == [result]
        assert found == (b'1', result)
    retried(commit, other, (z64, result or tid, b'2'))


@pytest.mark.parametrize('retry, error', [(None, ConflictError), (False, FailedAfterVote)])
def test_an_error_after_the_vote_need_not_be_retried(cluster, retry, error):
    """The only storage crashes, and with it the vote."""
    storage, other = cluster.client(retry_after_vote=retry), cluster.client()
    tid = commit(storage, (z64, z64, b'0'))
    txn = begin(storage, (z64, tid, b'1'))
    storage.tpc_vote(txn)
    cluster.kill()
    cluster.start()
    retried(commit, other, (z64, tid, b'2'))
    with pytest.raises(error) as caught:
        storage.tpc_finish(txn)
    assert isinstance(caught.value, TransientError) == (retry is None)
    with pytest.raises(ConflictError):          # before the vote, nothing changes
        commit(storage, (z64, tid, b'3'))


def test_a_vote_outlasts_a_crash_of_the_primary(cluster):
    storage, other = cluster.client(), cluster.client()
    tid = commit(storage, (z64, z64, b'0'))
    txn = begin(storage, (z64, tid, b'1'))
    storage.tpc_vote(txn)
    cluster.master.kill()
    cluster.start()
    retried(other.sync)
    with ThreadPoolExecutor(1) as pool:
        late = pool.submit(commit, other, (z64, tid, b'2'))
        retried(commit, other, (other.new_oid(), z64, b'new'))
        tid = storage.tpc_finish(txn)
        with pytest.raises(ConflictError):
            late.result(60)
    assert load_current(storage, z64) == (b'1', tid)

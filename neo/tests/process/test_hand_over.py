"""Applications that commit while the primary of three masters is stopped, or killed: with real
processes, no transaction fails that was not in *finish*."""
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import transaction
import ZODB
from persistent.mapping import PersistentMapping
from transaction.interfaces import TransientError
from ZODB.blob import Blob
from ZODB.POSException import ConflictError, ReadConflictError

from neo.client.Storage import Storage
from neo.local.cluster import LocalCluster
from neo.local.process import poll

from ..forkserver import Fork
from .test_masters import complete, primary

THREADS = 3
PAUSE = .01                     # seconds between the commits of a thread


@pytest.fixture(scope='module')
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    with LocalCluster(tmp_path_factory.mktemp('masters'), replicas=1, masters=3,
                      spawn=Fork) as cluster:
        complete(cluster)
        yield cluster


@pytest.fixture
def db(cluster: LocalCluster, tmp_path: Path) -> Iterator[ZODB.DB]:
    # The only other participant is Between, which commits nothing.
    db = ZODB.DB(Storage(master_nodes=str(cluster.ports[0]), name=cluster.name,
                         blob_dir=str(tmp_path / 'blobs'), retry_after_vote=True))
    yield db
    db.close()


class Committing(threading.Thread):
    """Commits again and again, without a second try."""

    def __init__(self, db: ZODB.DB, name: str) -> None:
        super().__init__()
        self.db, self.key = db, name
        self.count = 0
        self.error: Exception | None = None
        self.stopping = threading.Event()

    def run(self) -> None:
        manager = transaction.TransactionManager()
        connection = self.db.open(manager)
        try:
            while not self.stopping.wait(PAUSE):
                connection.root()[self.key]['n'] = self.count + 1
                manager.commit()
                self.count += 1
        except Exception as error:
            self.error = error
            manager.abort()
        connection.close()


@contextmanager
def committing(db: ZODB.DB) -> Iterator[list[Committing]]:
    """Threads, each with an object of its own; none of them may fail."""
    names = ['thread %d' % i for i in range(THREADS)]
    with db.transaction() as connection:
        for name in names:
            connection.root()[name] = connection.root().__class__()
    threads = [Committing(db, name) for name in names]
    for thread in threads:
        thread.start()
    try:
        yield threads
    finally:
        for thread in threads:
            thread.stopping.set()
        for thread in threads:
            thread.join()
    assert [thread.error for thread in threads] == [None] * THREADS
    with db.transaction() as connection:
        assert [connection.root()[thread.key]['n'] for thread in threads] == [
            thread.count for thread in threads]


def get_on(threads: list[Committing]) -> None:
    """Each of them commits something."""
    before = [thread.count for thread in threads]
    assert poll(lambda: all(thread.error or thread.count > n + 1
                            for thread, n in zip(threads, before)), 60)


def test_an_orderly_stop_fails_no_commit(cluster: LocalCluster, db: ZODB.DB) -> None:
    with committing(db) as threads:
        for _ in range(3):
            get_on(threads)
            former = primary(cluster)
            assert former.stop() == 0
            get_on(threads)
            assert 'stopped: the primary is M' in former.log()
            complete(cluster)
            assert primary(cluster) is not former


def open_transaction(db: ZODB.DB, path: str) -> tuple[Any, Any]:
    """A connection that has stored an object and a blob, and has voted; the transaction."""
    manager = transaction.TransactionManager()
    connection = db.open(manager)
    root = connection.root()
    root['open'] = path
    root['blob'] = Blob(os.urandom(700_000))
    return manager, connection


class Between:
    """A data manager that comes after those of ZODB, and is called between vote and finish."""

    def __init__(self, function: Callable[[], Any]) -> None:
        self.function = function

    def sortKey(self) -> str:
        return '~'

    def tpc_vote(self, transaction: Any) -> None:
        self.function()

    def nothing(self, transaction: Any) -> None:
        pass

    abort = tpc_begin = commit = tpc_finish = tpc_abort = nothing


@pytest.mark.parametrize('end', ['stop', 'kill'])
def test_what_was_voted_goes_on_under_the_next_primary(cluster: LocalCluster, db: ZODB.DB,
                                                       end: str) -> None:
    complete(cluster)
    manager, connection = open_transaction(db, end)

    def lose_primary() -> None:
        getattr(primary(cluster), end)()
        # Else *finish* might be on its way to who is gone.
        assert poll(lambda: cluster.why_not_running() is None, 30, .05)
    manager.get().join(Between(lose_primary))
    manager.commit()
    connection.close()
    with db.transaction() as connection:
        assert connection.root()['open'] == end
        with connection.root()['blob'].open() as file:
            assert len(file.read()) == 700_000
    complete(cluster)


def lose_votes(cluster: LocalCluster) -> None:
    """Storages keep them in memory."""
    cluster.kill(primary(cluster), *cluster.storages)
    complete(cluster)


def test_a_conflict_after_the_vote_may_be_tried_again(cluster: LocalCluster, db: ZODB.DB) -> None:
    complete(cluster)
    manager, connection = open_transaction(db, 'first')

    def overtake() -> None:
        lose_votes(cluster)
        other = ZODB.DB(Storage(master_nodes=cluster.masters, name=cluster.name))
        with other.transaction() as connection:
            connection.root()['open'] = 'second'
        other.close()
    manager.get().join(Between(overtake))
    with pytest.raises(ConflictError):
        manager.commit()
    manager.abort()
    assert connection.root()['open'] == 'second'
    connection.close()
    complete(cluster)


@pytest.mark.parametrize('changed', [False, True])
def test_what_was_only_checked_is_compared_again_after_the_vote(
        cluster: LocalCluster, db: ZODB.DB, changed: bool) -> None:
    complete(cluster)
    with db.transaction() as connection:
        for name in 'read', 'written', 'other':
            connection.root()[name] = PersistentMapping(value='first')
    manager = transaction.TransactionManager()
    connection = db.open(manager)
    root = connection.root()
    assert root['read']['value'] == 'first'
    connection.readCurrent(root['read'])
    root['written']['value'] = 'second'

    def overtake() -> None:
        lose_votes(cluster)
        other = ZODB.DB(Storage(master_nodes=cluster.masters, name=cluster.name))
        with other.transaction() as connection:
            connection.root()['read' if changed else 'other']['value'] = 'second'
        other.close()
    manager.get().join(Between(overtake))
    if changed:
        with pytest.raises(ReadConflictError) as caught:
            manager.commit()
        assert isinstance(caught.value, TransientError)
        manager.abort()
    else:
        manager.commit()
    assert root['written']['value'] == ('first' if changed else 'second')
    connection.close()
    complete(cluster)

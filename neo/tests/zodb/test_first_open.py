"""Several processes open an empty database at the same time."""
import socket
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing
from typing import Any

import pytest
import ZODB
from zc.zlibstorage import ZlibStorage
from ZODB.POSException import ReadOnlyError
from ZODB.utils import load_current, z64

from ...client.core.operation import LOOK
from ..daemons import Cluster
from .calls import count, retried
from .test_after_vote import Interrupted
from .test_early_loads import relay


class Overtaken:
    """A storage wrapper.  Before its first call of `step`, a rival opens the database."""

    def __init__(self, cluster: Cluster, step: str, **options: Any) -> None:
        self._cluster = cluster
        self._base = cluster.client(**options)
        self._step = step
        self.was_overtaken = False

    def __getattr__(self, name: str) -> Any:
        method: Callable[..., Any] = getattr(self._base, name)
        if name != self._step:
            return method

        def late(*args: Any) -> Any:
            if not self.was_overtaken:
                self.was_overtaken = True
                with closing(ZODB.DB(self._cluster.client())) as rival:
                    count(rival)
            return method(*args)
        return late


@pytest.mark.parametrize('step, options', [
    ('loadBefore', {}),
    ('tpc_begin', {}),
    pytest.param('loadBefore', {'server_sync': False}, marks=pytest.mark.release),
    pytest.param('tpc_begin', {'server_sync': False}, marks=pytest.mark.release),
    pytest.param('loadBefore', {'read_only': True}, marks=pytest.mark.release)])
def test_the_loser_uses_the_root_of_the_winner(
        cluster: Cluster, step: str, options: dict[str, bool]) -> None:
    storage = Overtaken(cluster, step, **options)
    with closing(ZODB.DB(storage)) as db, db.transaction() as connection:
        assert storage.was_overtaken
        assert connection.root.n == 1
        assert len(storage.history(z64, 10)) == 2       # the loser has committed nothing


@pytest.mark.release
def test_the_loser_has_lost_its_vote_too(cluster: Cluster) -> None:
    def lose_vote() -> None:
        cluster.kill()
        cluster.start()
        with closing(retried(lambda: ZODB.DB(cluster.client()))) as rival:
            count(rival)
    storage = Interrupted(cluster.client())
    storage.after_vote = lose_vote
    with closing(ZODB.DB(storage)) as db, db.transaction() as connection:
        assert connection.root.n == 1


@pytest.mark.release
def test_the_loser_waits_until_it_hears_of_the_root(cluster: Cluster) -> None:
    gate = threading.Lock()
    with socket.create_server(('127.0.0.1', 0)) as listener, ThreadPoolExecutor(2) as pool:
        pool.submit(relay, listener, cluster.masters, gate)
        storage = cluster.client(master_nodes='%s:%d' % listener.getsockname(), server_sync=False)
        with closing(storage):
            with gate:                  # the storage has the root before its invalidation arrives
                ZODB.DB(cluster.client()).close()
                opening = pool.submit(ZODB.DB, storage)
                # A read conflict waits for invalidations too, but for two looks at most.
                assert not wait([opening], timeout=2.5 * LOOK).done
            assert count(opening.result(10)) == 1


def test_many_open_it_at_once(cluster: Cluster) -> None:
    storages = [ZlibStorage(cluster.client()) for _ in range(4)]
    with ThreadPoolExecutor(4) as pool:
        databases = list(pool.map(ZODB.DB, storages))
    assert len(storages[0].history(z64, 10)) == 1
    assert [count(db) for db in databases] == [1, 2, 3, 4]


def test_the_root_is_the_one_that_zodb_creates(cluster: Cluster) -> None:
    with pytest.raises(ReadOnlyError):
        ZODB.DB(cluster.client(read_only=True))
    with closing(ZODB.DB(cluster.client())) as ours, closing(ZODB.DB(None)) as theirs:
        assert load_current(ours.storage, z64)[0] == load_current(theirs.storage, z64)[0]
        assert ours.history(z64)[0]['description'] == theirs.history(z64)[0]['description']

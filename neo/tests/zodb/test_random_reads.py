"""Random loads are cached one load later.  None of them is lost on the way."""
from collections.abc import Iterator
from typing import Any

import pytest
from ZODB.utils import p64, z64

from ...protocol import limits
from ..daemons import Cluster
from .calls import commit
from .reading import Asker, data_of, fill

LOADS = 120             # by then, a client has stopped guessing


@pytest.fixture(scope='module')
def cluster() -> Iterator[Cluster]:
    with Cluster() as cluster:
        fill(cluster.client())
        yield cluster


class Loader(Asker):
    """A client that has loaded scattered objects, from `first` on, which no trail includes."""

    def __init__(self, cluster: Cluster, first: int, **options: Any) -> None:
        self.left = list(range(first, first + 1000 * (LOADS + 1), 1000))
        commit(cluster.client(), *[(p64(oid), z64, data_of(oid)) for oid in self.left])
        super().__init__(cluster.client(**options))
        self.connect()
        for _ in range(LOADS):
            self.load()

    def load(self) -> None:
        oid = self.left.pop()
        assert self.storage.loadBefore(p64(oid), p64(self.before))[0] == data_of(oid)

    def missing(self) -> tuple[int, int]:
        """Return how many loads are not cached, and how many are not counted."""
        statistics, loads = self.storage.statistics(), LOADS + 1 - len(self.left)
        return loads - statistics['cache']['entries'], loads - statistics['reads']['count']


def test_the_last_load_is_cached_before_the_next_transaction(cluster: Cluster) -> None:
    loader = Loader(cluster, 100)
    assert loader.missing() == (1, 1)
    loader.storage.sync()
    assert loader.missing() == (0, 0)


def test_a_slow_load_is_reported_at_once(cluster: Cluster) -> None:
    assert Loader(cluster, 200, slow_after=1e-9).missing() == (0, 0)


def test_the_last_load_is_cached_although_no_connection_is_free(cluster: Cluster) -> None:
    loader = Loader(cluster, 300)
    taken = [loader.readers.take(loader.peer()) for _ in range(limits.READ_CONNECTIONS)]
    loader.load()
    assert all(taken) and loader.missing() == (0, 0)

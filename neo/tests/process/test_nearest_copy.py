"""Real connections tell a client which storages are on its machine."""
from collections import Counter
from contextlib import closing
from typing import Any

import pytest

from neo.client import uri

from ..daemons import Cluster, wait_for
from .test_operations import started


def chosen(storage: Any) -> Counter[str]:
    """Return how many partitions are read from each topology."""
    core = storage._access.core
    wait_for(lambda: all(map(core.links.reach, core.table.storages())), 'all are connected')
    links = [core.links.for_reading(core.table, it).data for it in range(core.table.partitions)]
    assert all(link.same_host for link in links)
    return Counter(link.topology for link in links)


def test_local_storages_share_the_reads_unless_one_is_nearer() -> None:
    zones = 'east/a', 'east/b', 'west/a', 'west/b'
    with Cluster(storages=4, replicas=1, partitions=12, start=False) as cluster:
        cluster.storages = [started(cluster, 'storage%d' % number, '--topology', zone)
                            for number, zone in enumerate(zones, 1)]
        cluster.start()
        assert chosen(cluster.client()) == dict.fromkeys(zones, 3)
        with closing(uri.resolve('neo://test@%s?topology=west/b' % cluster.masters)[0]()) as near:
            assert chosen(near) == {'west/b': 6, 'west/a': 6}   # each zone has a copy
        with pytest.raises(ValueError, match='topology must be'):
            cluster.client(topology=5)

"""What `begin()` does with the default of `server-sync`, and without it."""
from contextlib import closing
from typing import Any

import pytest
import ZODB

from ...client.exception import ClusterUnavailable
from ...client.tool_storages import BackupStorage, ImportStorage, WorkerStorage
from ..daemons import Cluster
from .calls import count, soon


def read(db: Any) -> int:
    with db.transaction() as connection:
        return int(connection.root.n)


def test_only_applications_ask_the_primary_by_default(cluster: Cluster) -> None:
    count(ZODB.DB(cluster.client()))
    cached = ZODB.DB(cluster.client(server_sync=False))
    assert read(cached) == 1
    fresh = ZODB.DB(cluster.client())
    fresh.storage._access.core.wait_timeout = .2
    tools = [tool(cluster.masters, cluster.name)
             for tool in (BackupStorage, ImportStorage, WorkerStorage)]
    cluster.master.kill()
    with pytest.raises(ClusterUnavailable):
        read(fresh)
    with soon():
        assert read(cached) == 1
        for tool in tools:
            with closing(tool):
                tool.sync()


@pytest.mark.release
def test_a_transaction_begins_at_the_floor() -> None:
    with Cluster(storages=3, replicas=2, admin=True) as cluster:
        cluster.wait_running()
        writer = ZODB.DB(cluster.client())
        count(writer)
        for number, storage in enumerate(cluster.storages[1:], 1):
            storage.kill()
            cluster.wait_log(cluster.master, 'continuing without', times=number)
        with pytest.raises(ClusterUnavailable):         # so the floor applies
            count(ZODB.DB(cluster.client(wait_timeout=2)))
        with soon():
            assert read(writer) == read(ZODB.DB(cluster.client(read_only=True))) == 1

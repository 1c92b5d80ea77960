"""Storages on a server of MariaDB whose disk is full."""
import re
from collections.abc import Iterator
from typing import Any

import pytest
import ZODB

from ...client.exception import NEOStorageError
from ...protocol.limits import MiB
from ..daemons import Cluster, wait_for
from ..full_disk import Elsewhere, SmallServer
from ..servers.mariadb import MariaDB
from .test_full_disk import DATA, check, fill, letters, loads

ROOM = 20 * MiB


@pytest.fixture(params=[MariaDB, Elsewhere], ids=['seen', 'probed'])
def small(request: Any, tmp_path: Any) -> Iterator[Any]:
    with SmallServer(tmp_path / 'disk', request.param, '--skip-log-bin') as small:
        yield small


def summary(cluster: Any) -> str:
    return cluster.ctl('print', 'summary')[0]


@pytest.mark.release
def test_the_last_copy_refuses_stores_and_serves_reads_and_packs(small: Any) -> None:
    with Cluster(databases=[small.database(ROOM)], admin=True) as cluster:
        db = ZODB.DB(cluster.client())

        def change(number: int) -> None:
            with db.transaction() as connection:
                connection.root()['data'] = DATA + b'%d' % number

        def read() -> Any:
            with db.transaction() as connection:
                return connection.root()['data']
        last = 0
        with pytest.raises(NEOStorageError, match='no space for'):
            while True:
                change(last + 1)
                last += 1
        assert last and read() == DATA + b'%d' % last
        wait_for(lambda: re.search('trouble .*disk full: writes to partitions that need this'
                                   ' copy are refused', summary(cluster)), 'it is reported',
                 interval=.1)

        small.disk.fill()               # others take the rest
        with pytest.raises(NEOStorageError, match='space'):
            change(0)
        storage = cluster.storages[0]
        storage.kill()
        storage.start()
        wait_for(lambda: cluster.ctl('print', 'cluster')[0] == 'RUNNING', 'it serves', interval=.1)
        db.cacheMinimize()
        assert read() == DATA + b'%d' % last
        said, status = cluster.ctl('pack')
        assert status == 0, said
        change(last + 1)
        assert storage.runs
        db.close()


@pytest.mark.release
def test_writes_go_on_without_a_full_server_and_it_comes_back(small: Any, tmp_path: Any) -> None:
    databases = [str(tmp_path / 'large.sqlite'), small.database(ROOM)]
    with Cluster(2, 1, databases=databases, admin=True) as cluster:
        client = cluster.client()
        done, error = fill(client)
        assert error is None
        assert letters(cluster) == ['O', 'U']
        assert re.search('trouble .*disk full: clients write to the other copies', summary(cluster))
        small.leave(400 * MiB)
        wait_for(lambda: letters(cluster) == ['U', 'U'], 'it is back', interval=.1)
        cluster.storages[0].stop()
        wait_for(lambda: loads(client, done[0][0]), 'the other one serves')
        check(client, done)

"""The provider of a database server makes it read-only, or restores it to an earlier point."""
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import ZODB
from persistent.mapping import PersistentMapping

from ...client.exception import ClusterFull, ClusterUnavailable
from ..daemons import Cluster, wait_for
from ..servers.mariadb import MariaDB

READ_ONLY = 'the database server is read-only'
LOCKED_OUT = 'applications are locked out'


@pytest.fixture(scope='module')
def shared() -> Iterator[MariaDB]:
    with MariaDB() as server:
        yield server


@pytest.fixture
def server(shared: MariaDB) -> Iterator[MariaDB]:
    yield shared
    shared.set_read_only(False)


def edit(db: Any) -> None:
    with db.transaction() as connection:
        root = connection.root()
        root['count'] = root.get('count', 0) + 1


def count(cluster: Cluster) -> int:
    """Start an application, and return the number of edits."""
    with closing(ZODB.DB(cluster.client())) as db, db.transaction() as connection:
        return int(connection.root()['count'])


def status(cluster: Cluster) -> str:
    return str(cluster.ctl('print', 'summary', '--check')[0])


def dump(server: MariaDB, database: str, label: str) -> list[str]:
    """Copy the tables, and return the statements that restore them."""
    name = database.partition('@')[2].partition('/')[0]
    copy = '%s_%s' % (name, label)
    tables = [table for table, in server.execute('SHOW TABLES FROM ' + name) if table != 'reserve']
    server.execute('CREATE DATABASE ' + copy)
    statements = []
    for table in tables:
        server.execute(f'CREATE TABLE {copy}.{table} SELECT * FROM {name}.{table}')
        statements.append(f'DELETE FROM {name}.{table}')
        statements.append(f'INSERT INTO {name}.{table} SELECT * FROM {copy}.{table}')
    return ['BEGIN', *statements, 'COMMIT']


@pytest.mark.release
def test_the_only_copy(server: MariaDB) -> None:
    with ThreadPoolExecutor() as pool, Cluster(
            databases=[server.managed_database()], admin=True) as cluster:
        db = ZODB.DB(cluster.client())
        edit(db)
        server.set_read_only(True, for_everybody=True)
        promised = pool.submit(edit, db)
        wait_for(lambda: READ_ONLY in status(cluster), 'the cause')
        assert count(cluster) == 1
        with pytest.raises(ClusterFull, match=READ_ONLY):
            with ZODB.DB(cluster.client()).transaction() as connection:
                connection.root()['other'] = 1
        assert status(cluster).startswith('CRITICAL')
        server.set_read_only(False)
        is_refused = isinstance(promised.exception(), ClusterFull)
        assert count(cluster) == (1 if is_refused else 2)
        edit(db)
        wait_for(lambda: status(cluster).startswith('OK'), 'the end of the problem')


def test_a_start(server: MariaDB) -> None:
    with Cluster(databases=[server.managed_database()], admin=True) as cluster:
        storage, = cluster.storages
        db = ZODB.DB(cluster.client())
        edit(db)
        server.set_read_only(True, for_everybody=True)
        for _ in range(2):
            storage.kill()
            storage.start()
            assert count(cluster) == 1
        wait_for(lambda: READ_ONLY in status(cluster), 'the cause')
        server.set_read_only(False)
        cluster.wait_log(storage, 'serving', 2)
        edit(db)
        assert count(cluster) == 2
        wait_for(lambda: READ_ONLY not in status(cluster), 'the end of the problem')


@pytest.mark.release
def test_a_new_object_after_a_start_fails_like_any_write(server: MariaDB) -> None:
    with Cluster(databases=[server.managed_database()]) as cluster:
        storage, = cluster.storages
        edit(ZODB.DB(cluster.client()))
        server.set_read_only(True, for_everybody=True)
        storage.kill()
        storage.start()
        with pytest.raises(ClusterFull, match=READ_ONLY):
            with ZODB.DB(cluster.client(wait_timeout=20)).transaction() as connection:
                connection.root()['new'] = PersistentMapping()


@pytest.mark.release
def test_the_cluster_stops_after_a_start(server: MariaDB) -> None:
    with Cluster(databases=[server.managed_database()], admin=True) as cluster:
        storage, = cluster.storages
        edit(ZODB.DB(cluster.client()))
        server.set_read_only(True)
        storage.kill()
        storage.start()
        cluster.wait_log(cluster.master, 'resuming term')
        assert count(cluster) == 1
        cluster.wait_running()
        cluster.ctl('stop')
        assert storage.wait() == 0, storage.log()


@pytest.mark.release
def test_a_start_on_a_replica_that_catches_up(server: MariaDB) -> None:
    database = server.managed_database()
    with Cluster(databases=[database], admin=True) as cluster:
        storage, = cluster.storages
        db = ZODB.DB(cluster.client())
        edit(db)
        lagging = dump(server, database, 'lagging')
        edit(db)
        storage.kill()
        complete = dump(server, database, 'complete')
        server.execute(*lagging)
        server.set_read_only(True)
        storage.start()
        wait_for(lambda: 'back in time' in status(cluster), 'the lag is noticed')
        server.execute(*complete)
        server.set_read_only(False)
        cluster.wait_log(storage, 'a replica that was catching up')
        storage.wait()
        storage.start()
        edit(db)
        assert count(cluster) == 3


@pytest.mark.release
def test_another_copy_takes_over(server: MariaDB, tmp_path: Path) -> None:
    databases = [server.managed_database(), str(tmp_path / 'other.sqlite')]
    with Cluster(2, 1, databases=databases, admin=True) as cluster:
        storage = cluster.storages[0]
        db = ZODB.DB(cluster.client())
        edit(db)
        server.set_read_only(True, for_everybody=True)
        edit(db)
        text = status(cluster)
        assert text.startswith('WARNING') and READ_ONLY in text
        storage.kill()
        storage.start()
        cluster.wait_log(storage, 'joined', 2)
        edit(db)
        assert READ_ONLY in status(cluster)
        server.set_read_only(False)
        wait_for(lambda: status(cluster).startswith('OK'), 'the end of the problem')
        cluster.storages[1].kill()
        assert count(cluster) == 3


@pytest.mark.release
@pytest.mark.parametrize('later_terms', [0, 2])
def test_a_restore_to_an_earlier_point(server: MariaDB, later_terms: int) -> None:
    database = server.managed_database()
    with Cluster(databases=[database], admin=True) as cluster:
        storage, = cluster.storages
        db = ZODB.DB(cluster.client(wait_timeout=8))
        edit(db)
        storage.terminate()
        storage.wait()
        earlier = dump(server, database, 'earlier')
        for _ in range(later_terms + 1):
            storage.kill()
            storage.start()
            edit(db)
        storage.kill()
        cluster.master.kill()
        server.execute(*earlier)
        cluster.start()
        with pytest.raises(ClusterUnavailable, match='restart this application') as error:
            edit(db)
        assert 'restored to an earlier point' in str(error.value)
        assert 'firewall' not in str(error.value)
        wait_for(lambda: LOCKED_OUT in status(cluster), 'the warning')
        db.close()
        assert count(cluster) == 1
        wait_for(lambda: status(cluster).startswith('OK'), 'the end of the warning')

"""The provider of a database server makes it read-only, or restores it to an earlier point."""
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import ZODB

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
    name = database.partition('@')[2].partition('/')[0]
    with Cluster(databases=[database], admin=True) as cluster:
        storage, = cluster.storages
        db = ZODB.DB(cluster.client(wait_timeout=8))
        edit(db)
        storage.terminate()
        storage.wait()
        tables = [row[0] for row in server.execute('SHOW TABLES FROM ' + name)]
        server.execute('CREATE DATABASE %s_old' % name, *[
            f'CREATE TABLE {name}_old.{table} SELECT * FROM {name}.{table}'
            for table in tables if table != 'reserve'])
        for _ in range(later_terms + 1):
            storage.kill()
            storage.start()
            edit(db)
        storage.kill()
        cluster.master.kill()
        server.execute(*[
            statement.format(name, table) for table in tables if table != 'reserve'
            for statement in ('DELETE FROM {0}.{1}',
                              'INSERT INTO {0}.{1} SELECT * FROM {0}_old.{1}')])
        cluster.start()
        with pytest.raises(ClusterUnavailable, match='restart this application') as error:
            edit(db)
        assert 'restored to an earlier point' in str(error.value)
        assert 'firewall' not in str(error.value)
        wait_for(lambda: LOCKED_OUT in status(cluster), 'the warning')
        db.close()
        assert count(cluster) == 1
        wait_for(lambda: status(cluster).startswith('OK'), 'the end of the warning')

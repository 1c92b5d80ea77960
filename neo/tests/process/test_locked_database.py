"""A dump locks the tables of a storage: commits wait, and reads continue."""
import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from typing import Any

import pytest
import ZODB
from ZODB.blob import Blob
from ZODB.utils import z64

from ..daemons import Cluster, wait_for
from ..servers.mariadb import MariaDB

LOCKED = 'another program has locked the database'
DATA = os.urandom(600_000)


@pytest.fixture(scope='module')
def server() -> Iterator[MariaDB]:
    with MariaDB() as server:
        yield server


@contextmanager
def read_lock(server: MariaDB) -> Iterator[None]:
    with closing(server.connect()) as connection:
        connection.cursor().execute('FLUSH TABLES WITH READ LOCK')
        yield


def edit(db: Any) -> None:
    with db.transaction() as connection:
        root = connection.root()
        root['count'] = root.get('count', 0) + 1
        root['file'] = Blob(DATA)


def visit(cluster: Cluster, directory: Any) -> int:
    """Start an application, and read in each way.  Return the number of edits."""
    with closing(ZODB.DB(cluster.client(blob_dir=str(directory)))) as db:
        with db.transaction() as connection:
            root = connection.root()
            with root['file'].open() as file:
                assert file.read() == DATA
            count: int = root['count']
        assert len(db.history(z64, 9)) == len(list(db.storage.iterator())) == count + 1
        assert len(db.undoLog()) >= count and len(db.storage)
        return count


def summary(cluster: Cluster) -> str:
    text: str = cluster.ctl('print', 'summary')[0]
    return text


@pytest.mark.parametrize('readers', [1, 0])
def test_the_only_copy(server: MariaDB, tmp_path: Any, readers: int) -> None:
    with Cluster(databases=[server.new_database()], admin=True, start=False) as cluster, (
            ThreadPoolExecutor()) as pool:
        storage, = cluster.storages
        storage.start('--readers', readers)
        cluster.start()
        db = ZODB.DB(cluster.client())
        edit(db)
        with read_lock(server):
            editing = pool.submit(edit, db)
            wait_for(lambda: LOCKED in summary(cluster), 'the cause')
            assert visit(cluster, tmp_path / 'during') == 1 and not editing.done()
        editing.result()
        wait_for(lambda: LOCKED not in summary(cluster), 'the end of the problem')
        assert visit(cluster, tmp_path / 'after') == 2


def test_a_stop_does_not_wait_for_the_lock(server: MariaDB) -> None:
    with ThreadPoolExecutor() as pool, Cluster(databases=[server.new_database()]) as cluster:
        storage, = cluster.storages
        db = ZODB.DB(cluster.client())
        with read_lock(server):
            editing = pool.submit(edit, db)
            cluster.wait_log(storage, LOCKED)
            storage.terminate()
            assert storage.wait(5) == 0
        storage.start()
        editing.result()


@pytest.mark.release
def test_another_copy_takes_over(server: MariaDB, tmp_path: Any) -> None:
    databases = [server.new_database(), str(tmp_path / 'other.sqlite')]
    with Cluster(2, 1, databases=databases, admin=True) as cluster:
        db = ZODB.DB(cluster.client())
        edit(db)
        with read_lock(server):
            edit(db)
        cluster.wait_log(cluster.storages[0], 'all partitions are up to date')
        assert 'its database is locked' in cluster.master.log()

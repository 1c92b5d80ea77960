"""Packs keep garbage once an application has opened NEO beside another lasting database."""
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import transaction
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.blob import BlobStorage
from ZODB.DemoStorage import DemoStorage
from ZODB.FileStorage import FileStorage
from ZODB.MappingStorage import MappingStorage
from ZODB.POSException import POSKeyError

from ...client.exception import ClusterUnavailable
from ...client.packing.mounts import is_in_memory
from ..advice import advised
from ..daemons import Cluster, wait_for


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(admin=True) as cluster:
        yield cluster.wait_running()


def mount(db: ZODB.DB, directory: Path) -> closing[Any]:
    path = str(directory / 'archive.fs')
    return closing(ZODB.DB(path, databases=db.databases, database_name='archive'))


def collects(cluster: Cluster) -> bool:
    with closing(cluster.client()) as storage:
        return bool(storage.internals.table().collects)


def summary(cluster: Cluster) -> str:
    return str(cluster.ctl('print', 'summary')[0])


def test_a_moved_page_survives_until_the_operator_decides(cluster: Cluster, tmp_path: Path) -> None:
    with closing(ZODB.DB(cluster.client())) as db, mount(db, tmp_path):
        with db.transaction() as connection:
            page = connection.root.page = PersistentMapping()
        with db.transaction() as connection:
            connection.get_connection('archive').root.page = connection.root().pop('page')
    cluster.stop()
    cluster.start()
    cluster.wait_running()
    assert cluster.ctl('pack')[1] == 0
    assert cluster.client().load(page._p_oid)

    status = summary(cluster)
    assert 'beside `archive`' in status
    command = advised(status, 'If it never does, run `neoctl set pack-gc true`')
    assert cluster.ctl(*command, '-y')[1] == 0
    with closing(ZODB.DB(cluster.client(cache_size=0))) as db, mount(db, tmp_path):
        db.pack()
        with pytest.raises(POSKeyError):
            db.storage.load(page._p_oid)
    assert 'pack-gc' not in summary(cluster)


@pytest.mark.parametrize('step', ['read', 'commit', 'pack', 'close'])
def test_a_database_joins_during_a_transaction(cluster: Cluster, tmp_path: Path, step: str) -> None:
    with closing(ZODB.DB(cluster.client())) as db:
        manager = transaction.TransactionManager(explicit=True)
        connection = db.open(manager)
        manager.begin()
        storage = db.storage
        with mount(db, tmp_path):
            assert collects(cluster)
            if step == 'read':
                db.open(transaction.TransactionManager()).close()
            elif step == 'commit':
                connection.root.number = 1
                manager.commit()
                connection.close()
            elif step == 'pack':
                db.pack()
            else:
                storage.close()
            assert not collects(cluster)


def test_no_transaction_begins_before_the_cluster_knows(cluster: Cluster, tmp_path: Path) -> None:
    """Its commit to the other database could refer to an object that a pack then removes."""
    with closing(ZODB.DB(cluster.client(server_sync=False))) as db:
        manager = transaction.TransactionManager()
        db.open(manager)
        db.storage._access.core.wait_timeout = .1
        cluster.master.kill()
        manager.begin()
        with mount(db, tmp_path), pytest.raises(ClusterUnavailable):
            manager.begin()


def test_a_reader_mounts_the_cluster_through_a_wrapper(cluster: Cluster, tmp_path: Path) -> None:
    from zc.zlibstorage import ZlibStorage
    ZODB.DB(cluster.client()).close()
    with closing(ZODB.DB(str(tmp_path / 'main.fs'), database_name='main')) as main:
        storage = ZlibStorage(cluster.client(read_only=True))
        with closing(ZODB.DB(storage, databases=main.databases, database_name='sites')):
            assert not collects(cluster)


def test_a_lost_reason_returns_with_the_application(cluster: Cluster, tmp_path: Path) -> None:
    """A restore and a standby copy only the setting."""
    cluster.client(pack_gc=False)
    with closing(ZODB.DB(cluster.client())) as db, mount(db, tmp_path):
        db.lastTransaction()
        wait_for(lambda: 'beside `archive`' in summary(cluster), 'the reason')


def test_the_application_has_pack_gc_true(cluster: Cluster, tmp_path: Path) -> None:
    with closing(ZODB.DB(cluster.client(pack_gc=True))) as db, mount(db, tmp_path):
        db.pack()
    assert collects(cluster)


def test_a_database_in_memory_does_not_count(cluster: Cluster, tmp_path: Path) -> None:
    with closing(ZODB.DB(cluster.client())) as db:
        ZODB.DB(None, databases=db.databases, database_name='temporary')
        db.pack()
        assert collects(cluster)
        with mount(db, tmp_path):
            pass
        db.pack()
        assert not collects(cluster)


def test_which_storages_are_in_memory(tmp_path: Path) -> None:
    assert is_in_memory(DemoStorage())
    assert is_in_memory(BlobStorage(str(tmp_path / 'blobs'), MappingStorage()))
    with closing(FileStorage(str(tmp_path / 'Data.fs'))) as file:
        assert not is_in_memory(file)
        assert not is_in_memory(DemoStorage(base=file))
        assert not is_in_memory(DemoStorage(changes=file))
        assert not is_in_memory(BlobStorage(str(tmp_path / 'more blobs'), file))


def test_the_temporary_storage_of_zope_is_in_memory() -> None:
    from tempstorage.TemporaryStorage import TemporaryStorage
    assert is_in_memory(TemporaryStorage())

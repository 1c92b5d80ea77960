"""The source says which records have a file, whatever their pickles look like."""
import pickle
from contextlib import closing

import pytest
import ZEO
import ZODB
from BTrees.Length import Length
from BTrees.OOBTree import OOBTree
from ZODB.blob import BlobStorage
from ZODB.FileStorage import FileIterator, FileStorage
from ZODB.MappingStorage import MappingStorage
from ZODB.POSException import UndoError, Unsupported
from ZODB.utils import p64, z64

from ...client.blobs.detection import has_blob_class
from ...client.importing.other_storages import past
from ...cluster.records.references import class_name
from ...copying.filestorage import FileSide, NewFileSide
from ...copying.migration import Migration
from ...copying.sides import StorageSide
from ...history.errors import MigrationError
from ...protocol.types import Encoding
from ..daemons import Cluster
from .copies import silence
from .databases import with_storage
from .test_neomigrate import into, neomigrate

PGJSONB = b'\x80\x02X\t\0\0\0ZODB.blobX\x04\0\0\0Blob\x86N\x86.\x80\x02N.'
RENAMED = b'\x80\x03cfiles\nFile\nq\0.\x80\x03N.'
LONG = b'\x80\x03cfiles\nFile\nq\0.' + pickle.dumps('x' * 1000, 3)


def store_file(storage, data, content=b'content', serial=z64):
    path = storage.temporaryDirectory() + '/upload'
    with open(path, 'wb') as file:
        file.write(content)
    with_storage(storage, lambda txn: storage.storeBlob(p64(1), serial, data, path, '', txn))
    return storage.lastTransaction()


@pytest.fixture
def copy(tmp_path):
    with closing(NewFileSide(str(tmp_path / 'Copy.fs'), str(tmp_path / 'copies'))) as side:
        yield side


@pytest.fixture
def files(tmp_path):
    with closing(FileStorage(str(tmp_path / 'Data.fs'), blob_dir=str(tmp_path / 'blobs'))) as it:
        yield it


@pytest.fixture
def server(tmp_path):
    """A storage whose files cannot be listed."""
    return BlobStorage(str(tmp_path / 'served'), MappingStorage())


@pytest.fixture
def zeo(tmp_path):
    """A client of a running ZEO server, and the server's address."""
    address, stop = ZEO.server(str(tmp_path / 'Served.fs'), str(tmp_path / 'served'))
    try:
        with closing(ZEO.client(address, blob_dir=str(tmp_path / 'cache'))) as client:
            yield client, address
    finally:
        stop()


def migrated(source, copy):
    source.may_lack_files = False
    migration = Migration(source, copy, silence())
    migration.run()
    migration.check()
    return migration


def content(side, tid):
    with side.storage.openCommittedBlobFile(p64(1), tid) as file:
        return file.read()


@pytest.mark.parametrize('data', [PGJSONB, RENAMED, LONG], ids=['pgjsonb', 'renamed', 'long'])
def test_every_file_of_a_directory_is_copied(files, copy, data):
    tid = store_file(files, data)
    migrated(FileSide(files.getName(), files.blob_dir), copy)
    assert content(copy, tid) == b'content'


@pytest.mark.parametrize('data', [PGJSONB, RENAMED], ids=['pgjsonb', 'renamed'])
def test_a_server_is_asked_about_records_without_state(server, copy, data):
    tid = store_file(server, data)
    migrated(StorageSide('server', server), copy)
    assert content(copy, tid) == b'content'


def test_counters_and_empty_trees_cost_no_round_trip(tmp_path, copy):
    class Server(FileStorage):
        def loadBlob(self, oid, serial):
            asked.add(oid)
            return super().loadBlob(oid, serial)

    asked = set()
    with closing(ZODB.DB(Server(str(tmp_path / 'Data.fs'), blob_dir=str(tmp_path / 'b')))) as db:
        with db.transaction() as connection:
            connection.root.catalog = Length(3), OOBTree()
        assert migrated(StorageSide('server', db.storage), copy).source_counts.objects == 3
    assert asked == {z64}       # the empty root is short


def test_a_deletion_is_imported_from_a_mere_iterator(files):
    tid = store_file(files, LONG)
    with_storage(files, lambda txn: files.deleteObject(p64(1), tid, txn))
    with closing(FileIterator(files.getName(), files.lastTransaction())) as source:
        *_, records, _ = past(source, next(source))
    assert records == [(1, None, None)]


def test_verification_asks_about_every_record(server, copy):
    store_file(server, LONG)
    migration = migrated(StorageSide('server', server), copy)
    with pytest.raises(MigrationError, match='incomplete copy.* has no data instead of 7 bytes'):
        migration.verify()


@pytest.mark.release
def test_a_verified_copy_without_history_asks_about_every_record(zeo, tmp_path):
    client, address = zeo
    tid = store_file(client, LONG)
    source = 'zeo://%s:%d?blob_dir=%s' % (*address, tmp_path / 'cache')
    with Cluster() as cluster:
        status, _, errors = neomigrate(*into(cluster, source, '--no-history', '--verify'))
        assert status == 0, errors
        with cluster.client().openCommittedBlobFile(p64(1), tid) as file:
            assert file.read() == b'content'


def test_a_client_without_a_blob_directory_cannot_rule_out_an_encrypted_blob(zeo):
    client, address = zeo
    with_storage(client, lambda txn: client.store(z64, z64, RENAMED, '', txn))
    store_file(client, b'.e' + bytes(range(60)))
    with closing(ZEO.client(address)) as source:
        transactions = source.iterator()
        *_, blobs = past(source, next(transactions))
        assert not blobs
        with pytest.raises(Unsupported):
            past(source, next(transactions))


def test_a_missing_file_is_noticed_by_the_class(files, copy):
    with_storage(files, lambda txn: files.store(p64(1), z64, PGJSONB, '', txn))
    with pytest.raises(MigrationError, match='is missing'):
        migrated(FileSide(files.getName(), files.blob_dir), copy)


def test_a_class_that_is_given_by_names():
    assert class_name(Encoding.PLAIN, PGJSONB) == 'ZODB.blob.Blob'
    assert has_blob_class(pickle.dumps((('ZODB.blob', 'Blob'), ()), 1))
    assert not has_blob_class(PGJSONB.replace(b'Blob', b'File'))
    assert not has_blob_class(RENAMED + PGJSONB)


def test_each_side_is_counted_when_it_is_read(files, copy):
    def counts():
        return {str(migration.source_counts), str(migration.destination_counts)}
    tid = store_file(files, PGJSONB)
    migrated(FileSide(files.getName(), files.blob_dir), copy)
    store_file(files, PGJSONB, b'new', tid)
    with_storage(files, lambda txn: files.store(p64(1025), z64, LONG, '', txn))
    migration = Migration(FileSide(files.getName(), files.blob_dir), copy, silence())
    migration.run()
    assert migration.destination_counts.transactions == 1
    for step in migration.check, migration.verify:
        step()
        assert counts() == {'transactions 3, objects 2, blobs 2, bytes in blobs 10'}


def test_an_undo_in_a_cluster_does_not_discard_a_later_file(files):
    tids = [z64]
    for text in b'first', b'second', b'third':
        tids.append(store_file(files, PGJSONB, text, tids[-1]))
    with Cluster() as cluster:
        storage = cluster.client()
        storage.copyTransactionsFrom(files)
        with pytest.raises(UndoError):
            with_storage(storage, lambda txn: storage.undo(storage.undoLog()[1]['id'], txn))

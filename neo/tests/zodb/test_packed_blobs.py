"""A pack removes the parts of blobs that nothing refers to, and no others."""
import os
import sqlite3
import time
from contextlib import closing

import pytest
import transaction
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob
from ZODB.POSException import POSKeyError
from ZODB.serialize import referencesf
from ZODB.utils import u64

from ...client.exception import BrokenData
from ...client.packing.collector import ChunkCollector, Collector
from ...protocol.limits import BLOB_CHUNK
from ...protocol.types import Encoding
from ..daemons import Cluster, wait_for
from ..process.copies import stop

SIZE = 1 << 20


@pytest.fixture
def cluster():
    with Cluster(storages=2, replicas=1, admin=True, mysql=()) as cluster:
        yield cluster


@pytest.fixture
def db(cluster):
    db = ZODB.DB(cluster.client())
    yield db
    db.close()


def write(db, **blobs):
    with db.transaction() as connection:
        for name, data in blobs.items():
            blob = connection.root().setdefault(name, Blob())
            with blob.open('w') as file:
                file.write(data)


def read(db, name):
    with db.transaction() as connection, connection.root()[name].open() as file:
        return file.read()


def pack(cluster, db, blobs):
    """Space for so many is needed afterwards."""
    db.pack(time.time())
    said, status = cluster.ctl('shrink')
    assert status == 0, said
    wait_for(lambda: blobs * SIZE < db.storage.getSize() < (blobs + .5) * SIZE,
             'the file system has the rest')


def test_what_is_left(cluster, db):
    kept, first, last = (os.urandom(SIZE) for _ in range(3))
    write(db, kept=kept, changed=first, removed=first)
    write(db, changed=last)
    with db.transaction() as connection:
        del connection.root()['removed']
    pack(cluster, db, 2)
    other = ZODB.DB(cluster.client())           # its cache of blobs is empty
    assert (read(other, 'kept'), read(other, 'changed')) == (kept, last)


def parts_left(cluster):
    """How many there are of all blobs."""
    stop(cluster)
    with closing(sqlite3.connect(cluster.databases[0])) as connection:
        return connection.execute('SELECT COUNT(*) FROM obj WHERE encoding = ?',
                                  (Encoding.CHUNK,)).fetchone()[0]


def test_without_garbage_collection(cluster, db):
    """Objects stay, and of each only the last revision."""
    write(db, changed=bytes(BLOB_CHUNK + 1), removed=bytes(BLOB_CHUNK + 1))
    write(db, changed=bytes(BLOB_CHUNK * 3))
    with db.transaction() as connection:
        removed = connection.root().pop('removed')
        removed._p_activate()
    db.storage.pack(time.time() + 1, referencesf, gc=False)
    other = cluster.client()
    with other.openCommittedBlobFile(removed._p_oid, removed._p_serial) as file:
        assert file.read() == bytes(BLOB_CHUNK + 1)
    assert parts_left(cluster) == 3 + 2


@pytest.mark.parametrize('is_before', [True, False])
def test_without_garbage_collection_no_other_record_is_sent(cluster, db, is_before):
    """Neither before nor after the time of the pack."""
    received = set()

    class Watched(ChunkCollector):
        def _described(self, records):
            received.update(record.encoding for record in records)
            return super()._described(records)
    write(db, blob=b'first')
    write(db, blob=b'last')
    storage = cluster.client()
    with closing(Watched(storage._access, storage._history, print)) as collector:
        collector.find(u64(db.lastTransaction()) if is_before else 1)
        assert collector.garbage().objects == is_before
    assert received - {Encoding.CHUNK} == {Encoding.BLOB}


def test_without_garbage_collection_what_another_pack_deletes_meanwhile_returns(cluster, db):
    """This pack reads no references, so it cannot confirm the deletions of the other one."""
    with db.transaction() as connection:
        folder = connection.root()['folder'] = PersistentMapping()
    with db.transaction() as connection:
        del connection.root()['folder']
    storage, tid = cluster.client(), u64(db.lastTransaction())
    with (closing(ChunkCollector(storage._access, storage._history, print)) as chunks,
          closing(Collector(storage._access, storage._history, referencesf, print)) as objects):
        chunks.find(tid)
        objects.find(tid)
        assert objects.delete() == 1
        chunks.bring_back()
    assert cluster.client().load(folder._p_oid)


def test_an_undone_change(cluster, db):
    first, last = os.urandom(SIZE), os.urandom(SIZE)
    write(db, blob=first)
    write(db, blob=last)
    db.undo(db.undoLog(0, 1)[0]['id'])
    transaction.commit()
    pack(cluster, db, 1)
    assert read(db, 'blob') == first


@pytest.mark.parametrize('is_garbage', [False, True])
def test_a_cached_revision_that_was_packed_away_is_not_corrupt(cluster, db, is_garbage):
    write(db, blob=os.urandom(SIZE))
    with db.transaction() as connection:
        blob = connection.root()['blob']
        blob._p_activate()
    oid, serial, reader = blob._p_oid, blob._p_serial, cluster.client()
    reader.loadSerial(oid, serial)              # caches the record, and not the file
    if is_garbage:
        with db.transaction() as connection:
            del connection.root()['blob']
    else:
        write(db, blob=b'later')
    db.pack(time.time())
    with pytest.raises(POSKeyError):
        reader.loadBlob(oid, serial)


def test_a_lost_chunk_of_a_packed_blob_is_corrupt(cluster, db):
    write(db, blob=os.urandom(SIZE))
    with db.transaction() as connection:
        blob = connection.root()['blob']
        blob._p_activate()
    db.pack(time.time())
    stop(cluster)
    for path in cluster.databases:
        with closing(sqlite3.connect(path)) as connection, connection:
            connection.execute('DELETE FROM obj WHERE encoding = ?', (Encoding.CHUNK,))
    cluster.start()
    with pytest.raises(BrokenData):
        cluster.client().loadBlob(blob._p_oid, blob._p_serial)

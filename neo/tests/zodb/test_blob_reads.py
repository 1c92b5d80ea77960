"""Reading blobs: their sizes, concurrent and interrupted downloads, and missing blobs."""
import os
import signal
import threading
from functools import partial
from itertools import count
from pathlib import Path

import pytest
from ZODB.Connection import TransactionMetaData
from ZODB.POSException import POSKeyError, ReadOnlyError
from ZODB.utils import u64, z64

from ...client.blobs.record import oids_of
from ...client.blobs.transfer import Blobs
from ...client.load.loads import LoadObject
from ...protocol.limits import BLOB_CHUNK, BLOB_CHUNKS_AHEAD
from ..alarms import before_line
from ..counting import calls_of
from ..daemons import Cluster, wait_for
from .blob_calls import LARGE, commit, read
from .reading import frozen, is_served_by_a_reader, reader_of
from .test_interrupts import lose


@pytest.mark.parametrize('size', [0, 1, BLOB_CHUNK - 1, BLOB_CHUNK, BLOB_CHUNK + 1, len(LARGE)])
def test_sizes(cluster: Cluster, size: int) -> None:
    place = commit(cluster.client(), blob=LARGE[:size])['blob']
    assert read(cluster.client(), place) == LARGE[:size]


def test_a_download_needs_only_a_reader_and_survives_its_loss(
        cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr('neo.protocol.limits.READ_PATIENCE', 60)
    data = os.urandom(BLOB_CHUNK * (BLOB_CHUNKS_AHEAD + 3))
    place = commit(cluster.client(), blob=data)['blob']
    storage, (oid, tid) = cluster.client(), map(u64, place)
    reads, session = storage._reads, storage._access.session
    wait_for(lambda: is_served_by_a_reader(session, 0, tid + 1), 'a reader answers')
    with frozen(cluster.storages[0].pid), calls_of(LoadObject.__init__) as ordinary:
        assert read(storage, place) == data and not ordinary
    oids = list(oids_of(reads.blob(oid, tid)))
    assert next(reads.chunks(session, oids[1:], tid))       # abandoned, with answers in flight
    chunks = reads.chunks(session, oids, tid)
    first = next(chunks)
    os.kill(reader_of(cluster.storages[0]), signal.SIGKILL)
    assert b''.join([first, *chunks]) == data


def test_many_threads_want_the_same(cluster: Cluster, tmp_path: Path) -> None:
    place = commit(cluster.client(), blob=LARGE)['blob']
    storage, found = cluster.client(blob_dir=tmp_path), []
    threads = [threading.Thread(target=lambda: found.append(read(storage, place)))
               for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert found == [LARGE] * 8 and not os.listdir(storage.temporaryDirectory())


def test_a_signal_handler_wants_the_same(cluster: Cluster, tmp_path: Path) -> None:
    """At any line."""
    place = commit(cluster.client(), blob=LARGE)['blob']
    codes = Blobs.load.__code__, Blobs._fetch.__code__
    for number in count(1):
        storage = cluster.client(blob_dir=tmp_path / str(number))
        with before_line(number, codes.__contains__, partial(read, storage, place)) as struck:
            assert read(storage, place) == LARGE
        if not struck:
            break
    assert number > 5


def test_connections_that_are_lost_while_it_is_fetched(cluster: Cluster, tmp_path: Path) -> None:
    """At any line: the next ones begin anew."""
    place = commit(cluster.client(), blob=LARGE)['blob']
    for number in count(1):
        storage = cluster.client(blob_dir=tmp_path / str(number))
        with before_line(number, Blobs._write.__code__.__eq__, partial(lose, storage)) as struck:
            assert read(storage, place) == LARGE
        if not struck:
            break
    assert number > 5


def test_what_there_is_not(cluster: Cluster) -> None:
    storage = cluster.client()
    oid, serial = commit(storage, blob=b'data')['blob']
    for wrong in (z64, serial), (oid, z64), (b'\x40' + bytes(7), serial):
        with pytest.raises(POSKeyError):
            storage.loadBlob(*wrong)
    reader = cluster.client(read_only=True)
    assert read(reader, (oid, serial)) == b'data'
    with pytest.raises(ReadOnlyError):
        reader.storeBlob(oid, serial, b'', '/nowhere', '', TransactionMetaData())


def test_chunks_are_not_seen(cluster: Cluster) -> None:
    storage = cluster.client()
    commit(storage, blob=LARGE)
    assert len(storage) == 2
    assert [len(list(records)) for records in storage.iterator()] == [1, 2]

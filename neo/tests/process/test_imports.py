"""Copies of other storages that are made while the primary of three masters is stopped, or killed:
nothing is missing, nothing is there twice, and nobody has to begin anew."""
import io
import os
import signal
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import transaction
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob, copyTransactionsFromTo, is_blob_record
from ZODB.FileStorage import FileStorage
from ZODB.POSException import POSKeyError
from ZODB.utils import p64

from neo.client.blobs.imports import ForeignBlob
from neo.protocol.limits import BLOB_CHUNK

from ..daemons import Cluster
from .test_masters import complete, primary

BEGIN = 10                              # transactions are copied before anything happens
FEW = 20                                # are less than a batch
MANY = 500                              # are more than a batch


@pytest.fixture(scope='module')
def count(request: pytest.FixtureRequest) -> int:
    """Return how many transactions, none with a blob, are in transit when the primary ends."""
    return int(request.param)


@pytest.fixture(scope='module')
def source(tmp_path_factory: pytest.TempPathFactory, count: int) -> Iterator[FileStorage]:
    folder = tmp_path_factory.mktemp('source')
    storage = FileStorage(str(folder / 'Data.fs'), blob_dir=str(folder / 'blobs'))
    db = ZODB.DB(storage)
    manager = transaction.TransactionManager()
    root = db.open(manager).root()
    for number in range(count + 100):
        root[number % 50] = PersistentMapping(data=os.urandom(3000))
        if number > count and number % 50 == 49:
            root['blob'] = Blob(os.urandom(300_000))
        manager.commit()
        if number % 100 == 50:
            db.undo(db.undoLog(0, 1)[0]['id'], manager.get())
            manager.commit()
    yield storage
    db.close()


class Past:
    """Of `source`, which is to be copied to `cluster`.  Its primary is ended by this signal twice:
    while `count` transactions are on their way, and between the records of one with a blob and its
    vote."""

    def __init__(self, source: FileStorage, cluster: Cluster, number: signal.Signals,
                 count: int) -> None:
        self.loadSerial, self.openCommittedBlobFile, self.loadBlob = (
            source.loadSerial, source.openCommittedBlobFile, source.loadBlob)
        self._source, self._cluster, self._signal, self._count = source, cluster, number, count
        self.ended = 0

    def iterator(self) -> Iterator[Any]:
        for number, found in enumerate(self._source.iterator()):
            if number == BEGIN:
                self._signal_storages(signal.SIGSTOP)
            if number == BEGIN + self._count:
                self.end_primary()
            yield found if self.ended != 1 else Transaction(found, self)

    def end_primary(self) -> None:
        former = primary(self._cluster)
        former.signal(self._signal)
        self._signal_storages(signal.SIGCONT)
        former.wait()
        complete(self._cluster)
        self.ended += 1

    def _signal_storages(self, number: signal.Signals) -> None:
        for storage in self._cluster.storages:
            storage.signal(number)


class Transaction:
    def __init__(self, found: Any, past: Past) -> None:
        self._found, self._past = found, past

    def __getattr__(self, name: str) -> Any:
        return getattr(self._found, name)

    def __iter__(self) -> Iterator[Any]:
        has_blob = False
        for record in self._found:
            has_blob = has_blob or is_blob_record(record.data)
            yield record
        if has_blob and self._past.ended == 1:
            self._past.end_primary()


def contents(storage: Any) -> Iterator[Any]:
    for found in storage.iterator():
        records = sorted((record.oid, record.data) for record in found)
        yield found.tid, found.status, found.user, found.description, records, [
            blob(storage, oid, found.tid) for oid, _ in records]


def blob(storage: Any, oid: bytes, tid: bytes) -> bytes | None:
    try:
        with open(storage.loadBlob(oid, tid), 'rb') as file:
            return file.read()
    except POSKeyError:
        return None


@pytest.mark.release
@pytest.mark.parametrize('copy, count', [
    (copyTransactionsFromTo, FEW),
    (lambda source, there: there.copyTransactionsFrom(source), MANY)],
    ids=['one by one', 'in batches'], indirect=['count'], scope='module')
@pytest.mark.parametrize('number', [signal.SIGTERM, signal.SIGKILL])
def test_a_copy_goes_on_under_the_next_primary(
        source: FileStorage, tmp_path: Path, copy: Callable[[Any, Any], None], count: int,
        number: signal.Signals) -> None:
    with Cluster(2, 1, masters=3, admin=True) as cluster:
        complete(cluster)
        past, there = Past(source, cluster, number, count), cluster.client(blob_dir=str(tmp_path))
        copy(past, there)
        assert past.ended == 2 and there.lastTransaction() == source.lastTransaction()
        for ours, theirs in zip(contents(there), contents(source), strict=True):
            assert ours == theirs


@pytest.mark.parametrize('end', ['stop', 'kill'])
def test_a_blob_of_which_a_part_was_sent_is_read_again(tmp_path: Path, end: str) -> None:
    data = os.urandom(3 * BLOB_CHUNK)
    ended: list[Any] = []

    class File(io.FileIO):
        def read(self, size: int | None = -1, /) -> bytes:
            if self.tell() == 2 * BLOB_CHUNK and not ended:
                ended.append(getattr(primary(cluster), end)())
            return super().read(size)
    (tmp_path / 'blob').write_bytes(data)
    blob = ForeignBlob(lambda: File(tmp_path / 'blob'))
    with Cluster(2, 1, masters=3, admin=True) as cluster:
        complete(cluster)
        storage = cluster.client()
        assert list(storage.import_transactions([
            [(tid, ' ', b'', b'', b'', [(1, b'pickle', None)], {1: blob})]
            for tid in (10, 11)])) == [10, 11]
        assert ended and [found.tid for found in storage.iterator()] == [p64(10), p64(11)]
        for tid in 10, 11:
            assert Path(storage.loadBlob(p64(1), p64(tid))).read_bytes() == data

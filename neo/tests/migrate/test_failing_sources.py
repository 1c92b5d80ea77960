"""A source fails while it is read."""
import time
from functools import partial

import pytest
from transaction.interfaces import TransientError
from ZODB.FileStorage import FileStorage
from ZODB.MappingStorage import MappingStorage
from ZODB.utils import z64

from ...copying.cluster.client import ClusterClient
from ...copying.endpoints import Batch
from ...copying.transfers.history import HistoryCopy
from ...history.errors import MigrationError
from . import databases
from .copies import silence
from .endpoints import client_source, client_target, storage_source, storage_target


class Failing(MappingStorage):
    """A storage whose iterator meets an error which it would be worth to try again after: the
    first `times` times, at the transaction after the one that is named `last`."""

    def __init__(self, times, last):
        super().__init__()
        self.times, self.last = times, last

    def iterator(self, start=None, stop=None):
        for found in super().iterator(start, stop):
            yield found
            if found.description == self.last and self.times:
                self.times -= 1
                raise TransientError('the server is away')


def filled(storage, count=10):
    serial = z64
    for number in range(count):
        databases.with_storage(storage, partial(
            storage.store, z64, serial, b'%d' % number, ''), '', str(number))
        serial = storage.lastTransaction()
    return storage


class WithoutHolds(ClusterClient):
    """Retries as for a cluster, around a storage that has no automatic packs."""

    def hold(self, kind: int, tid: int) -> None:
        pass

    def finished_pack(self) -> None:
        return None


class Cluster:
    """As the storage of a cluster takes imports: an error that it would be worth to try again
    after is taken for one of the cluster."""

    def __init__(self, path):
        self.file = FileStorage(path)
        self.target = storage_target('file', self.file)
        self.internals = None

    def import_transactions(self, batches):
        for batch in self.target.write(Batch(batch, 0) for batch in batches):
            yield batch.transactions[-1].tid

    def __getattr__(self, name):
        return getattr(self.file, name)


@pytest.mark.parametrize('last', [b'0', b'5', b'9'])
def test_a_source_that_fails_is_no_success(destination, last):
    """… whatever kind of error it is: after it, the iterator of the source is at its end."""
    failing = storage_source('source', filled(Failing(1, last)))
    to = client_target('cluster', Cluster(destination))
    to.client = WithoutHolds(to.storage, lambda error: pytest.fail(str(error)))
    job = HistoryCopy(failing, to, silence(), batch=2)
    with pytest.raises(MigrationError, match="source cannot be read: the server is away"):
        job.run()
    to.close()


def test_a_source_that_fails_while_it_is_surveyed():
    with pytest.raises(MigrationError, match="source cannot be read: the server is away"):
        storage_source('source', filled(Failing(1, b'5'))).survey_history(time.time())


def test_a_cluster_as_a_source_is_waited_for():
    """Each transaction once, however often it is lost."""
    storage, said = filled(Failing(1, b'5')), []
    side = client_source('cluster', storage)
    side.client = WithoutHolds(storage, lambda error: said.append(str(error)))
    found = list(side.transactions())
    assert [past.description for past in found] == [b'%d' % n for n in range(10)]
    assert said == ['the server is away']
    storage.times = 1
    assert list(side.tids()) == [past.tid for past in found]
    storage.times = 1
    side.survey_history(time.time())
    assert (side.cursor.size, side.cursor.position) == (10, 0)

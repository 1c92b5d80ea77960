"""A collection that nobody has asked for does not spread the damage of one copy to the others."""
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob
from ZODB.utils import u64

from ...client.packing.unattended import Chunks, Sparing
from ...jobs.collect_every.unreadable_references import references
from ..daemons import Cluster
from ..process.copies import stop, wait_complete


@pytest.fixture(scope='module')
def storage() -> Iterator[Any]:
    """Each copy has lost a different blob and folder.  Only one chunk and one object are
    garbage."""
    with Cluster(storages=2, replicas=1, partitions=1, admin=True, mysql=()) as cluster:
        with closing(ZODB.DB(cluster.client())) as db:
            with db.transaction() as connection:
                root = connection.root()
                root.update(blobs=[Blob(b'data') for _ in range(3)], gone=PersistentMapping(),
                            folders=[PersistentMapping(page=PersistentMapping()) for _ in range(2)])
            with db.transaction() as connection:
                root = connection.root()
                del root['gone']
                with root['blobs'][2].open('w') as file:
                    file.write(b'new')
                lost = [(u64(blob._p_oid), u64(folder._p_oid))
                        for blob, folder in zip(root['blobs'], root['folders'])]
        stop(cluster)
        for path, oids in zip(cluster.databases, lost):
            with closing(sqlite3.connect(path)) as database, database:
                database.execute('DELETE FROM obj WHERE oid IN (?, ?)', oids)
        cluster.start()
        wait_complete(cluster)
        yield cluster.client()


def find(storage: Any, kind: Any, *arguments: Any) -> Any:
    with closing(kind(storage._access, storage._history, *arguments, print)) as collector:
        collector.hold, collector.on_progress = storage._access.hold(0), print
        collector.find(u64(storage.lastTransaction()))
        return collector, collector.garbage().objects


def test_the_chunks_of_a_blob_that_one_copy_has_lost(storage: Any) -> None:
    assert find(storage, Chunks)[1] == 1


def test_the_references_of_an_object_that_one_copy_has_lost(storage: Any) -> None:
    collector, chunks = find(storage, Sparing, references)
    assert (collector.spared, chunks) == (1, 1)

"""Packs that use the reference index remove exactly what a scan of all records calls garbage."""
import logging
import re
import sqlite3
import time
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from io import BytesIO
from pickle import Pickler
from random import Random
from typing import Any

import pytest
from zc.zlibstorage import ZlibStorage
from ZODB.Connection import TransactionMetaData
from ZODB.POSException import POSKeyError, UndoError
from ZODB.serialize import referencesf
from ZODB.utils import p64, u64, z64

from ...client.exception import NEOStorageError
from ...client.packing.collector import Collector
from ...protocol.limits import INDEX_SPAN
from ..daemons import Cluster
from ..process.copies import stop, wait_complete

FAR = 5 * INDEX_SPAN


def pickled(oids: list[int], padding: int = 200) -> bytes:
    file = BytesIO()
    pickler = Pickler(file, 3)
    pickler.persistent_id = (   # type: ignore[method-assign, assignment]
        lambda it: it if type(it) is bytes else None)
    pickler.dump('class')
    pickler.dump(['x' * padding, *map(p64, oids)])
    return file.getvalue()


class Site:
    """Writes graphs of objects.  Each pack runs in a new client."""

    def __init__(self, cluster: Cluster, caplog: Any, wrap: Callable[[Any], Any] = lambda it: it):
        self.cluster, self._caplog, self._wrap = cluster, caplog, wrap
        caplog.set_level(logging.INFO, 'neo.client')
        self.storage = wrap(cluster.client())
        self.read: int | None = None    # records, by the last pack; None if it had no index

    def write(self, graph: dict[int, list[int]], tid: bytes | None = None,
              padding: int = 200) -> Any:
        transaction = TransactionMetaData()
        self.storage.sync()
        self.storage.tpc_begin(transaction, *filter(None, [tid]))
        for oid, references in graph.items():
            data = pickled(references, padding)
            if tid:
                self.storage.restore(p64(oid), tid, data, '', None, transaction)
                continue
            serial = z64
            with suppress(POSKeyError):
                serial = self.storage.load(p64(oid))[1]
            self.storage.store(p64(oid), serial, data, '', transaction)
        self.storage.tpc_vote(transaction)
        return self.storage.tpc_finish(transaction) or tid

    def undo_last(self) -> None:
        transaction = TransactionMetaData()
        for last in self.storage.undoLog(0, 1):
            self.storage.tpc_begin(transaction)
            try:
                self.storage.undo(last['id'], transaction)
                self.storage.tpc_vote(transaction)
                self.storage.tpc_finish(transaction)
            except UndoError:
                self.storage.tpc_abort(transaction)

    def graph(self) -> dict[int, list[int]]:
        """Read every current record."""
        self.storage.sync()
        found, position = {}, None
        while True:
            oid, _, data, position = self.storage.record_iternext(position)
            found[u64(oid)] = [*map(u64, referencesf(data))]
            if position is None:
                return found

    def pack(self, function: Any = referencesf, **options: Any) -> Any:
        self._caplog.clear()
        with closing(self.cluster.client()) as storage:
            garbage = self._wrap(storage).pack(time.time() + 1, function, **options)
        found = re.search(r'and (\d+) records read', self._caplog.text)
        self.read = int(found[1]) if found else None
        return garbage

    def pack_exactly(self) -> None:
        graph = self.graph()
        assert self.pack().objects == len(graph) - len(reachable(graph))
        assert set(self.graph()) == reachable(graph)

    def truncate(self, tid: bytes) -> None:
        said, status = self.cluster.ctl('truncate', '-y', hex(u64(tid)))
        assert status == 0, said
        self.cluster.wait_state('RUNNING')
        self.storage = self._wrap(self.cluster.client())

    def sql(self, statement: str, *values: Any, storages: slice = slice(None)) -> list[Any]:
        """Run a statement on the databases of stopped storages."""
        self.cluster.close_clients()
        stop(self.cluster)
        rows = []
        for path in self.cluster.databases[storages]:
            with closing(sqlite3.connect(path)) as connection, connection:
                rows += connection.execute(statement, values).fetchall()
        self.cluster.start()
        wait_complete(self.cluster)
        self.storage = self._wrap(self.cluster.client())
        return rows


def index_without_packing(site: Site, tid: bytes, function: Any = referencesf) -> None:
    storage = site.cluster.client()
    with closing(Collector(storage._access, storage._history, function, print)) as collector:
        collector.find(u64(tid))


def reachable(graph: dict[int, list[int]]) -> set[int]:
    found, waiting = set(), [0]
    while waiting:
        oid = waiting.pop()
        if oid in graph and oid not in found:
            found.add(oid)
            waiting += graph[oid]
    return found


def star(count: int) -> dict[int, list[int]]:
    return {0: [*range(1, count)], **{oid: [] for oid in range(1, count)}}


@pytest.fixture
def site(caplog: Any) -> Iterator[Site]:
    with Cluster(storages=2, replicas=1, admin=True, mysql=()) as cluster:
        yield Site(cluster, caplog)


@pytest.mark.release
@pytest.mark.parametrize('mysql', [(), (1, 2)], ids=['SQLite', 'MySQL'])
def test_random_histories(caplog: Any, mysql: tuple[int, ...]) -> None:
    rnd = Random(len(mysql))
    unused = rnd.sample(range(1, FAR), 2000)
    with Cluster(storages=3, replicas=1, admin=True, mysql=mysql) as cluster:
        site = Site(cluster, caplog)
        site.write({0: []})
        for round in range(6):
            for _ in range(3):
                new = [unused.pop() for _ in range(30)]
                live = sorted(reachable(site.graph()))
                written = [*new, *rnd.sample(live, min(5, len(live)))]
                graph = {oid: rnd.sample(new + live, rnd.randrange(4)) for oid in written}
                graph[0] = rnd.sample(new + live, 25)
                tid = site.write(graph, padding=rnd.choice([10, 6000]))
                if rnd.random() < .3:
                    site.undo_last()
            if round == 2:
                site.write({0: []})
                site.truncate(tid)
            if round == 3:
                said, status = cluster.ctl('drain', 'S3')
                assert status == 0, said
            site.pack()
        site.pack_exactly()
        site.pack_exactly()
        assert site.read == 0


def test_only_changed_records_are_read(site: Site) -> None:
    site.write(star(2100) | {2099: [FAR], FAR: []})
    site.pack(dry_run=True)
    site.pack()
    assert site.read == 2101            # the dry run has stored nothing
    site.write({2099: [], 7: [7]})
    assert site.pack(dry_run=True).oids == [FAR] and site.read == 2
    site.pack_exactly()
    site.pack()
    assert site.read == 1               # the deletion, which this pack removes
    site.pack()
    assert site.read == 0
    (size,), = site.sql('SELECT LENGTH(data) FROM large WHERE id < 0')      # none for FAR
    assert size < 2100


@pytest.mark.release
def test_most_objects_of_a_range_have_changed(caplog: Any) -> None:
    """Storages then scan the range, in which some objects are not wanted."""
    with Cluster(storages=3, replicas=1, mysql=(1,)) as cluster:
        site = Site(cluster, caplog)
        tid = site.write({0: []})
        tid = site.write({oid: [oid + 1] for oid in range(1500)}, p64(u64(tid) + 1))
        site.graph()                    # this flushes the import
        index_without_packing(site, tid)
        site.write({oid: [oid + 2] for oid in range(1500) if oid % 6 != 4}, p64(u64(tid) + 1))
        site.pack_exactly()
        assert site.read == 1250


def test_a_tid_that_returns_with_other_data(site: Site) -> None:
    first = site.write({0: [1, 2], 1: [], 2: []})
    reused = site.write({0: [1]})
    index_without_packing(site, reused)
    site.truncate(first)
    site.write({0: [2]}, reused)
    assert site.graph()[0] == [2]       # this also flushes the import
    assert site.pack().oids == [1]


@pytest.mark.release
@pytest.mark.parametrize('damage', ["x'00' || data", 'SUBSTR(data, 1, 40)', '7',
                                    '(SELECT data FROM large ORDER BY id LIMIT 1)'])
def test_a_damaged_block_is_rebuilt(site: Site, damage: str) -> None:
    site.write(star(20) | {19: [2 * INDEX_SPAN], 2 * INDEX_SPAN: []})
    site.pack()
    site.sql('UPDATE large SET data = %s WHERE id = -1' % damage)
    site.pack_exactly()
    assert site.read == 20
    site.pack()
    assert site.read == 0


@pytest.mark.release
@pytest.mark.parametrize('lost', ['1', 'tid = (SELECT MAX(tid) FROM obj)'], ids=['all', 'last'])
def test_a_revision_that_one_copy_has_lost(site: Site, lost: str) -> None:
    """Objects 1 and 13 share a partition, so either copy lacks one of them."""
    site.write({0: [1, 13], 1: [], 13: [], 2: [], 3: [], 4: []})
    index_without_packing(site, site.write({1: [2], 13: [4]}))
    site.sql('DELETE FROM obj WHERE oid = 1 AND ' + lost, storages=slice(1))
    site.sql('DELETE FROM obj WHERE oid = 13 AND ' + lost, storages=slice(1, 2))
    assert site.pack(dry_run=True).oids == [3]


@pytest.mark.release
def test_a_revision_that_all_copies_have_lost(site: Site, caplog: Any) -> None:
    site.write({0: [1], 1: [4], 2: [], 3: [], 4: []})
    index_without_packing(site, site.write({0: [1], 1: [2]}))
    site.sql('DELETE FROM obj WHERE oid = 1 AND tid = (SELECT MAX(tid) FROM obj)')
    assert site.pack().oids == [3]
    assert 'the latest revision of object 0x1 is missing on all copies' in caplog.text
    assert site.pack().oids == [] and 'write the object again' in caplog.text
    site.write({1: [2]})
    assert site.pack().oids == [4] and 'missing' not in caplog.text


def test_a_corrupt_record_keeps_its_indexed_references(site: Site) -> None:
    site.write({0: [1], 1: [2], 2: []})
    site.pack()
    site.sql("UPDATE obj SET data = x'00' WHERE oid = 1")
    assert site.pack().objects == 0


def test_behind_a_wrapper(caplog: Any) -> None:
    with Cluster(admin=True) as cluster:
        site = Site(cluster, caplog, ZlibStorage)
        site.write(star(100))
        site.pack_exactly()
        site.write({0: [*range(1, 90)]})
        said, status = cluster.ctl('pack')
        assert status and 'cannot read the references' in said
        site.pack_exactly()
        assert site.read is not None and site.read < 10


def test_another_function_does_not_use_the_index(site: Site) -> None:
    def reader(most: int) -> Any:
        return lambda data: referencesf(data)[:most]
    tid = site.write({0: [1, 2], 1: [], 2: []})
    index_without_packing(site, tid, reader(1))
    for function in referencesf, reader(2):
        assert site.pack(function).objects == 0 and site.read == 3


def test_a_function_that_only_looks_the_same(site: Site, caplog: Any) -> None:
    switch = BytesIO()                  # compiled code hides its state

    def function(data: bytes) -> Any:
        return referencesf(data) if switch.tell() else []
    tid = site.write({0: [1], 1: []})
    index_without_packing(site, tid, function)
    switch.write(b'on')
    assert site.pack(function).objects == 0
    assert 'the reference index has other references for object 0x0' in caplog.text


@pytest.mark.release
@pytest.mark.parametrize('times', [1, 100])
def test_other_packs_remove_revisions_before_they_are_read(site: Site, times: int) -> None:
    site.write({0: [1], 1: [2], 2: [], 3: []})
    tid = site.write({0: [1]})
    site.write({1: [2]})
    site.pack(gc=False)                 # object 1 has no revision at `tid` any more
    left = iter(range(times))

    class Overtaken(Collector):
        def _take_in(self, stop: int) -> Any:
            if next(left, None) is not None:
                site.write({1: [2]})
                site.storage.pack(time.time() + 1, referencesf, gc=False)
            return super()._take_in(stop)
    storage = site.cluster.client()
    with closing(Overtaken(storage._access, storage._history, referencesf, print)) as collector:
        if times > 1:
            with pytest.raises(NEOStorageError, match='other packs keep removing revisions'):
                collector.find(u64(tid))
        else:
            collector.find(u64(tid))
            assert collector.garbage().oids == [3]

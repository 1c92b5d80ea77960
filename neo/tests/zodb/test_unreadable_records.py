"""A record whose references cannot be read stops a collection only if something refers to it."""
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest
import ZODB
from ZODB.blob import Blob
from ZODB.Connection import TransactionMetaData
from ZODB.serialize import referencesf
from ZODB.utils import load_current, p64, u64

from neo.client.exception import BrokenData, NEOStorageError
from neo.client.packing.collector import Collector
from neo.client.packing.fingerprint import fingerprint
from neo.protocol.types import Encoding

from ..advice import advised
from ..daemons import Cluster
from .test_reference_index import Site


@pytest.fixture
def site(caplog: Any) -> Iterator[Site]:
    with Cluster(admin=True, mysql=()) as cluster:
        yield Site(cluster, caplog)


def spoil(storage: Any, oid: bytes) -> Any:
    """Commit a revision that is not a pickle."""
    transaction = TransactionMetaData()
    storage.tpc_begin(transaction)
    storage.store(oid, load_current(storage, oid)[1], b'no pickle', '', transaction)
    storage.tpc_vote(transaction)
    return storage.tpc_finish(transaction)


@pytest.mark.parametrize('damage', [None, "data = x'00'", 'data = NULL, data_tid = 5'])
def test_a_reachable_one_is_named_and_goes_once_it_is_unlinked(
        site: Site, damage: str | None) -> None:
    site.write({0: [2], 1: [3], 2: [3], 3: [4], 4: []})
    if damage:
        site.sql('UPDATE obj SET %s WHERE oid = 3' % damage)
    else:
        spoil(site.storage, p64(3))
    for _ in range(2):                  # the second pack has the index of the first
        with pytest.raises(NEOStorageError, match='object 0x3 .* Object 0x2 refers to it') as stop:
            site.pack()
    if not damage:
        command = advised(str(stop.value), '`neoctl pack --no-gc`', 'packing/unreadable.py')
        assert site.cluster.ctl(*command)[1] == 0
        assert len(site.cluster.client().history(p64(3), 9)) == 1
    assert site.storage.load(p64(4))
    site.write({2: []})
    assert site.pack().oids == [1, 3, 4]
    assert site.graph() == {0: [2], 2: []} and not site.pack().objects


def found(site: Site, tid: bytes) -> Any:
    collector = Collector(site.storage._access, site.storage._history, referencesf, str)
    collector.find(u64(tid))
    return closing(collector)


@pytest.mark.parametrize('is_late', [False, True])
def test_one_that_is_newer_than_the_pack_time_keeps_what_it_may_refer_to(
        site: Site, is_late: bool) -> None:
    tid = site.write({0: [], 1: [], 2: []})
    if not is_late:
        spoil(site.storage, p64(1))
    with found(site, tid) as collector:
        if is_late:
            spoil(site.storage, p64(1))
        assert collector.delete() == 0
    assert site.pack().oids == [1, 2]


def test_a_corrupt_one_stops_collections_until_the_pack_time_has_passed_it(site: Site) -> None:
    tid = site.write({0: [], 1: []})
    site.write({2: [1]})
    site.sql("UPDATE obj SET data = x'00' WHERE oid = 2")
    with pytest.raises(BrokenData, match='object 0x2'), found(site, tid):
        pass
    assert site.pack().oids == [1, 2]


def test_everything_comes_back_if_it_is_linked_during_the_collection(site: Site) -> None:
    site.write({0: [], 1: [2], 2: []})
    with found(site, spoil(site.storage, p64(1))) as collector:
        assert collector.delete() == 2
        site.write({0: [1]})
        with pytest.raises(NEOStorageError, match='Object 0x0 refers to it'):
            collector.bring_back()
    assert site.storage.load(p64(1)) and site.storage.load(p64(2))


@pytest.mark.parametrize('has_index', [False, True])
def test_a_corrupt_one_goes_with_any_function(site: Site, has_index: bool) -> None:
    state = [] if has_index else [[i] for i in range(100_000)]

    def references(data: bytes) -> Any:
        return referencesf(data, state[:0])
    assert (fingerprint(references) is not None) == has_index
    site.write({0: [1, 2], 1: [], 2: [3], 3: []})
    site.pack(references)
    site.write({0: [2]})
    site.sql("UPDATE obj SET data = x'00' WHERE oid = 1")
    assert site.pack(references).oids == [1]
    assert site.graph() == {0: [2], 2: [3], 3: []}


def test_a_corrupt_blob_keeps_its_chunks_and_stops_no_pack_of_revisions(site: Site) -> None:
    with closing(ZODB.DB(site.storage)) as db, db.transaction() as connection:
        blob = connection.root()['file'] = Blob(bytes(600_000))
    oid = u64(blob._p_oid)
    (intact,), *_ = site.sql('SELECT data FROM obj WHERE oid = ?', oid)
    site.sql("UPDATE obj SET data = x'00' WHERE oid = ?", oid)
    site.pack(gc=False)
    assert len(site.storage.history(p64(0), 9)) == 1
    site.sql('UPDATE obj SET data = ? WHERE oid = ?', intact, oid)
    with closing(ZODB.DB(site.storage)) as db, db.transaction() as connection:
        with connection.root()['file'].open() as file:
            assert file.read() == bytes(600_000)


def test_a_corrupt_one_does_not_keep_an_interrupted_collection_from_being_undone(
        site: Site) -> None:
    with found(site, site.write({0: [1], 1: [], 2: []})) as collector:
        assert collector.delete() == 1
    site.write({0: [2]})
    site.sql("UPDATE obj SET data = x'00', encoding = ? WHERE oid = 1", int(Encoding.BLOB))
    site.pack(gc=False)
    assert site.cluster.client().load(p64(2))

"""The witness compares what two storages serve."""
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from itertools import chain, repeat
from pathlib import Path
from random import Random
from typing import Any

import pytest
import ZODB
from persistent.mapping import PersistentMapping
from persistent.wref import WeakRef
from ZODB.blob import Blob
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.utils import p64, u64

from ...copying.cluster.client import ClusterClient
from ...copying.cluster.reader import ClusterReader, KeyReader
from ...copying.endpoints import Reader
from ...copying.filestorage.reader import FileReader, IndexReader
from ...copying.oid_sets import OidSet
from ...copying.transfers.witness import Misread, Witness
from ...copying.zodb.reader import StorageReader
from ...history.errors import Interrupted
from ...history.records import Past, Revision
from ...protocol.limits import INDEX_SPAN
from ..daemons import Cluster
from .copies import silence
from .endpoints import uri_target


class Counting(StorageReader):
    loads = 0

    def load_before(self, oid: int, before: int) -> Any:
        self.loads += 1
        return super().load_before(oid, before)


class Pair(ExitStack):
    """A site whose root has a folder with a page, and a copy that can be spoiled."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.path = str(folder / 'Data.fs')
        self.db = self.enter_context(closing(ZODB.DB(self.path)))
        self.copy = self.enter_context(closing(FileStorage(str(folder / 'Copy.fs'))))
        with self.db.transaction() as connection:
            page, garbage = PersistentMapping(text='first'), PersistentMapping()
            connection.root()['folder'] = PersistentMapping(page=page)
            connection.add(garbage)
        self.page, self.garbage = page._p_oid, garbage._p_oid

    def edit(self, name: str = 'page') -> bytes:
        with self.db.transaction() as connection:
            page = connection.root()['folder'].setdefault(name, PersistentMapping())
            page['text'] = time.time()
        return page._p_oid

    def transfer(self, without: bytes = b'', altered: bytes = b'') -> list[Past]:
        copied = []
        for past in self.db.storage.iterator():
            if past.tid > self.copy.lastTransaction():
                records = [record for record in past if record.oid != without]
                self.copy.tpc_begin(commit := TransactionMetaData(), past.tid)
                for record in records:
                    data = record.data
                    if record.oid == altered:
                        data = data.replace(b'first', b'wrong')
                    self.copy.restore(record.oid, past.tid, data, '', None, commit)
                self.copy.tpc_vote(commit)
                self.copy.tpc_finish(commit)
                copied.append(Past(u64(past.tid), ' ', b'', b'', b'', [
                    Revision(u64(record.oid), record.data) for record in records]))
        return copied

    def witness(self, source: Reader, with_data: bool = False, **more: Any) -> Witness:
        self.callback(source.close)
        more.setdefault('stop', bool)
        return Witness(source, IndexReader(self.copy), ('the site', 'the copy'), with_data,
                       silence(), **more)

    @property
    def last(self) -> int:
        return u64(self.copy.lastTransaction())


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    with Pair(tmp_path) as pair:
        yield pair


@pytest.fixture(params=['walking', 'listing'])
def source(request: Any, pair: Pair) -> Reader:
    return StorageReader(pair.db.storage) if request.param == 'walking' else FileReader(pair.path)


def test_a_missing_object(pair: Pair, source: Reader) -> None:
    pair.transfer(without=pair.page)
    with pytest.raises(Misread, match='object %#x .* the copy lacks it' % u64(pair.page)):
        pair.witness(source).check(pair.last)


def test_an_older_revision(pair: Pair, source: Reader) -> None:
    pair.transfer()
    older = pair.last
    pair.transfer(without=pair.edit())
    with pytest.raises(Misread, match='the copy has the revision %#018x' % older):
        pair.witness(source).check(pair.last)


def test_data_is_compared_on_request(pair: Pair, source: Reader) -> None:
    pair.transfer(altered=pair.page)
    pair.witness(source).check(pair.last)
    with pytest.raises(Misread, match='has other data'):
        pair.witness(source, with_data=True).check(pair.last)


def test_garbage_may_be_missing(pair: Pair, source: Reader) -> None:
    pair.transfer(without=pair.garbage)
    (witness := pair.witness(source, with_data=True)).check(pair.last)
    assert witness.unchecked() == []


def test_later_commits_and_packs_are_no_failure(pair: Pair, source: Reader) -> None:
    pair.transfer()
    pair.edit()
    pair.edit('new')
    (witness := pair.witness(source, with_data=True)).check(pair.last)
    assert witness.unchecked() == []
    pair.db.pack(time.time() + 1)
    (witness := pair.witness(source, with_data=True)).check(pair.last)
    changed, = witness.unchecked()
    assert changed.endswith('objects that the source has since changed or packed')


def test_the_walk_continues_behind_a_changed_object(pair: Pair, source: Reader) -> None:
    pair.transfer(without=pair.page)
    pair.edit('new')
    pair.db.pack(time.time() + 1)
    with pytest.raises(Misread, match='lacks it'):
        pair.witness(source).check(pair.last)


def test_what_cannot_be_followed_is_counted(pair: Pair) -> None:
    opaque, gone = pair.edit('opaque'), pair.edit('gone')
    with pair.db.transaction() as connection:
        connection.root()['weak'] = WeakRef(connection.get(pair.garbage))
    storage = pair.db.storage
    storage.tpc_begin(commit := TransactionMetaData())
    storage.store(opaque, storage.getTid(opaque), b'.eQ encrypted', '', commit)
    storage.deleteObject(gone, storage.getTid(gone), commit)
    storage.tpc_vote(commit)
    storage.tpc_finish(commit)
    pair.copy.copyTransactionsFrom(storage)
    (witness := pair.witness(StorageReader(storage))).check(pair.last)
    assert witness.unchecked() == ['1 object that the source refers to, but does not have',
                                   '1 record whose data or references cannot be read',
                                   '1 weak or foreign reference']


def test_an_increment_finds_a_new_object_that_is_missing(pair: Pair, source: Reader) -> None:
    pair.transfer()
    (witness := pair.witness(source)).check(pair.last)
    for past in pair.transfer(without=pair.edit('new')):
        witness.note(past)
    for _ in range(2):
        with pytest.raises(Misread, match='lacks it'):
            witness.check(pair.last)


def remove_page_and_pack(pair: Pair, name: str = 'page') -> None:
    with pair.db.transaction() as connection:
        del connection.root()['folder'][name]
    pair.db.pack()


def test_a_copied_object_that_is_collected_is_no_dangling_reference(pair: Pair,
                                                                    source: Reader) -> None:
    pair.transfer()
    (witness := pair.witness(source)).check(pair.last)
    pair.edit()
    for past in pair.transfer():
        witness.note(past)
    remove_page_and_pack(pair)
    witness.check(pair.last)
    assert witness.unchecked() == ['1 object that the source has since changed or packed']


def test_a_later_object_that_is_collected_is_no_dangling_reference(pair: Pair) -> None:
    """The walk finds it in the present revision of the folder, and the copy never had it."""
    class Packing(StorageReader):
        def load_before(self, oid: int, before: int) -> Any:
            if p64(oid) == new and before == pair.last + 1:
                remove_page_and_pack(pair, 'new')
            return super().load_before(oid, before)

    pair.transfer()
    new = pair.edit('new')
    pair.db.pack()
    (witness := pair.witness(Packing(pair.db.storage))).check(pair.last)
    assert witness.unchecked() == ['2 objects that the source has since changed or packed']


def test_an_increment_reads_only_what_has_changed(pair: Pair) -> None:
    for number in range(20):
        pair.edit(str(number))
    pair.transfer()
    (witness := pair.witness(source := Counting(pair.db.storage))).check(pair.last)
    assert source.loads == 23
    pair.edit('new')
    for past in pair.transfer():
        witness.note(past)
    witness.check(pair.last)
    assert source.loads == 25


def test_an_interrupted_walk_is_continued(pair: Pair) -> None:
    pair.transfer(without=pair.page)
    answers = iter([False, True, False, False])
    witness = pair.witness(StorageReader(pair.db.storage), stop=answers.__next__)
    with pytest.raises(Interrupted):
        witness.check(pair.last)
    with pytest.raises(Misread):
        witness.check(pair.last)


def test_an_undone_creation_is_no_dangling_reference(pair: Pair) -> None:
    pair.transfer()
    (witness := pair.witness(StorageReader(pair.db.storage))).check(pair.last)
    pair.edit('new')
    with pair.db.transaction() as connection:
        pair.db.undo(pair.db.undoLog(0, 1)[0]['id'], connection.transaction_manager.get())
    for past in pair.transfer():
        witness.note(past)
    witness.check(pair.last)
    assert witness.unchecked() == []


def test_commits_between_two_parts_of_the_first_walk_are_checked(pair: Pair) -> None:
    pair.transfer()
    answers = chain([False, False, True], repeat(False))
    witness = pair.witness(StorageReader(pair.db.storage), stop=answers.__next__)
    with pytest.raises(Interrupted):
        witness.check(pair.last)
    for past in pair.transfer(without=pair.edit('new')):
        witness.note(past)
    with pytest.raises(Misread):
        witness.check(pair.last)


def test_a_set_of_oids() -> None:
    rnd = Random(1)
    expected = {rnd.choice([rnd.randrange(3000), rnd.getrandbits(64)]) for _ in range(2000)}
    oids = OidSet(expected)
    for oid in range(0, 3000, 7):
        assert (oid in oids) == (oid in expected)
        oids.discard(oid)
        expected.discard(oid)
    assert len(oids) == len(expected)
    taken = []
    while oids:
        taken += oids.take(100)
    assert sorted(taken) == sorted(expected)


def test_relstorage_as_the_copy(pair: Pair, tmp_path: Path) -> None:
    """Its `prefetch` takes other arguments."""
    pair.edit('second')
    config = tmp_path / 'sql.conf'
    config.write_text('%%import relstorage\n<relstorage>\n<sqlite3>\ndata-dir %s/sql\n</sqlite3>\n'
                      '</relstorage>' % tmp_path)
    with closing(uri_target('zconfig:%s' % config)) as side:
        side.storage.copyTransactionsFrom(pair.db.storage)
        witness = Witness(StorageReader(pair.db.storage), side.reader(), ('the site', 'the copy'),
                          True, silence(), bool)
        witness.check(side.last_tid())
    assert witness.unchecked() == []


def test_a_cluster_lists_what_a_file_lists(tmp_path: Path) -> None:
    """Over several blocks of oids, on two storages, and without the chunks of a blob."""
    path, blobs = str(tmp_path / 'Data.fs'), str(tmp_path / 'blobs')
    with closing(ZODB.DB(path, blob_dir=blobs)) as db, Cluster(storages=2, replicas=0) as cluster:
        for first in 0, INDEX_SPAN - 5, 5 * INDEX_SPAN:
            db.storage.set_max_oid(p64(first))
            with db.transaction() as connection:
                connection.root()[first] = [Blob(b'x'), *(PersistentMapping() for _ in range(9))]
        side = ClusterClient(cluster.client(), print)
        side.storage.copyTransactionsFrom(db.storage)
        before = u64(side.storage.lastTransaction())
        for with_data in False, True:
            expected = list(IndexReader(db.storage).objects(before + 1, with_data))
            assert len(expected) == 31
            for reader in ClusterReader(side), KeyReader(side):
                assert list(reader.objects(before + 1, with_data)) == expected
        assert len(list(KeyReader(side).objects(before, False))) == 21

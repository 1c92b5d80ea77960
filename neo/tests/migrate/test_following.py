"""neomigrate --follow: the source goes on to serve, and is packed."""
import os
import shutil
import signal
import sqlite3
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from random import Random
from typing import Any

import pytest
import ZEO
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob
from ZODB.config import storageFromURL
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage, packed_version
from ZODB.serialize import referencesf
from ZODB.utils import load_current, z64

from ...copying.endpoints import Batch
from ...copying.errors import Differ, SourcePacked
from ...copying.filestorage.source import FileSource
from ...copying.plan import Plan
from ...copying.transfers.following import Following
from ...copying.transfers.history import HistoryCopy
from ...copying.transfers.same_history import RECENT
from ...copying.zodb.source import StorageSource
from ...copying.zodb.uris import open_for_reading
from ...history.errors import Interrupted, MigrationError
from ...history.records import Past
from ..daemons import Cluster, wait_for
from .copies import silence
from .databases import with_storage
from .endpoints import client_target, file_source, file_target, quiet_console, storage_source
from .test_neomigrate import command, ended, into, neomigrate, open_storage


def change(db: Any, rnd: Random) -> None:
    with db.transaction() as connection:
        root, key = connection.root(), rnd.randrange(6)
        if key not in root:
            root[key] = PersistentMapping(blob=Blob(rnd.randbytes(9)))
        elif rnd.random() < .2:
            del root[key]
        elif rnd.random() < .5:
            root[key]['number'] = rnd.random()
        else:
            with root[key]['blob'].open('w') as file:
                file.write(rnd.randbytes(9))


def content(db: Any) -> dict[int, Any]:
    with db.transaction() as connection:
        connection.cacheMinimize()
        return {key: (it.get('number'), Path(it['blob'].committed()).read_bytes())
                for key, it in connection.root().items()}


class Site:
    """A database that serves, and a file that follows it."""

    def __init__(self, folder: Path) -> None:
        self.path, self.blobs = str(folder / 'Data.fs'), str(folder / 'blobs')
        self.db = ZODB.DB(FileStorage(self.path, blob_dir=self.blobs))
        self.copy = file_target(str(folder / 'Copy.fs'), str(folder / 'copies'))

    def is_copied(self) -> bool:
        return content(ZODB.DB(self.copy.storage)) == content(self.db)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    site = Site(tmp_path)
    yield site
    site.db.close()
    site.copy.close()


def following(site: Site, source: Any = None) -> Following:
    migration = HistoryCopy(source or file_source(site.path, site.blobs), site.copy, silence())
    return Following(migration, lambda error: pytest.fail(str(error)))


@pytest.mark.parametrize('served', [False, True], ids=['file', 'storage'])
@pytest.mark.parametrize('seed', range(3))
def test_packs_are_no_obstacle(site: Site, seed: int, served: bool) -> None:
    """Up to before the last transaction that was copied, or beyond it."""
    rnd, times = Random(seed), [time.time()]
    follower = following(site, storage_source('zeo', site.db.storage) if served else None)
    for _ in range(12):
        for _ in range(rnd.randrange(5)):
            change(site.db, rnd)
            times.append(time.time())
        if rnd.random() < .5:
            del times[:-rnd.randint(1, 5)]
            site.db.pack(times[0])
        follower.catch_up()
        assert site.is_copied() and not follower.catch_up()


def test_it_goes_on_where_an_earlier_run_has_ended(site: Site) -> None:
    rnd = Random(1)
    with site.db.transaction() as connection:
        connection.root()[9] = PersistentMapping(blob=Blob(b'stays'))
    for _ in range(3):
        for _ in range(10):
            change(site.db, rnd)
        site.db.pack()
        follower = following(site)
        follower.begin()
        assert follower.catch_up() and site.is_copied()


@pytest.mark.parametrize('restarts', [False, True])
@pytest.mark.parametrize('last', ['empty', 'garbage'])
def test_a_pack_removes_the_last_transaction(site: Site, last: str, restarts: bool) -> None:
    storage, oid = site.db.storage, site.db.storage.new_oid()
    data, _ = load_current(storage, z64)
    with_storage(storage, lambda txn: storage.store(oid, z64, data, '', txn))
    serial = storage.lastTransaction()
    change(site.db, Random(1))
    with_storage(storage, lambda txn: last == 'empty' or storage.store(oid, serial, data, '', txn))
    follower = following(site)
    follower.catch_up()
    site.db.pack()
    assert site.copy.last_tid() not in file_source(site.path).tids()
    if restarts:
        follower = following(site)
        follower.begin()
    assert not follower.catch_up() and not follower.catch_up()
    change(site.db, Random(2))
    assert follower.catch_up() == 1 and site.is_copied()
    assert not follower.catch_up()


def test_it_goes_on_after_a_blob_could_not_be_read(site: Site) -> None:
    source, rnd = file_source(site.path, site.blobs), Random(1)
    follower = following(site, source)
    follower.catch_up()
    change(site.db, rnd)
    file, = Path(site.blobs).rglob('*.blob')
    away = file.rename(file.with_suffix('.away'))
    with pytest.raises(MigrationError, match='is missing'):
        follower.catch_up()
    away.rename(file)
    assert follower.catch_up() == 1 and site.is_copied()


def test_another_history_is_refused(site: Site, tmp_path: Path) -> None:
    """Also if that was packed beyond what was copied."""
    other = ZODB.DB(FileStorage(str(tmp_path / 'Other.fs'), blob_dir=str(tmp_path / 'others')))
    rnd = Random(1)
    for _ in range(3):
        change(other, rnd)
        change(site.db, rnd)
    following(site).catch_up()
    change(other, rnd)
    for _ in range(2):
        with pytest.raises(Differ):
            following(site, storage_source('other', other.storage)).begin()
        other.pack()
    other.close()


def test_a_file_that_is_put_back_is_noticed(site: Site, tmp_path: Path) -> None:
    shutil.copy(site.path, tmp_path / 'backup')
    change(site.db, Random(1))
    follower = following(site)
    follower.catch_up()
    site.db.close()
    shutil.copy(tmp_path / 'backup', site.path)
    site.db = ZODB.DB(FileStorage(site.path, blob_dir=site.blobs))
    change(site.db, Random(2))
    with pytest.raises(Differ, match='it changed object 0x0'):
        follower.catch_up()


def test_a_file_that_is_put_back_and_packed_is_refused(site: Site, tmp_path: Path) -> None:
    """What it lacks then is not what a pack removes."""
    def put(key: int, number: int) -> None:
        with site.db.transaction() as connection:
            connection.root().setdefault(key, PersistentMapping())['number'] = number
    put(1, 0)
    put(2, 0)
    shutil.copy(site.path, tmp_path / 'backup')
    put(1, 1)
    following(site).catch_up()
    site.db.close()
    shutil.copy(tmp_path / 'backup', site.path)
    site.db = ZODB.DB(FileStorage(site.path, blob_dir=site.blobs))
    put(2, 1)
    site.db.pack()
    with pytest.raises(Differ, match='it changed object 0x1'):
        following(site).begin()


def test_commits_of_others_to_the_destination_are_noticed(site: Site) -> None:
    follower = following(site)
    follower.catch_up()
    list(site.copy.write([Batch([Past(site.copy.last_tid() + 1, ' ', b'', b'', b'', [])], 0)]))
    change(site.db, Random(1))
    with pytest.raises(Differ, match='another client has committed'):
        follower.catch_up()


def test_a_transaction_that_ends_while_the_file_is_read_is_no_damage(site: Site) -> None:
    storage, transaction = site.db.storage, TransactionMetaData()
    storage.tpc_begin(transaction)
    storage.store(storage.new_oid(), z64, b'data', '', transaction)
    storage.tpc_vote(transaction)
    source = file_source(site.path)
    tids = source.tids()
    next(tids)
    storage.tpc_finish(transaction)
    assert not list(tids) and len(list(source.tids())) == 2


def test_the_end_of_a_file_is_not_sought_in_its_packed_successor(site: Site) -> None:
    storage, transaction = site.db.storage, TransactionMetaData()
    data, serial = load_current(storage, z64)
    storage.tpc_begin(transaction)
    storage.store(z64, serial, data, '', transaction)
    storage.tpc_vote(transaction)
    tids = file_source(site.path).tids()
    next(tids)
    storage.tpc_abort(transaction)
    with site.db.transaction('x' * 1000) as connection:
        connection.root()['page'] = 1
    site.db.pack()
    with pytest.raises(SourcePacked):
        list(tids)


def test_what_a_pack_moves_is_not_taken_for_a_transaction(site: Site) -> None:
    """Where the last one began, there is the tid of its second record then."""
    storage, other = site.db.storage, site.db.storage.new_oid()
    data, serial = load_current(storage, z64)
    with_storage(storage, lambda txn: storage.store(z64, serial, data, '', txn))
    site.db.pack()
    serial = storage.lastTransaction()
    with_storage(storage, lambda txn: [storage.store(z64, serial, data, '', txn),
                                       storage.store(other, z64, data, '', txn)])
    follower = following(site)
    follower.catch_up()
    storage.pack(time.time(), referencesf, gc=False)
    with_storage(storage, lambda txn: None)
    assert follower.catch_up() == 1


class WithoutHistory(StorageSource):
    """A RelStorage in SQLite.  `reads` counts the passes over its transactions."""

    reads = 0

    def __init__(self, site: Site, folder: Path) -> None:
        self.config = folder / 'site.conf'
        self.config.write_text(
            '%%import relstorage\n<relstorage>\nkeep-history false\nshared-blob-dir false\n'
            'blob-dir %s/cache\n<sqlite3>\ndata-dir %s/sql\n</sqlite3>\n</relstorage>'
            % (folder, folder))
        site.db.close()
        site.db = ZODB.DB(storageFromURL(str(self.config)))
        super().__init__(open_for_reading('zconfig:%s' % self.config), Plan(), quiet_console())

    def transactions(self, start: int = 0) -> Iterator[Past]:
        self.reads += 1
        return super().transactions(start)


def test_a_relstorage_without_history_is_followed(site: Site, tmp_path: Path) -> None:
    """Its iterator stays with what it has seen first."""
    with closing(WithoutHistory(site, tmp_path)) as source:
        follower, rnd = following(site, source), Random(1)
        for _ in range(5):
            for _ in range(4):
                change(site.db, rnd)
            assert follower.catch_up() and site.is_copied()


def test_an_overwritten_transaction_is_no_reason_to_compare(site: Site, tmp_path: Path) -> None:
    with closing(WithoutHistory(site, tmp_path)) as source:
        follower = following(site, source)
        for _ in range(5):
            rewrite_blob(site.db)
            assert follower.catch_up()
        assert source.reads == 5 and site.is_copied()


def test_a_source_without_history_that_has_gone_back(site: Site, tmp_path: Path) -> None:
    with closing(WithoutHistory(site, tmp_path)) as source:
        follower = following(site, source)
        rewrite_blob(site.db)
        with site.db.transaction() as connection:
            connection.root()[9]['number'] = 1
        follower.catch_up()
        page = site.copy.last_tid()
        for _ in range(RECENT):         # one hot object must not crowd the page out
            rewrite_blob(site.db)
            follower.catch_up()
        with closing(sqlite3.connect(tmp_path / 'sql' / 'main.sqlite3')) as sql, sql:
            moved = sql.execute('UPDATE object_state SET tid = tid - 1 WHERE tid = ?', [page])
            assert moved.rowcount == 1
        rewrite_blob(site.db)
        with pytest.raises(Differ, match='different history'):
            follower.catch_up()


def test_what_recent_objects_cannot_show_is_compared_at_the_end(
        site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def go_back_and_stop() -> bool:
        if migration.checked:
            with closing(sqlite3.connect(tmp_path / 'sql' / 'main.sqlite3')) as sql, sql:
                sql.execute('UPDATE object_state SET tid = tid - 1 WHERE zoid = 0')
            rewrite_blob(site.db)
        return migration.checked

    monkeypatch.setattr('neo.copying.transfers.following.QUIET', 0)
    monkeypatch.setattr('neo.copying.transfers.same_history.RECENT', 1)
    with closing(WithoutHistory(site, tmp_path)) as source:
        for _ in range(2):
            rewrite_blob(site.db)
        migration = HistoryCopy(source, site.copy, silence(), go_back_and_stop)
        with pytest.raises(Differ, match='different history'):
            Following(migration, print).run()


class PackedWhileRead(FileSource):
    """The application commits and packs when `site` is set, just after the file is opened."""

    site: Site | None = None

    def convert(self, transaction: Any, records: Any) -> Any:
        site, self.site = self.site, None
        if site:
            rewrite_blob(site.db)
            site.db.pack()
        return super().convert(transaction, records)


def rewrite_blob(db: Any) -> None:
    with db.transaction() as connection:
        with connection.root().setdefault(9, PersistentMapping(blob=Blob()))['blob'].open('w') as f:
            f.write(db.lastTransaction())


@pytest.mark.long
@pytest.mark.parametrize('copy', ['first', 'last'])
def test_a_pack_removes_a_blob_that_is_about_to_be_copied(site: Site, copy: str) -> None:
    source = PackedWhileRead(site.path, site.blobs, Plan(), quiet_console())

    def prepare() -> None:
        rewrite_blob(site.db)
        source.site = site

    def stop() -> bool:
        if migration.checked and copy == 'last':
            prepare()
        return bool(migration.checked)
    migration = HistoryCopy(source, site.copy, silence(), stop)
    if copy == 'first':
        prepare()
    Following(migration, lambda error: pytest.fail(str(error))).run()
    assert source.site is None and site.is_copied()


def test_a_later_round_adopts_a_pack_beyond_the_copy(site: Site,
                                                     monkeypatch: pytest.MonkeyPatch) -> None:
    attempts = []

    def finish() -> None:
        attempts.append(None)
        if len(attempts) == 1:
            raise SourcePacked('beyond the copy')
    monkeypatch.setattr('neo.copying.transfers.following.QUIET', 0)
    monkeypatch.setattr('neo.copying.transfers.following.PAUSE', 0)
    rounds = iter([False] * 3)
    migration = HistoryCopy(file_source(site.path, site.blobs), site.copy, silence())
    migration.run()
    migration.stop = lambda: next(rounds, True)
    Following(migration, print, finish=finish).run()
    assert len(attempts) == 2


def test_a_blob_that_stays_missing_ends_the_first_copy(site: Site) -> None:
    source = file_source(site.path, site.blobs)
    rewrite_blob(site.db)
    next(Path(site.blobs).rglob('*.blob')).unlink()
    said: list[str] = []
    with pytest.raises(MigrationError, match='is missing'):
        Following(HistoryCopy(source, site.copy, silence()), said.append).run()
    assert len(said) == 1 and said[0].startswith('trying again: the file of blob')


def test_what_is_on_its_way_is_waited_for_when_the_source_fails(site: Site) -> None:
    """Else it arrives later, like a commit of somebody else."""
    source = file_source(site.path, site.blobs)
    for _ in range(3):
        with_storage(site.db.storage, lambda txn: None)
    rewrite_blob(site.db)
    next(Path(site.blobs).rglob('*.blob')).unlink()
    with Cluster() as cluster, closing(client_target('neo', open_storage(cluster))) as side:
        migration = HistoryCopy(source, side, silence(), batch=1)
        with pytest.raises(MigrationError, match='is missing'):
            Following(migration, print).catch_up()
        assert migration.copied == 3 and migration.last == side.last_tid()


def test_a_destination_that_has_lost_its_end_does_not_have_all(site: Site) -> None:
    """Although the source has nothing new."""
    def stop() -> bool:
        if migration.checked:
            os.truncate(site.copy.name, len(packed_version))
        return bool(migration.checked)
    migration = HistoryCopy(file_source(site.path, site.blobs), site.copy, silence(), stop)
    with pytest.raises(Differ, match='truncated'):
        Following(migration, print).run()


def test_reading_back_goes_on_after_an_interrupt(site: Site) -> None:
    migration = HistoryCopy(file_source(site.path, site.blobs), site.copy, silence(), batch=1)
    follower = Following(migration, print)
    follower.catch_up()
    for _ in range(2):
        with_storage(site.db.storage, lambda txn: None, '', 'as it should be')
    migration.stop = lambda: migration.copied == 3
    with pytest.raises(Interrupted):
        follower.catch_up()
    with open(site.copy.name, 'r+b') as file:
        file.seek(file.read().rindex(b'as it should be'))
        file.write(b'not')
    migration.stop = lambda: False
    with pytest.raises(Differ, match='differs from what was copied'):
        follower.catch_up()


@pytest.mark.parametrize('kind', ['file', 'zeo'])
def test_the_command(tmp_path: Path, kind: str) -> None:
    path, blobs, rnd = str(tmp_path / 'Data.fs'), str(tmp_path / 'blobs'), Random(1)
    address, stop = ZEO.server(path, blobs)
    db = ZEO.DB(address, blob_dir=str(tmp_path / 'cache'))
    (tmp_path / 'zeo.conf').write_text(
        '%%import ZEO\n<clientstorage>\nserver %s:%d\nblob-dir %s\n</clientstorage>' % (
            address[0], address[1], tmp_path / 'fetched'))
    source = [path, '-b', blobs] if kind == 'file' else ['zconfig:%s/zeo.conf' % tmp_path]
    with Cluster() as cluster:
        process, storage = command(*into(cluster, *source, '--follow')), open_storage(cluster)
        try:
            for _ in range(2):
                for _ in range(10):
                    change(db, rnd)
                db.pack()
                wait_for(lambda: storage.lastTransaction() == db.lastTransaction(), 'it follows')
            change(db, rnd)
            process.signal(signal.SIGINT)
            status, output, errors = ended(process)
            assert status == 0 and 'has all' in output and 'following: ' in errors, errors
            assert 'later commits are not copied' in errors
            ours, theirs = [line.split() for line in errors.splitlines()[-2:]]
            assert ours[:2] == ['source:', 'transactions'] and theirs == ['destination:', *ours[1:]]
            assert content(ZODB.DB(open_storage(cluster))) == content(db)
        finally:
            process.kill()
            storage.close()
            db.close()
            stop()


def test_it_does_not_follow_a_cluster() -> None:
    with Cluster() as cluster:
        status, _, errors = neomigrate('-s', cluster.masters, '-d', 'Copy.fs', '-c', cluster.name,
                                       '--follow')
    assert status == 1 and 'into a cluster' in errors

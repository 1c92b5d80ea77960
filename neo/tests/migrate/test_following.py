"""neomigrate --follow: the source goes on to serve, and is packed."""
import shutil
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

import pytest
import ZEO
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.utils import z64

from ...migrate.filestorage import FileSide, NewFileSide
from ...migrate.following import Following
from ...migrate.migration import Differ, Migration
from ...migrate.sides import Batch, MigrationError, Past, StorageSide
from ..daemons import Cluster, wait_for
from .copies import silence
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
        self.copy = NewFileSide(str(folder / 'Copy.fs'), str(folder / 'copies'))

    def is_copied(self) -> bool:
        return content(ZODB.DB(self.copy.storage)) == content(self.db)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    site = Site(tmp_path)
    yield site
    site.db.close()
    site.copy.close()


def following(site: Site, source: Any = None) -> Following:
    migration = Migration(source or FileSide(site.path, site.blobs), site.copy, silence())
    return Following(migration, lambda error: pytest.fail(str(error)))


@pytest.mark.parametrize('served', [False, True], ids=['file', 'storage'])
@pytest.mark.parametrize('seed', range(3))
def test_packs_are_no_obstacle(site: Site, seed: int, served: bool) -> None:
    """Up to before the last transaction that was copied, or beyond it."""
    rnd, times = Random(seed), [time.time()]
    follower = following(site, StorageSide('zeo', site.db.storage) if served else None)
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


def test_it_goes_on_after_a_blob_could_not_be_read(site: Site) -> None:
    source, rnd = FileSide(site.path, site.blobs), Random(1)
    source.may_lack_files = False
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
            following(site, StorageSide('other', other.storage)).begin()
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
    with pytest.raises(Differ, match='is not in'):
        follower.catch_up()


def test_commits_of_others_to_the_destination_are_noticed(site: Site) -> None:
    follower = following(site)
    follower.catch_up()
    list(site.copy.write([Batch([Past(site.copy.last_tid() + 1, ' ', b'', b'', b'', [])], 0)]))
    change(site.db, Random(1))
    with pytest.raises(Differ, match='somebody else has committed'):
        follower.catch_up()


def test_a_transaction_that_ends_while_the_file_is_read_is_no_damage(site: Site) -> None:
    storage, transaction = site.db.storage, TransactionMetaData()
    storage.tpc_begin(transaction)
    storage.store(storage.new_oid(), z64, b'data', '', transaction)
    storage.tpc_vote(transaction)
    source = FileSide(site.path)
    tids = source.tids()
    next(tids)
    storage.tpc_finish(transaction)
    assert not list(tids) and len(list(source.tids())) == 2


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
            process.send_signal(signal.SIGINT)
            status, output, errors = ended(process)
            assert status == 0 and 'has all' in output and 'following: ' in errors, errors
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

"""The source commits and packs at a chosen moment of a copy.  That must never look like damage."""
import io
import os
import select
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from threading import Event, Thread
from typing import Any

import pytest
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob
from ZODB.FileStorage import FileStorage
from ZODB.serialize import referencesf
from ZODB.utils import u64

from ...cli.console import Console
from ...cli.progress import Progress
from ...client.importing.batcher import BATCH_BYTES
from ...client.Storage import Storage
from ...copying.errors import SourcePacked
from ...copying.filestorage.source import FileSource
from ...copying.job import Job
from ...copying.kinds import source_at
from ...copying.plan import Plan, Verification
from ...copying.report import Report
from ...copying.transfers import following
from ...copying.transfers.history import HistoryCopy
from ...copying.zodb.revision_lookups import FileLookup
from ...history.errors import MigrationError
from ..buckets import use_bucket
from ..daemons import Cluster
from .copies import silence
from .endpoints import client_source, client_target, file_source, give_up
from .jobs import Deaf, file_destination
from .stores import Store

PAGES = 4


class Screen(Progress):
    latest = ''

    def __init__(self, on_update: Callable[[], object]) -> None:
        super().__init__(io.StringIO())
        self._on_update = on_update

    def update(self, position: int, transactions: int) -> None:
        self._on_update()

    def status(self, line: str) -> None:
        self.latest = line


class Site(Deaf):
    """A site whose files are one batch each, and its operator, who ends --follow as soon as the
    copy is up to date.  The site replaces its files and packs when the copy has `packs_at` files:
    for 0, while it is first read."""

    packs_at: int | None = None
    is_busy = True                      # otherwise it only packs

    def __init__(self, store: Store, directory: Path) -> None:
        self.store = store
        self.copy = str(directory / 'Copy.fs')
        self.screen = Screen(self._pack_if_due)
        self.db = ZODB.DB(store.open())
        store.callback(self.db.close)
        self.upload(BATCH_BYTES)

    def __call__(self) -> bool:
        self._pack_if_due()
        return 'up to date' in self.screen.latest

    def _pack_if_due(self) -> None:
        if self.packs_at == len(list(Path(self.copy + '.blobs').rglob('*.blob'))):
            self.packs_at = None
            if self.is_busy:
                self.upload(1)
            self.db.pack()

    def upload(self, size: int) -> None:
        for number in range(PAGES):
            with self.db.transaction() as connection:
                page = connection.root().setdefault(number, PersistentMapping(file=Blob()))
                if number % 2:          # the previous one becomes garbage
                    page['file'] = Blob()
                with page['file'].open('w') as file:
                    file.write(bytes([number]) * size)

    def run(self, packs_at: int | None = None, **wishes: Any) -> Report:
        self.packs_at = packs_at
        self.screen.latest = ''
        plan = Plan(**wishes)
        console = Console('test', self.screen, self, print, print, give_up, print)
        if 'path' in self.store.variants:
            source: Any = FileSource(str(self.store.path), str(self.store.blobs), plan, console)
        else:
            source = source_at(self.store.uri, plan, console)
        with closing(source):
            destination = file_destination(self.copy, self.copy + '.blobs', console)
            report = Job(source, destination, console).run()
        assert isinstance(report, Report) and self.packs_at is None
        return report

    def is_copied(self) -> bool:
        with closing(ZODB.DB(FileStorage(self.copy, blob_dir=self.copy + '.blobs'))) as copy:
            return files(copy) == files(self.db)


def files(db: ZODB.DB) -> dict[int, bytes]:
    with db.transaction() as connection:
        return {name: Path(page['file'].committed()).read_bytes()
                for name, page in connection.root().items()}


def released(*kinds: str) -> list[Any]:
    return [pytest.param(kind, marks=pytest.mark.release) for kind in kinds]


@pytest.fixture
def site(kind: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    monkeypatch.setattr(following, 'QUIET', 0)
    monkeypatch.setattr(following, 'PAUSE', 0)
    with Store(kind, tmp_path) as store:
        yield Site(store, tmp_path)


@pytest.mark.parametrize('kind', ['cluster'])
def test_following_a_cluster_that_packs_beyond_the_first_pass(site: Site) -> None:
    report = site.run(PAGES, follow=True)
    assert site.is_copied() and not report.lost_blobs


# One kind for each way of asking whether a revision still exists.
WITH_FILES = ['file-path', 'zeo', *released('file', 'sqlite-shared', 'postgresql-free-shared-zlib')]
KINDS = [*WITH_FILES, *released('zeo-shared', 'cluster')]


@pytest.mark.parametrize('kind', KINDS)
@pytest.mark.parametrize('wishes', [
    {'history': False},
    # Without checksums, the destination is the first to read a file.
    {'history': False, 'lost_blobs': True, 'verification': Verification.NONE},
    {'follow': True, 'lost_blobs': True},
], ids=['state', 'unchecked', 'follow'])
def test_the_copy_continues(site: Site, wishes: dict[str, Any]) -> None:
    report = site.run(1, **wishes)
    assert site.is_copied() and not report.lost_blobs


@pytest.mark.parametrize('kind', KINDS)
def test_a_plain_copy_names_the_pack(site: Site) -> None:
    with pytest.raises(MigrationError, match='during the copy.*the same command again$'):
        site.run(1)
    site.run(follow=True)
    assert site.is_copied()


@pytest.mark.parametrize('kind', released('cluster'))
def test_an_idle_cluster_collects_a_blob_of_its_bucket(site: Site) -> None:
    use_bucket(site.store.cluster)
    for _ in range(2):
        site.upload(BATCH_BYTES)
    site.is_busy = False
    site.run(1, history=False)
    assert site.is_copied()


@pytest.mark.parametrize('kind', ['file-path', 'file'])
def test_a_pack_during_the_survey(site: Site) -> None:
    site.run(0)
    assert site.is_copied()


def test_an_answer_about_a_revision_does_not_outlast_a_pack(tmp_path: Path) -> None:
    path = str(tmp_path / 'Data.fs')
    with closing(ZODB.DB(path)) as db:
        first = u64(db.lastTransaction())
        with db.transaction() as connection:
            connection.root()['page'] = 1
        lookup = FileLookup(path)
        assert lookup.has(0, first)
        db.pack()
        assert not lookup.has(0, first)


@pytest.mark.parametrize('kind', WITH_FILES)
@pytest.mark.parametrize('history', [False, True])
def test_a_lost_file_is_still_reported(site: Site, history: bool) -> None:
    site.upload(1)
    site.db.pack()
    max(site.store.blobs.rglob('*.blob'), key=lambda path: path.name).unlink()
    with pytest.raises(MigrationError, match='use --lost-blobs'):
        site.run(history=history)
    assert len(site.run(history=history, lost_blobs=True).lost_blobs) == 1


def test_a_blob_that_was_lost_before_an_adopted_pack(tmp_path: Path) -> None:
    """The cluster keeps that revision, although a pack of its own would have removed it."""
    path, blobs = str(tmp_path / 'Data.fs'), str(tmp_path / 'blobs')
    with closing(ZODB.DB(path, blob_dir=blobs)) as db:
        with db.transaction() as connection:
            connection.root.file = Blob(b'lost')
        with db.transaction() as connection:
            lost = connection.root.file.committed()
            with connection.root.file.open('w') as file:
                file.write(b'uploaded again')
    os.remove(lost)
    with Cluster() as cluster, closing(client_target('the copy', cluster.client())) as target:
        copy = HistoryCopy(file_source(path, blobs, lost_blobs=True), target, silence())
        copy.transfer()
        copy.finish(packed=copy.last)
        source = client_source('the cluster', cluster.client(), lost_blobs=True)
        assert len(list(source.transactions())) == 3
        assert len(source.lost_blobs) == 1


def relay(listener: socket.socket, master: str, is_late: Event) -> None:
    """While it `is_late`, the primary's packets wait for the next one of the client."""
    host, port = master.rsplit(':', 1)
    with listener.accept()[0] as client, socket.create_connection((host, int(port))) as primary:
        with suppress(OSError):
            while True:
                ready = select.select([client, primary], [], [])[0]
                if client in ready or is_late.is_set():
                    source, destination = client, primary
                else:
                    source, destination = primary, client
                if not (data := source.recv(1 << 16)):
                    return
                is_late.clear()
                destination.sendall(data)


@pytest.mark.release
def test_a_collection_that_the_client_hears_of_late(tmp_path: Path) -> None:
    """Unlike a pack up to a later tid, a collection does not wait for the clients."""
    is_late = Event()
    with (Cluster(mysql=()) as cluster, closing(ZODB.DB(cluster.client())) as db,
          socket.create_server(('127.0.0.1', 0)) as listener):
        for name in 'kept', 'garbage':
            with db.transaction() as connection:
                connection.root()[name] = Blob(name.encode())
        with db.transaction() as connection:
            del connection.root()['garbage']
        packed = time.time()
        db.storage.pack(packed, referencesf, gc=False)
        Thread(target=relay, args=(listener, cluster.masters, is_late), daemon=True).start()
        storage = Storage('%s:%d' % listener.getsockname(), 'test', read_only=True, cache_size=0,
                          blob_dir=str(tmp_path / 'blobs'))
        with closing(client_source('the cluster', storage, lost_blobs=True)) as source:
            transactions = source.transactions()
            next(transactions)
            is_late.set()
            db.storage.pack(packed, referencesf)
            with pytest.raises(SourcePacked):
                list(transactions)

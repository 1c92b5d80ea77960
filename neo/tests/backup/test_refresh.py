"""--refresh of neobackup and neomigrate, with real clusters of the same name."""
import io
import json
import random
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from ZODB.FileStorage import FileStorage

from neo.cli.confirmation import Declined
from neo.cli.console import Console
from neo.cli.progress import Progress
from neo.client.exception import ClusterUnavailable
from neo.client.tool_storages import WorkerStorage
from neo.copying.cluster.target import ClusterTarget
from neo.copying.errors import Differ
from neo.copying.filestorage.source import FileSource
from neo.copying.plan import Plan
from neo.copying.staging import Staging as Refresh
from neo.copying.zodb.uris import OpenStorage
from neo.history.errors import MigrationError
from neo.protocol.limits import MiB
from neo.protocol.packets import AdoptFacts, DescribeCluster
from neo.protocol.types import NodeKind
from neo.scripts import neomigrate

from ..advice import advised
from ..buckets import use_bucket
from ..daemons import Cluster, wait_for
from .sites import Contents, Site, address, contents, fails, run, succeeds
from .test_buckets import Store


class Staging:

    def __init__(self, cluster: Cluster, production: Site) -> None:
        self.cluster, self.production = cluster, production
        self.first = production.commit({0: b'root 1 2', 1: b'one'}, {2: b'old' * 1000})
        self.earlier = production.contents()
        production.commit({1: b'changed'}, {2: b'new' * 1000})
        production.back_up()

    def wait_until_unused(self) -> None:
        wait_for(lambda: all(node.kind != NodeKind.CLIENT
                             for node in self.cluster.ask(DescribeCluster()).nodes), 'no client')

    def command(self) -> tuple[Any, ...]:
        self.wait_until_unused()
        return '--restore', self.production.folder, '--refresh', '-y', *address(self.cluster)

    def migrate(self, source: object, *options: Any) -> tuple[int, str]:
        self.wait_until_unused()
        return run('-s', source, '-d', self.cluster.masters, '-c', self.cluster.name, '--refresh',
                   '-y', *options, main=neomigrate.main)

    def contents(self) -> Contents:
        with closing(self.cluster.client(read_only=True, cache_size=0)) as storage:
            return contents(storage, Site.OIDS)

    def edit(self) -> Contents:
        site = Site(self.cluster, self.production.directory)
        with closing(site.storage):
            site.commit({7: b'staging'})
            return site.contents()

    def mark(self) -> Any:
        return json.loads(self.cluster.ctl('--json', 'print', 'summary')[0])['staging']

    def leave_unfinished(self) -> None:
        with closing(WorkerStorage(self.cluster.masters, self.cluster.name)) as storage:
            storage.internals.ask(AdoptFacts(0, 0, 0, True))

    def crash(self) -> None:
        for node in *self.cluster.storages, self.cluster.master:
            node.kill()
        self.cluster.start()
        self.cluster.wait_running()

    def exported(self) -> tuple[str, str, str]:
        path = str(self.production.directory / 'Data.fs')
        succeeds('--restore', self.production.folder, '--to-filestorage', path, '-b', path + '.b')
        return path, '-b', path + '.b'


@pytest.fixture
def staging(single: Site) -> Iterator[Staging]:
    with Cluster(admin=True) as cluster:
        cluster.wait_running()
        yield Staging(cluster, single)


def uri_of(cluster: Cluster, directory: Path) -> str:
    path = directory / 'source.conf'
    path.write_text('%%import neo.client\n<NEOStorage>\nmaster_nodes %s\nname %s\n</NEOStorage>\n'
                    % (cluster.masters, cluster.name))
    return 'zconfig://%s' % path


def test_refreshes_from_a_backup(staging: Staging) -> None:
    production = staging.production
    files = sorted(production.folder.rglob('*'))
    assert 'would become a staging copy' in succeeds(*staging.command(), '-n')
    assert staging.mark() is None
    assert 'would become a staging copy' in succeeds(*staging.command())
    assert staging.contents() == production.contents()
    summary = staging.cluster.ctl('print', 'summary')[0]
    assert 'a copy of %s, refreshed at 2' % production.folder in summary
    staging.edit()
    said = succeeds(*staging.command(), '--no-history', '--no-blobs')
    assert 'would be replaced' in said and 'erasing cluster test' in said
    assert 'resuming' not in said
    assert staging.contents()[2][2] == b''
    succeeds(*staging.command(), '--at', hex(staging.first))
    assert staging.contents() == staging.earlier
    assert sorted(production.folder.rglob('*')) == files
    assert staging.cluster.ctl('set', 'staging', 'false')[1] == 0
    staging.crash()
    assert 'is not marked' in fails(*staging.command())
    assert "the source's own cluster" in fails(
        '--restore', production.folder, '--refresh', '-y', *address(production.cluster))


@pytest.mark.release
@pytest.mark.parametrize('options', [(), ('--no-history',)])
@pytest.mark.parametrize('pattern', ['*.neobackup', 'blobs/*/*'])
def test_a_damaged_backup_erases_nothing(staging: Staging, pattern: str,
                                         options: tuple[str, ...]) -> None:
    succeeds(*staging.command())
    before = staging.edit()
    for path in staging.production.folder.glob(pattern):
        data = bytearray(path.read_bytes())
        data[100] ^= 1
        path.chmod(0o600)
        path.write_bytes(data)
    fails(*staging.command(), *options)
    assert not staging.mark()['unfinished']
    assert staging.contents() == before


@pytest.mark.release
@pytest.mark.parametrize('options', [(), ('--no-history',)])
def test_a_large_blob_is_verified_to_its_end(staging: Staging, options: tuple[str, ...]) -> None:
    production = staging.production
    succeeds(*staging.command())
    before = staging.edit()
    production.commit({}, {2: random.Random(0).randbytes(9 * MiB)})
    production.back_up()
    path = max(production.folder.glob('blobs/*/*'), key=lambda path: path.stat().st_size)
    data = bytearray(path.read_bytes())
    data[-1000] ^= 1
    path.chmod(0o600)
    path.write_bytes(data)
    said = fails(*staging.command(), *options)
    assert path.name in said and 'erasing' not in said
    assert staging.contents() == before


@pytest.mark.release
def test_an_unfinished_refresh_is_hidden_and_resumes(staging: Staging) -> None:
    succeeds(*staging.command(), '--at', hex(staging.first))
    staging.leave_unfinished()
    staging.crash()
    with pytest.raises(ClusterUnavailable, match='refresh of this staging copy has not finished'):
        staging.cluster.client(read_only=True, wait_timeout=.5).lastTransaction()
    said = succeeds(*staging.command())
    assert 'resuming' in said and 'would be replaced' not in said
    assert staging.contents() == staging.production.contents()
    staging.leave_unfinished()
    assert 'starting over' in succeeds(*staging.command(), '--at', hex(staging.first))
    assert staging.contents() == staging.earlier
    staging.leave_unfinished()
    status, said = staging.migrate(*staging.exported())
    assert status == 0 and 'resuming' not in said


@pytest.mark.release
def test_a_backup_of_staging_protects_it_and_has_no_mark(staging: Staging, tmp_path: Path) -> None:
    succeeds(*staging.command())
    succeeds(tmp_path / 'of-staging', *address(staging.cluster))
    words = advised(fails(*staging.command()), 'needs that no more, run `neoctl retire %s`')
    said, status = staging.cluster.ctl(*words, '--force')       # the backup has only just run
    assert status == 0, said
    succeeds(*staging.command())
    staging.cluster.ctl('truncate', '0x0', '-y')
    succeeds('--restore', tmp_path / 'of-staging', *address(staging.cluster))
    assert 'is not marked' in fails(*staging.command())


@pytest.mark.release
@pytest.mark.parametrize('options', [(), ('--no-history',)])
def test_neomigrate(staging: Staging, tmp_path: Path, options: tuple[str, ...]) -> None:
    production = staging.production
    for source in staging.exported(), (uri_of(production.cluster, tmp_path),):
        status, said = staging.migrate(*source, *options)
        assert status == 0, said
        assert staging.contents() == production.contents()
        assert staging.mark()['source'] == source[0]
        before = staging.edit()
        assert staging.migrate(*source, *options, '-n')[0] == 0
    assert "source's own" in staging.migrate(uri_of(staging.cluster, tmp_path), *options)[1]
    FileStorage(str(tmp_path / 'empty.fs')).close()
    assert 'nothing was changed' in staging.migrate(tmp_path / 'empty.fs', *options)[1]
    for path in tmp_path.glob('Data.fs.b/**/*.blob'):
        path.unlink()
    assert staging.migrate(tmp_path / 'Data.fs', '-b', tmp_path / 'Data.fs.b', *options)[0] == 1
    assert staging.contents() == before


@pytest.mark.release
def test_the_last_moment(staging: Staging) -> None:
    cluster = staging.cluster
    path, _, blobs = staging.exported()

    def prepare(stop: Callable[[], bool]) -> None:
        staging.wait_until_unused()
        console = Console('test', Progress(io.StringIO()), stop, print, print, print, print)
        opened = OpenStorage('cluster ' + cluster.name,
                             WorkerStorage(cluster.masters, cluster.name))
        with closing(ClusterTarget(opened, console, cluster.masters)) as target:
            Refresh(console).prepare(FileSource(path, blobs, Plan(), console), target)

    def empty() -> bool:
        return bool(cluster.ctl('truncate', '0x0', '-y')[1])

    def edit() -> bool:
        staging.edit()
        staging.leave_unfinished()
        wait_for(lambda: [node.kind for node in cluster.ask(DescribeCluster()).nodes].count(
            NodeKind.CLIENT) == 1, 'one client')
        return False

    assert staging.migrate(path, '-b', blobs)[0] == 0
    with pytest.raises(Declined):
        prepare(lambda: True)
    with pytest.raises(MigrationError, match='has changed meanwhile'):
        prepare(edit)
    assert cluster.ctl('resume', '--accept-data', '-y')[1] == 0
    assert sorted(staging.contents()) == [0, 1, 2, 7]
    with pytest.raises(MigrationError, match='has changed meanwhile'):
        prepare(empty)


@pytest.mark.release
def test_the_prefix_of_production_is_only_read(staging: Staging, tmp_path: Path) -> None:
    production, site = staging.production, Site(staging.cluster, tmp_path)
    theirs, ours = Store(production), Store(site)
    site.storage.close()
    with theirs, closing(theirs.client), ours, closing(ours.client):
        production.commit({}, {3: b'in the bucket'})
        production.back_up('--reference-blobs')
        theirs.requests.clear()
        succeeds(*staging.command())
        assert ours.key(b'in the bucket') and staging.contents() == production.contents()
        status, said = staging.migrate(uri_of(production.cluster, tmp_path))
        assert status == 0, said
        assert {method for method, _ in theirs.requests} <= {'GET', 'HEAD'}
        assert staging.contents() == production.contents()
        use_bucket(staging.cluster, theirs.client.bucket._replace(endpoint=theirs.endpoint))
        assert 'it shares s3://' in fails(*staging.command())


def test_only_a_resumed_refresh_starts_over() -> None:
    said: list[str] = []
    console = Console('test', Progress(io.StringIO()), bool, said.append, print, print, print)
    refresh = Refresh(console)
    assert not refresh.starts_over(Differ())
    refresh._has_resumed = True
    assert not refresh.starts_over(MigrationError('the source is away'))
    assert not said
    assert refresh.starts_over(Differ())


def test_the_database_of_a_storage_is_no_destination(single: Site, tmp_path: Path) -> None:
    path = tmp_path / 'storage.sqlite'
    path.write_bytes(b'SQLite format 3\0')
    status, said = run('-s', single.cluster.masters, '-c', 'test', '-d', path, main=neomigrate.main)
    assert status == 1 and 'is not a FileStorage, but an SQLite database' in said
    assert list(tmp_path.glob('storage.sqlite*')) == [path]


@pytest.mark.release
@pytest.mark.parametrize('removal', ['command', 'truncation'])
def test_copies_of_an_unmarked_cluster_can_be_continued(staging: Staging, tmp_path: Path,
                                                        removal: str) -> None:
    live, backup = staging.cluster, tmp_path / 'of-staging'
    succeeds(*staging.command())
    staging.edit()
    last = hex(live.describe().last_tid)
    staging.edit()
    succeeds(backup, *address(live))
    words = ('set', 'staging', 'false') if removal == 'command' else ('truncate', last, '-y')
    assert live.ctl(*words)[1] == 0
    assert 'diverged' not in succeeds(backup, *address(live))       # without a new commit
    with Cluster() as new:
        succeeds('--restore', backup, '--at', hex(staging.first), *address(new))
        succeeds('--restore', backup, '--at', last, '--branch', '1', *address(new))
        expected = staging.edit()
        status, said = run('-s', uri_of(live, tmp_path), '-d', new.masters, '-c', new.name,
                           main=neomigrate.main)
        assert status == 0, said
        with closing(new.client()) as storage:
            assert contents(storage, Site.OIDS) == expected


@pytest.mark.release
def test_an_unmarked_cluster_accepts_its_own_earlier_backup(staging: Staging,
                                                            tmp_path: Path) -> None:
    live, backup = staging.cluster, tmp_path / 'of-staging'
    succeeds(*staging.command())
    expected = staging.edit()
    succeeds(backup, *address(live))
    assert live.ctl('truncate', '0x0', '-y')[1] == 0
    succeeds('--restore', backup, '--at', hex(staging.first), *address(live))
    succeeds('--restore', backup, *address(live))
    assert staging.contents() == expected


@pytest.mark.release
def test_the_opposite_direction_is_refused(staging: Staging) -> None:
    production, cluster = staging.production, staging.production.cluster
    before = production.contents()
    succeeds(*staging.command())
    staging.edit()
    status, said = run('-s', uri_of(staging.cluster, production.directory), '-d', cluster.masters,
                       '-c', cluster.name, main=neomigrate.main)
    assert status == 1 and 'comes from a staging copy' in said
    backup = production.directory / 'of-staging'
    succeeds(backup, *address(staging.cluster))
    assert 'comes from a staging copy' in fails('--restore', backup, *address(cluster))
    assert production.contents() == before
    with Cluster() as new:
        succeeds('--restore', backup, *address(new))

"""What a copy job refuses, checks and reports, whatever its source and its target."""
import io
from collections.abc import Iterable, Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.FileStorage import FileStorage

from ...cli.console import Console
from ...cli.progress import Progress
from ...copying.endpoints import Batch, Destination, Gap
from ...copying.errors import Differ
from ...copying.filestorage.source import FileSource
from ...copying.filestorage.target import FileTarget
from ...copying.job import Job
from ...copying.plan import Plan, Verification
from ...copying.transfers.history import QUICK
from ...copying.transfers.witness import Misread
from ...history.errors import MigrationError
from ...protocol.types import Incomplete
from ...scripts.migration_report import print_report
from ..daemons import Cluster
from ..servers.mariadb import in_memory
from .databases import with_storage
from .endpoints import give_up
from .jobs import Deaf, copy_to_file


class Site:
    """Its root has a page, which is object 1."""

    def __init__(self, folder: Path) -> None:
        self.path, self.copy = folder / 'Data.fs', folder / 'Copy.fs'
        self.commit('page')

    def commit(self, name: str = 'news') -> None:
        with closing(ZODB.DB(str(self.path))) as db, db.transaction() as connection:
            connection.root()[name] = PersistentMapping()

    def commit_with_damage(self) -> None:
        """Make the only record of a new object look like the latest of the page."""
        self.commit()
        with closing(FileStorage(str(self.path), read_only=True)) as storage:
            place = storage._index[storage._index.maxKey()]
        for _ in range(8):              # ZODB checks the last five records when it opens a file
            self.commit()
        with self.path.open('r+b') as file:
            file.seek(place + 7)
            file.write(b'\1')
            file.seek(place + 23)       # a pointer that leads to no record hides it from the survey
            file.write(b'\1')


class Marked(FileTarget):
    """Records that it is incomplete, as a cluster does."""

    is_marked = False

    def mark(self, reason: Incomplete) -> None:
        self.is_marked = True

    def unmark(self, reason: Incomplete, last: int) -> None:
        self.is_marked = False


class Partial(FileSource):
    """Admits to a gap, after it has denied that `denials` times."""

    denials = 0
    is_backed_up = False

    def gap(self) -> Gap | None:
        self.denials -= 1
        return Gap('only a part', 'a part will not do') if self.denials < 0 else None

    def note_backup(self, last: int, age: float) -> None:
        self.is_backed_up = True


class Screen(Progress):
    latest = ''

    def status(self, line: str) -> None:
        self.latest = line


class Operator(Deaf):
    """Presses Ctrl-C as soon as the copy is said to be up to date."""

    def __init__(self) -> None:
        self.screen, self.warnings = Screen(io.StringIO()), list[str]()
        self.console = Console('test', self.screen, self, self.warnings.append, print, give_up,
                               print)

    def __call__(self) -> bool:
        return 'up to date' in self.screen.latest


class Run:
    """A job whose parts can be prepared before it runs, and examined afterwards."""

    def __init__(self, site: Site, kind: type[FileSource] = FileSource,
                 target_kind: type[Marked] = Marked, **wishes: Any) -> None:
        self.plan, self.operator = Plan(**wishes), Operator()
        self.source: Any = kind(str(site.path), None, self.plan, self.operator.console)
        self.destination = Destination(self._open, None)
        self._copy = str(site.copy)
        self._target_kind = target_kind

    def _open(self, spool: str) -> Marked:
        self.target = self._target_kind(self._copy, None, self.operator.console)
        return self.target

    def __call__(self) -> Any:
        with closing(self.source):
            return Job(self.source, self.destination, self.operator.console).run()


@pytest.fixture
def site() -> Iterator[Site]:
    """In memory, where an fsync costs nothing."""
    with TemporaryDirectory(dir=in_memory()) as directory:
        yield Site(Path(directory))


@pytest.mark.parametrize('denials', [0, 1], ids=['at-first', 'meanwhile'])
def test_the_copy_of_an_incomplete_source_is_incomplete(site: Site, denials: int) -> None:
    run = Run(site, Partial)
    run.source.denials = denials
    assert run().is_incomplete
    assert run.operator.warnings == ['only a part']
    assert run.target.is_marked and not run.source.is_backed_up


def test_an_incomplete_source_refreshes_nothing(site: Site) -> None:
    with pytest.raises(MigrationError, match='a part will not do'):
        Run(site, Partial, refresh=True)()
    assert not site.copy.exists()


def test_quick_checks_what_it_adds(site: Site) -> None:
    copy_to_file(site.path, site.copy)
    site.commit_with_damage()
    with pytest.raises(Misread, match='serves object 0x1 '):
        copy_to_file(site.path, site.copy, quick=True)


@pytest.mark.parametrize('wishes', [{'verification': Verification.FULL}, {'follow': True}],
                         ids=['verify', 'follow'])
def test_quick_does_not_shorten_the_check_of(site: Site, wishes: dict[str, Any]) -> None:
    site.commit_with_damage()
    copy_to_file(site.path, site.copy, verification=Verification.NONE)
    run = Run(site, quick=True, **wishes)
    with pytest.raises(Misread, match='serves object 0x1 '):
        run()
    assert run.target.is_marked         # although this run has written nothing


def test_quick_does_not_trust_an_unfinished_copy(site: Site) -> None:
    class Unfinished(Marked):
        def is_unfinished(self) -> bool:
            return True

    site.commit_with_damage()
    with closing(FileStorage(str(site.path))) as storage:
        for _ in range(QUICK):
            with_storage(storage, lambda txn: None)
    copy_to_file(site.path, site.copy, verification=Verification.NONE)
    with pytest.raises(Misread, match='serves object 0x1 '):
        Run(site, target_kind=Unfinished, quick=True)()


def test_another_client_commits_to_a_copy_without_history(site: Site) -> None:
    class Shared(Marked):
        def write(self, batches: Iterable[Batch]) -> Iterator[Batch]:
            yield from super().write(batches)
            with_storage(self.storage, lambda txn: None)

    run = Run(site, target_kind=Shared, history=False)
    with pytest.raises(Differ, match='another client has committed'):
        run()
    assert run.target.is_marked


def test_following_fails_if_the_source_does_not_come_to_rest(site: Site) -> None:
    class Busy(FileSource):
        def sync(self) -> None:
            site.commit()
            super().sync()

    run = Run(site, Busy, follow=True)
    with pytest.raises(MigrationError, match='is still being written to'):
        run()
    assert run.target.is_marked


@pytest.mark.parametrize('collects', [False, True])
def test_pack_gc_of_a_configuration_file(site: Site, tmp_path: Path, collects: bool) -> None:
    config = tmp_path / 'source.conf'
    config.write_text('<filestorage>\npath %s\npack-gc %s\n</filestorage>' % (site.path, collects))
    report = copy_to_file('zconfig:%s' % config, site.copy)
    assert any('`pack-gc false`' in text for text in report.dropped) != collects


@pytest.mark.release
def test_pack_gc_of_a_wrapped_cluster(tmp_path: Path) -> None:
    pytest.importorskip('zc.zlibstorage')
    config = tmp_path / 'source.conf'
    with Cluster() as cluster:
        ZODB.DB(cluster.client(pack_gc=False)).close()
        config.write_text('%%import neo.client\n%%import zc.zlibstorage\n<zlibstorage>\n'
                          '<NEOStorage>\nname %s\nmaster_nodes %s\n</NEOStorage>\n</zlibstorage>'
                          % (cluster.name, cluster.masters))
        report = copy_to_file('zconfig:%s' % config, tmp_path / 'Copy.fs')
    assert any('`pack-gc false`' in text for text in report.dropped)


@pytest.mark.parametrize('changes, expected', [
    ({'unchecked': ['1 object', '2 records']},
     'not checked as an application reads them: 1 object; 2 records\n'),
    ({'target_counts': 'more'}, 'more (the cause of the difference was not checked)\n'),
    ({'target_counts': 'more', 'has_surplus': True},
     'more (with what the source has since removed)\n'),
], ids=['unchecked', 'unexplained', 'surplus'])
def test_the_report_claims_only_what_was_seen(site: Site, capsys: pytest.CaptureFixture[str],
                                              changes: dict[str, Any], expected: str) -> None:
    report = copy_to_file(site.path, site.copy)
    print_report(report, None)
    assert 'not checked' not in capsys.readouterr().err
    print_report(replace(report, **changes), None)
    assert expected in capsys.readouterr().err

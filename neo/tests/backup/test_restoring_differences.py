"""A restore in place that copies only what differs, and verifies while the site runs."""
import io
import os
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from unittest.mock import patch

import pytest
from ZODB.utils import p64

from ...backup.source.connector import Connector
from ...cli.progress import Progress
from ...client.exception import ClusterUnavailable
from ...commands.base.connection import connection_by_file
from ...copying.console import Console, Stop
from ...copying.plan import Plan as Options
from ...protocol.limits import FREE_SPACE_RESERVE, MiB
from ...protocol.versions import NEO_2_7
from ...restoring.backups import Backups
from ...restoring.copier import Copier
from ...restoring.in_place.steps import WAITING, InPlaceRestore
from ...restoring.in_place.steps import Site as InstalledSite
from ...restoring.places import Access
from ...restoring.procedure import Plan
from ...restoring.resolve import Request
from ...scripts.neomigrate import INTERRUPTED
from .. import former
from ..advice import advised
from ..daemons import wait_for
from ..full_disk import SmallDisk
from ..zodb import old_programs
from .installation import Installation, Operator, damage, file_of, job_options, question_in, undoing
from .sites import Contents, address, succeeds

pytestmark = pytest.mark.release


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Installation]:
    with ExitStack() as stack:
        yield Installation(tmp_path, stack)


def roll_back_a_day(site: Installation) -> tuple[Contents, list[str]]:
    """Return the state that was left, and the options that bring it back."""
    site.commit(b'monday')
    site.back_up()
    site.commit(b'tuesday')
    today = site.contents()
    return today, undoing(site.restore_in_place())


def copies_in(site: Installation) -> int:
    with site.application().open().reading() as folder:
        return len({branch.copy for branch in folder.branches})


# -- appending ------------------------------------------------------------------------------------
@pytest.mark.parametrize('release', ['this', 'previous'])
def test_the_next_backup_only_adds_what_was_appended(site: Installation, release: str) -> None:
    def back_up() -> None:
        if release == 'this':
            site.back_up()
            return
        status, said = old_programs.run(former.Releases(NEO_2_7), site.cluster,
                                        'neo.scripts.neobackup', site.folder,
                                        *address(site.cluster))
        assert status == 0 and 'diverged' not in said, said

    today, undo = roll_back_a_day(site)
    site.commit(b'on the other timeline')
    assert '1 transaction added' in site.restore_in_place(*undo)
    assert site.contents() == today
    back_up()
    assert site.application().restored() == today
    site.commit(b'wednesday')
    back_up()
    assert site.application().restored() == site.contents() and copies_in(site) == 1
    assert 'equals cluster' in succeeds('--check', site.folder, '-f', site.conf)


def test_an_interrupted_append_keeps_everybody_out_and_resumes(site: Installation) -> None:
    today, undo = roll_back_a_day(site)
    blob = file_of(site, b'tuesday')
    intact = blob.read_bytes()
    said = site.restore_in_place(*undo, status=1, meanwhile=lambda: damage(blob))
    assert 'has not finished' in said
    assert said.index('To undo') < said.index('truncating the cluster')
    with pytest.raises(ClusterUnavailable, match='a restore has not finished'):
        site.cluster.client(wait_timeout=.3)
    blob.write_bytes(intact)
    said = site.restore_in_place()
    assert 'would continue' in question_in(said) and '1 transaction added' in said
    assert site.contents() == today


def test_a_tid_that_has_returned_with_other_data_is_not_common(site: Installation) -> None:
    today, undo = roll_back_a_day(site)
    tid, _, _ = today[0]
    site.application().commit({0: b'other data'}, tid=tid)
    said = site.restore_in_place(*undo)
    assert 'erased' in question_in(said) and site.contents() == today


def test_a_pack_of_the_history_to_restore_leads_to_an_erasure(site: Installation) -> None:
    monday = site.commit(b'monday')
    site.back_up()
    site.commit(b'tuesday')
    site.application().pack()
    site.commit(b'wednesday')
    today = site.contents()
    undo = undoing(site.restore_in_place('--at=%#x' % monday))
    assert 'erased' in question_in(site.restore_in_place(*undo))
    assert site.contents() == today


def test_a_saved_cache_notices_what_was_appended(site: Installation) -> None:
    def cached() -> bytes:
        with closing(site.cluster.client(client='zope', var=str(site.directory))) as storage:
            wait_for(storage._cache_file._loaded.is_set, 'the cache is loaded')
            return bytes(storage.load(p64(0))[0])

    _, undo = roll_back_a_day(site)
    assert cached() == b'monday'
    redo = undoing(site.restore_in_place(*undo))
    assert cached() == b'tuesday'
    site.restore_in_place(*redo)
    site.commit(b'on the other timeline')
    assert cached() == b'on the other timeline'
    site.restore_in_place(*undo)
    assert cached() == b'tuesday'


def test_a_primary_of_the_previous_release_erases(tmp_path: Path) -> None:
    with ExitStack() as stack:
        site = Installation(tmp_path, stack)
        site.replace(spawn=former.Releases(NEO_2_7))
        today, undo = roll_back_a_day(site)
        assert 'erased' in question_in(site.restore_in_place(*undo))
        assert site.contents() == today


# -- while the site runs --------------------------------------------------------------------------
class Watched:
    """Runs the procedure as a program of its own would, and acts when it waits."""

    listing = '--list'

    def __init__(self, site: Installation, when_waiting: Callable[[], object]) -> None:
        self.said: list[str] = []
        self.plans: list[Plan] = []
        self._site = site
        self._when_waiting = when_waiting

    def restore(self, request: Request, pause: Callable[[], ExitStack] | None = None) -> None:
        site = self._site
        console = Console('test', Progress(io.StringIO()), Deaf(), self.show, self.show, print,
                          print)
        installed = InstalledSite(site.location, connection_by_file(str(site.conf)),
                                  Connector('test', site.cluster.masters, {}), pause_backup=pause)
        with closing(Backups(Access(), console)) as backups:
            copier = Copier(request, Options(), backups, self, console)
            InPlaceRestore(installed, copier, None, wait=60).run(self.plans.append)

    def show(self, line: str) -> None:
        self.said.append(line)
        if line.startswith(WAITING.partition('(')[0]):
            self._when_waiting()
            self._site.cluster.close_clients()

    def restoring(self, location: str, branch: int, tid: int | None = None,
                  state_only: bool = False) -> str:
        return 'the command'

    def opening(self, location: str) -> str:
        return location

    def undoing(self) -> list[str]:
        plan, = self.plans
        assert plan.undoing is not None
        return ['--at=%#x' % plan.undoing.point.tid, '--branch=%d' % plan.undoing.point.branch]


class Deaf(Stop):

    def listen(self) -> None:
        """Leave the signals to pytest."""


@pytest.mark.parametrize('packs', [False, True])
def test_what_happens_during_the_wait_is_noticed(site: Installation, packs: bool) -> None:
    def go_on() -> None:
        site.commit(b'during-the-wait')
        if packs:
            site.application().pack()
        present.update(site.contents())

    site.commit(b'monday')
    last_night = site.contents()
    site.back_up()
    site.commit(b'mistake')
    present: Contents = {}
    watched = Watched(site, go_on)
    watched.restore(Request())
    assert ('erased' in watched.plans[0].risks[0]) == packs
    assert '2 transactions would be removed' in watched.plans[0].risks[1] or packs
    assert site.contents() == last_night
    site.restore_in_place(*watched.undoing())
    assert site.contents() == present


def test_the_wait_has_a_limit_and_keeps_the_default(site: Installation) -> None:
    site.commit(b'monday')
    last_night = site.contents()
    site.back_up()
    site.commit(b'mistake')
    assert 'backing up' not in site.job('--in-place', status=1)
    said = site.job('--in-place', '--wait=0.01', status=1)
    assert 'stop the applications now' in said and 'applications are connected' in said
    with patch('sys.stdin', Operator(agrees=False, meanwhile=None)):    # neoctl has exited
        site.job('--in-place', '--wait=inf', status=INTERRUPTED)
    site.commit(b'the site goes on')
    site.restore_in_place()
    assert site.contents() == last_night


def test_a_continuous_backup_runs_until_the_last_one(site: Installation) -> None:
    @contextmanager
    def pause() -> Iterator[None]:
        assert present and not following.done()
        stop.set()
        following.result()
        yield

    def go_on() -> None:
        site.commit(b'during-the-wait')
        present.update(site.contents())

    monday = site.commit(b'monday')
    wanted = site.contents()
    site.back_up()
    site.commit(b'mistake')
    present: Contents = {}
    stop = threading.Event()
    with ThreadPoolExecutor(1) as executor:
        following = executor.submit(site.application().follow_with, stop.is_set)
        try:
            wait_for(lambda: len(site.application().files()) > 1, 'the backup follows')
            watched = Watched(site, go_on)
            watched.restore(Request((monday, monday)), pause)
        finally:
            stop.set()
    assert site.contents() == wanted
    site.restore_in_place(*watched.undoing())
    assert site.contents() == present


# -- room -----------------------------------------------------------------------------------------
def test_one_state_is_offered_if_the_next_backup_would_not_fit(tmp_path: Path) -> None:
    with closing(SmallDisk(tmp_path / 'disk', FREE_SPACE_RESERVE + 400 * MiB)) as disk, \
            ExitStack() as stack:
        site = Installation(Path(disk.folder), stack)
        site.replace(databases=[disk.folder + '/storage.sqlite'])
        for _ in range(8):
            for oid in range(10):
                site.application().commit({oid: os.urandom(2 * MiB)})
            wanted = site.contents()
            site.commit(b'mistake')
            site.back_up()
            site.application().pack()
        present = site.contents()
        at = '--at=%#x' % wanted[9][0]
        refusal = site.restore_in_place(at, status=1)
        assert 'the next backup' in refusal and site.contents() == present

        words = advised(refusal, '`neoctl restore --in-place %s`')
        said = site.restore_in_place(*job_options(words))
        assert 'without its history' in question_in(said) and site.contents() == wanted
        site.back_up()
        assert '--no-history' in undoing(said)
        site.restore_in_place(*undoing(said))
        assert site.contents() == present

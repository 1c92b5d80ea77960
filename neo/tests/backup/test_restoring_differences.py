"""A restore in place that copies only what differs, and verifies while the site runs."""
import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from ZODB.utils import p64

from ...backup.access import Access
from ...backup.store.errors import BackupError
from ...client.exception import ClusterUnavailable
from ...cluster.table.cluster_version import PREVIOUS
from ...copying.filestorage.target import RestoredFile
from ...copying.plan import Plan as Options
from ...local.process import Process
from ...protocol.limits import FREE_SPACE_RESERVE, MiB
from ...restoring.backups import Backups
from ...restoring.copier import Copier
from ...restoring.request import RestoreRequest
from ...restoring.resolve import Request
from .. import former
from ..advice import advised
from ..daemons import wait_for
from ..full_disk import SmallDisk
from ..locations import located
from .installation import Installation, damage, file_of, options_in, question_in, undoing
from .sites import Contents, address, succeeds
from .watched import Watched, console_for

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
        old = Process('old', 'neo.scripts.neobackup', [site.folder, *address(site.cluster)],
                      site.cluster.directory, former.Releases()).start()
        assert old.wait() == 0 and 'diverged' not in old.log(), old.log()

    if release == 'previous':
        site.replace(cluster_version=PREVIOUS)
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


def test_one_state_does_not_continue_an_interrupted_append(site: Installation) -> None:
    today, undo = roll_back_a_day(site)
    blob = file_of(site, b'tuesday')
    intact = blob.read_bytes()
    site.restore_in_place(*undo, status=1, meanwhile=lambda: damage(blob))
    blob.write_bytes(intact)
    assert 'start over' in question_in(site.restore_in_place('--no-history'))
    assert site.contents() == today


def test_an_earlier_undoing_lacks_the_commits_since(site: Installation) -> None:
    roll_back_a_day(site)
    last = site.commit(b'wednesday')
    present = site.contents()
    said = site.restore_in_place('--at=%#x' % last, '--no-history')
    site.restore_in_place(*undoing(said))
    assert site.contents() == present


def test_an_append_searches_only_for_the_blobs_that_it_adds(site: Installation) -> None:
    monday = site.commit(b'monday')
    tuesday = site.commit(b'tuesday')
    wednesday = site.commit(b'wednesday')
    site.back_up()
    file_of(site, b'tuesday').unlink()
    console = console_for(print)
    empty = RestoredFile(str(site.directory / 'Data.fs'), None, console, str(site.directory))
    with closing(empty), closing(Backups(Access(), console)) as backups:
        branch, = backups.directory(located(site.location)).branches
        blobs = Copier(RestoreRequest(), backups, None, console).blob_search(located(site.location))
        blobs.begin(branch, wednesday, empty, needs_all=True, kept=tuesday)
        with pytest.raises(BackupError, match='--lost-blobs'):
            blobs.begin(branch, wednesday, empty, needs_all=True, kept=monday)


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


# -- while the site runs --------------------------------------------------------------------------
def test_the_undoing_is_verified_before_the_site_stops(site: Installation) -> None:
    """Damage shows what is read only afterwards."""
    monday = site.commit(b'monday')
    site.commit(b'mistake')
    site.back_up()
    watched = Watched(site, when_waiting=lambda: damage(file_of(site, b'mistake')))
    watched.restore(Request((monday, monday)))
    assert watched.undoing()


def test_a_lost_blob_of_the_undoing_is_remembered_during_the_wait(site: Installation) -> None:
    monday = site.commit(b'monday')
    site.commit(b'mistake')
    site.back_up()
    damage(file_of(site, b'mistake'))
    watched = Watched(site, when_waiting=lambda: None)
    watched.options = Options(lost_blobs=True)
    watched.restore(Request((monday, monday)))
    plan, = watched.plans
    assert watched.has_waited and plan.undoing is None


def test_the_default_survives_a_command_that_dies_after_its_backup(site: Installation) -> None:
    """The backup has reported to the cluster, but the command has not noted that it was its own."""
    def back_up_and_die() -> None:
        site.back_up()
        raise SystemExit

    site.commit(b'monday')
    last_night = site.contents()
    site.back_up()
    site.commit(b'mistake')
    watched = Watched(site, when_waiting=lambda: site.commit(b'meanwhile'))
    watched.before_backup = back_up_and_die
    with pytest.raises(SystemExit):
        watched.restore(Request())
    said = site.restore_in_place()
    assert site.contents() == last_night, said


def test_the_wait_has_a_limit_and_keeps_the_default(site: Installation) -> None:
    site.commit(b'monday')
    last_night = site.contents()
    site.back_up()
    site.commit(b'mistake')
    assert 'backing up' not in site.restore_in_place(status=1, stops_applications=False)
    said = site.restore_in_place('--wait=0.01', status=1, stops_applications=False)
    assert 'stop the applications now' in said and 'applications are connected' in said
    site.commit(b'the site goes on')
    site.restore_in_place()
    assert site.contents() == last_night


def test_a_continuous_backup_runs_until_the_last_one(site: Installation) -> None:
    def pause() -> None:
        assert present
        follower.signal(signal.SIGTERM)     # `stop` would wait for the greeting of a daemon
        follower.wait()

    def go_on() -> None:
        site.commit(b'during-the-wait')
        present.update(site.contents())

    monday = site.commit(b'monday')
    wanted = site.contents()
    site.back_up()
    site.commit(b'mistake')
    present: Contents = {}
    follower = site.cluster.process('backup', 'neo.scripts.neobackup', site.folder,
                                    *address(site.cluster), '--follow')
    wait_for(lambda: len(list(site.folder.glob('*.neobackup'))) > 1, 'the backup follows')
    watched = Watched(site, go_on)
    watched.restore(Request((monday, monday)), pause)
    assert site.contents() == wanted
    site.restore_in_place(*watched.undoing())
    assert site.contents() == present


# -- room -----------------------------------------------------------------------------------------
def test_what_fits_only_in_place_of_the_present_data_is_not_appended(tmp_path: Path) -> None:
    def fill(megabytes: int) -> None:
        for _ in range(megabytes):
            site.application().commit({1: os.urandom(MiB)})

    with closing(SmallDisk(tmp_path / 'disk', FREE_SPACE_RESERVE + 80 * MiB)) as disk, \
            ExitStack() as stack:
        site = Installation(tmp_path, stack)
        site.replace(databases=[disk.folder + '/storage.sqlite'])
        site.commit(b'monday')
        site.back_up()
        fill(20)
        today = site.contents()
        undo = undoing(site.restore_in_place())
        fill(60)
        wait_for(lambda: 'erased' in question_in(site.restore_in_place(*undo, agrees=False)),
                 'the storage has measured its disk')
        assert 'added' not in site.restore_in_place(*undo).partition('is restored')[2]
        assert site.contents() == today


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
        said = site.restore_in_place(*options_in(words))
        assert 'without its history' in question_in(said) and site.contents() == wanted
        site.back_up()
        assert '--no-history' in undoing(said)
        site.restore_in_place(*undoing(said))
        assert site.contents() == present

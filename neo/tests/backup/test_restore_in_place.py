"""The steps of a restore in place, on real clusters."""
import os
import shutil
import sqlite3
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from ...backup.store.directory import Directory
from ...backup.store.file_format import LOST_RECORD, Loss
from ...client.exception import ClusterUnavailable
from ...cluster.ids import moment, tid_text
from ...cluster.monitoring import health
from ...protocol.limits import FREE_SPACE_RESERVE, MiB
from ...protocol.packets import DescribeCluster, SetPolicy
from ...restoring.in_place import site_backup
from ...restoring.resolve import Request
from ..advice import advised
from ..daemons import wait_for
from ..full_disk import SmallDisk
from .handmade import add, corrupt, summary
from .installation import Installation, damage, file_of, options_in, question_in, restore, undoing
from .sites import Contents, Site, contents, fails, succeeds
from .test_losses import standby_of
from .watched import Watched


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Installation]:
    with ExitStack() as stack:
        yield Installation(tmp_path, stack)


def have_a_bad_day(site: Installation, packs: bool = False) -> tuple[Contents, Contents]:
    """Return the state of last night's backup, and the present one."""
    site.commit(b'monday')
    site.commit(b'tuesday')
    last_night = site.contents()
    site.back_up()
    site.commit(b'mistake')
    if packs:
        site.back_up()
        site.application().pack()
    return last_night, site.contents()


def at(state: Contents) -> str:
    tid, _, _ = state[0]
    return '--at=%#018x' % tid


def test_going_back_to_last_night_and_forth_again(site: Installation) -> None:
    last_night, today = have_a_bad_day(site)
    assert '1 transaction would be removed' in site.restore_in_place('--dry-run')
    assert 'rolled back to' in question_in(site.restore_in_place(agrees=False))
    assert site.contents() == today

    # The backup of the declined run must not have become "last night".
    refusal = fails('--restore', site.folder, '-f', site.conf)
    words = advised(refusal, 'a neoserver, run `neoctl restore --in-place`')
    said = site.restore_in_place(*options_in(words))
    assert '1 transaction would be removed' in question_in(said) and 'can be undone' in said
    assert 'The backup now ends later, at ' + tid_text(today[0][0]) in question_in(said)
    assert site.contents() == last_night
    again = site.restore_in_place()
    assert 'already has that state' in again and undoing(again) == undoing(said)

    site.back_up()
    assert '1 transaction added' in site.restore_in_place(*undoing(said))
    assert site.contents() == today
    assert 'already has that state' in site.restore_in_place(*undoing(said))
    assert 'diverged' not in site.back_up()
    assert site.cluster.ask(DescribeCluster()).staging is None


@pytest.mark.release
def test_a_later_backup_moves_the_default(site: Installation) -> None:
    last_night, _ = have_a_bad_day(site)
    tid, _, _ = last_night[0]
    site.restore_in_place('--at=%#018x' % (tid - 1), agrees=False)
    assert 'would restore ' + tid_text(tid) in site.restore_in_place('--dry-run')
    assert 'no branch 2' in site.restore_in_place('--branch=2', '--dry-run', status=1)
    site.commit(b'wednesday')
    wednesday = site.contents()
    site.back_up()
    site.commit(b'thursday')
    site.restore_in_place()
    assert site.contents() == wednesday


@pytest.mark.release
def test_a_night_without_commits_moves_the_default_once_the_site_goes_on(
        site: Installation) -> None:
    def default() -> str:
        return site.restore_in_place('--dry-run').partition('would restore ')[2]

    last_night, _ = have_a_bad_day(site)
    site.restore_in_place(agrees=False)
    evening = site.commit(b'evening')
    assert default().startswith(tid_text(last_night[0][0]))
    site.restore_in_place(agrees=False)
    site.back_up()
    assert default().startswith(tid_text(last_night[0][0]))
    site.commit(b'next day')
    assert default().startswith(tid_text(evening))


@pytest.mark.release
def test_a_time_after_the_last_backup_is_found_in_the_new_one(site: Installation) -> None:
    _, today = have_a_bad_day(site)
    site.commit(b'worse')
    assert 'first back up' in site.restore_in_place(at(today), '--dry-run')
    future = '--at=%d' % (time.time() + 3600)
    site.restore_in_place(at(today))
    assert site.contents() == today
    assert 'is in the future' in site.restore_in_place(future, status=1)


def test_a_time_after_a_restore_needs_no_backup_in_between(site: Installation) -> None:
    site.commit(b'monday')
    site.back_up()
    site.commit(b'mistake')
    site.restore_in_place()
    site.commit(b'tuesday')
    wanted = site.contents()
    then = moment(int(site.application().idle_moment(), 16))
    site.commit(b'another mistake')
    said = site.restore_in_place('--at=%s' % then)
    assert site.contents() == wanted, said


@pytest.mark.release
@pytest.mark.parametrize('packs', [False, pytest.param(True, marks=pytest.mark.release)])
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


@pytest.mark.release
def test_a_packed_point_is_restored_and_nobody_sees_a_part_of_it(site: Installation) -> None:
    last_night, today = have_a_bad_day(site, packs=True)
    blob = file_of(site, b'tuesday')
    intact = damage(blob)
    assert 'Nothing was changed' in site.restore_in_place(at(last_night), status=1)
    assert site.contents() == today

    blob.write_bytes(intact)
    said = site.restore_in_place(at(last_night), status=1, meanwhile=lambda: damage(blob))
    assert 'has not finished' in said
    with pytest.raises(ClusterUnavailable, match='a restore has not finished') as refusal:
        site.cluster.client(wait_timeout=.3)
    repeat = advised(str(refusal.value), 'If `neoctl restore --in-place`')
    assert advised(' '.join(health.advice(site.cluster.describe())),
                   'same goes for `neoctl restore --in-place`') == repeat

    blob.write_bytes(intact)
    said = site.restore_in_place(*options_in(repeat))
    assert 'would continue' in question_in(said) and 'is restored and compared' in said
    assert site.contents() == last_night
    assert not site.cluster.ctl(*advised(said, 'the site. Then run `neoctl resume`'), '-y')[1]
    site.restore_in_place(*undoing(said))
    assert site.contents() == today


@pytest.mark.release
@pytest.mark.parametrize('change', ["UPDATE trans SET description = 'other'", 'DELETE FROM trans'])
def test_damaged_metadata_of_a_later_commit(site: Installation, change: str) -> None:
    last_night, _ = have_a_bad_day(site)
    site.stop_applications()
    storage, = site.cluster.storages
    storage.stop()
    with closing(sqlite3.connect(site.cluster.database(1))) as database, database:
        database.execute(change + ' WHERE tid = (SELECT MAX(tid) FROM trans)')
    storage.start()
    site.cluster.wait_running()
    loss = question_in(site.restore_in_place())
    assert 'all transactions after' in loss and 'CANNOT BE UNDONE' in loss
    assert site.contents() == last_night


@pytest.mark.release
def test_a_time_at_night_resumes(site: Installation) -> None:
    site.commit(b'monday')
    night = '--at=%#018x' % (site.commit(b'tuesday') + 1)
    last_night = site.contents()
    site.back_up()
    site.commit(b'mistake')
    site.application().pack()
    blob = file_of(site, b'tuesday')
    intact = blob.read_bytes()
    site.restore_in_place(night, status=1, meanwhile=lambda: damage(blob))
    blob.write_bytes(intact)
    assert 'would continue' in question_in(site.restore_in_place(night))
    assert site.contents() == last_night


@pytest.mark.release
def test_a_restore_resumes_after_its_own_backup_has_forked(site: Installation) -> None:
    def restart(change_disk: Callable[[], object]) -> None:
        site.stop_applications()
        site.cluster.stop()
        change_disk()
        site.cluster.start()
        site.cluster.wait_running()

    database = site.cluster.database(1)
    old_disk = site.directory / 'old'
    site.commit(b'monday')
    restart(lambda: shutil.copy(database, old_disk))
    site.commit(b'tuesday')
    last_night = site.contents()
    site.back_up()
    restart(lambda: shutil.copy(old_disk, database))
    site.commit(b'on the old disk')
    blob = file_of(site, b'tuesday')
    intact = blob.read_bytes()
    site.restore_in_place(at(last_night), status=1, meanwhile=lambda: damage(blob))
    blob.write_bytes(intact)
    assert 'would continue' in question_in(site.restore_in_place(at(last_night)))
    assert site.contents() == last_night


@pytest.mark.release
@pytest.mark.parametrize('backs_up', [False, True])
def test_a_finished_restore_keeps_its_undo(site: Installation, backs_up: bool) -> None:
    """The operator's connection may be lost, and the last lines with it."""
    last_night, _ = have_a_bad_day(site, packs=True)
    undo = undoing(site.restore_in_place(at(last_night)))
    if backs_up:
        site.back_up()
    for _ in range(2):
        assert undoing(site.restore_in_place(at(last_night))) == undo


@pytest.mark.release
@pytest.mark.parametrize('is_new', [False, True])
def test_the_backup_directory_is_lost(site: Installation, is_new: bool) -> None:
    last_night, _ = have_a_bad_day(site)
    copy = site.folder.rename(site.directory / 'copy')
    if is_new:
        site.replace()
    site.restore_in_place('--from', str(copy))
    assert site.contents() == last_night


def test_a_commit_during_the_question_is_kept(site: Installation) -> None:
    have_a_bad_day(site)

    def commit() -> None:
        with pytest.raises(BlockingIOError), \
                Directory(str(site.folder)).medium.coordination.removing():
            pass                        # nothing can expire meanwhile
        site.commit(b'late')
        site.cluster.close_clients()
    assert 'has changed meanwhile' in site.restore_in_place(status=1, meanwhile=commit)
    assert site.contents()[0][1] == b'late'
    assert 'applications are connected' in site.restore_in_place(status=1, stops_applications=False)


@pytest.mark.release
def test_the_loss_is_named_if_the_present_data_cannot_be_saved(
        site: Installation, monkeypatch: pytest.MonkeyPatch) -> None:
    last_night, _ = have_a_bad_day(site)
    monkeypatch.setattr(site_backup, 'BUSY', 0)
    with site.application().open().alone():
        assert 'another neobackup is using' in site.restore_in_place(status=1)

    site.back_up()
    damage(file_of(site, b'mistake'))
    for options in (), ('--lost-blobs',):
        loss = question_in(site.restore_in_place(at(last_night), *options, agrees=False))
        assert 'CANNOT BE UNDONE' in loss and 'so this can be undone' not in loss

    (site.folder / 'lock').unlink()
    (site.folder / 'lock').mkdir()
    said = site.restore_in_place(at(last_night))
    assert 'the backup has failed' in question_in(said) and 'To undo' not in said
    assert site.contents() == last_night


def test_a_lost_disk(site: Installation) -> None:
    last_night, _ = have_a_bad_day(site)
    site.replace()
    site.commit(b'a new site')
    new_site = site.contents()
    said = site.restore_in_place()
    assert 'any of its transactions' in question_in(said)
    assert site.contents() == last_night
    earlier, = site.folder.glob('earlier-*')
    assert str(earlier) in said and 'nothing is damaged' in succeeds('--check', earlier)

    site.replace()                      # before the first backup of that cluster
    assert 'this empty cluster' in question_in(site.restore_in_place())
    assert site.contents() == last_night
    site.back_up()
    site.restore_in_place(*undoing(said))
    assert site.contents() == new_site


@pytest.mark.release
def test_an_interrupted_move_of_the_old_backup_is_completed(site: Installation) -> None:
    last_night, _ = have_a_bad_day(site)
    site.replace()
    site.restore_in_place()
    earlier, = site.folder.glob('earlier-*')
    names = sorted(os.listdir(earlier))
    moving = earlier.rename(str(earlier).replace('earlier-', 'moving-'))
    for path in moving.glob('*.neobackup'):
        path.rename(site.folder / path.name)
    assert not undoing(site.restore_in_place())
    assert sorted(os.listdir(earlier)) == names and site.contents() == last_night
    site.back_up()


def test_an_unfit_backup_is_refused_or_named_before_the_erasure(site: Installation) -> None:
    def attempt(name: str, *options: str, status: int = 0) -> str:
        source = '--from=%s' % (site.directory / name)
        return site.restore_in_place(source, *options, agrees=False, status=status)

    for name, file in [('foreign', summary(0, 10, cluster='other')),
                       ('lossy', summary(0, 10, losses=(Loss(5, LOST_RECORD, 1),))),
                       ('partial', summary(0, 10, incomplete_after=5)),
                       ('damaged', summary(0, 10))]:
        with Directory(str(site.directory / name)).writing() as folder:
            add(folder, file)
            if name == 'damaged':
                corrupt(folder, file.name)
    assert 'is a backup of cluster other' in attempt('foreign', status=1)
    assert 'Use --lost-blobs' in attempt('lossy', status=1)
    assert 'lost: object 0x1' in question_in(attempt('lossy', '--lost-blobs'))
    assert 'cannot connect afterwards' in question_in(attempt('partial', '--at=0x6'))
    assert 'Nothing was changed' in attempt('damaged', '--at=0x6', status=1)
    later = attempt('lossy', '--lost-blobs', '--at=0x20')
    assert 'does not have the requested time' in question_in(later)


@pytest.mark.release
def test_a_restore_resumes_from_its_own_source_and_point(site: Installation) -> None:
    site.commit(b'monday')
    wanted = site.contents()
    site.back_up()
    blob = file_of(site, b'monday').relative_to(site.folder)
    mirror = site.folder.rename(site.directory / 'mirror')
    site.folder.mkdir()
    intact = (mirror / blob).read_bytes()
    site.replace()
    site.restore_in_place('--from=%s' % mirror, status=1, meanwhile=lambda: damage(mirror / blob))
    (mirror / blob).write_bytes(intact)

    kept = mirror.rename(site.directory / 'kept')
    with Directory(str(mirror)).writing() as folder:
        add(folder, summary(0, 10))
    assert 'no longer has the state' in site.restore_in_place(status=1)
    shutil.rmtree(mirror)
    kept.rename(mirror)
    site.restore_in_place()
    assert site.contents() == wanted


@pytest.mark.release
def test_automatic_packs_wait_for_the_answer(site: Installation) -> None:
    def allow_packs() -> None:
        site.cluster.ask(SetPolicy('keep-history', 0))
        wait_for(lambda: 'the import by' in site.cluster.ctl('print', 'summary')[0], 'the hold')

    have_a_bad_day(site)
    site.restore_in_place(agrees=False, meanwhile=allow_packs)


@pytest.mark.release
def test_history_that_does_not_fit_is_refused(tmp_path: Path) -> None:
    def attempt(site: Installation) -> str:
        return site.restore_in_place(agrees=False, status=None)

    with closing(SmallDisk(tmp_path / 'disk', FREE_SPACE_RESERVE + 20 * MiB)) as disk, \
            ExitStack() as stack:
        site = Installation(tmp_path, stack)
        for _ in range(3):
            site.application().commit({0: b'root'}, {1: os.urandom(10 * MiB)})
        site.back_up()
        site.replace(databases=[disk.folder + '/storage.sqlite'])
        site.commit(b'a new site')
        present = site.contents()
        assert 'has room only for' in site.restore_in_place(status=1)
        assert site.contents() == present

        disk.resize(FREE_SPACE_RESERVE + 70 * MiB)
        wait_for(lambda: question_in(attempt(site)), 'the storage has measured its disk')
        assert 'is restored and compared' in site.restore_in_place()


@pytest.mark.release
def test_the_other_site_does_not_follow_a_rebuilt_cluster(site: Installation) -> None:
    have_a_bad_day(site)
    site.replace()
    site.conf.write_text(site.conf.read_text()
                         + 'upstream-cluster = lyon\nupstream-masters = 127.0.0.1:1\n')
    asked = question_in(site.restore_in_place(agrees=False))
    assert 'both sites could accept writes' in asked and 'follows' not in asked


@pytest.mark.release
def test_a_restore_needs_room_for_its_open_transactions(tmp_path: Path) -> None:
    with closing(SmallDisk(tmp_path / 'disk', FREE_SPACE_RESERVE + 32 * MiB)) as disk, \
            ExitStack() as stack:
        site = Installation(tmp_path, stack)
        for _ in range(10):
            site.application().commit({0: b'root'}, {1: os.urandom(3 * MiB)})
        site.back_up()
        site.replace(databases=[disk.folder + '/storage.sqlite'])
        # An empty cluster may try, unless the bare data is too much.
        assert 'the disk may fill up' in question_in(site.restore_in_place(agrees=False))
        disk.resize(FREE_SPACE_RESERVE + 20 * MiB)
        wait_for(lambda: 'Nothing was changed' in site.restore_in_place(agrees=False, status=None),
                 'the storage has measured its disk')


@pytest.mark.release
@pytest.mark.parametrize('packs', [False, True])
def test_a_second_site_follows(site: Installation, packs: bool) -> None:
    def has_followed() -> bool:
        return bool(standby.describe().last_tid == site.cluster.describe().last_tid)

    last_night, _ = have_a_bad_day(site, packs)
    with standby_of(site.application()) as standby:
        wait_for(has_followed, 'the standby has everything')
        conf = site.directory / 'standby.conf'
        conf.write_text('[DEFAULT]\ncluster = standby\nmasters = %s\n[admin]\nbind = %s\n'
                        % (standby.masters, standby.admin_port))
        status, refusal = restore(conf, site.location)
        assert status == 1 and 'is a standby' in refusal
        said = site.restore_in_place(at(last_night))
        assert question_in(said).startswith('the second site follows')
        wait_for(has_followed, 'the standby has followed')
        assert contents(standby.client(read_only=True), Site.OIDS) == last_night

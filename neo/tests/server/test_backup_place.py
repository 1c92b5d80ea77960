"""Whether a cluster takes a backup over, in real directories."""
import fcntl
import os
import select
import shutil
import signal
import termios
from contextlib import ExitStack, closing
from functools import partial

import pytest

from ...backup.store.directory import Directory
from ...cluster.writer_claims import ALIVE
from ...local.control import CONF
from ...local.forked import fork
from ...protocol.limits import MiB
from ...restoring.places.interface import WRITER
from ...server.backups.acceptance import accept
from ...server.backups.backup_job import BackupJob
from ...server.backups.backup_place import BackupPlace, InUse
from ...server.backups.claims import Claims
from ...server.backups.lookout import Lookout
from ...server.backups.right_to_write import BEAT, Verdict, decide
from ...server.backups.shared_disk import reserve_of
from ...server.own_cluster import OwnCluster
from ...server.settings import Backup
from ...server.volume import Volume
from ..backup.handmade import add, begun, summary
from ..daemons import wait_for
from ..full_disk import SmallDisk
from ..locations import located
from ..rights import as_everybody
from .servers import files_of

FUTURE = 1 << 62                # a tid that no cluster has reached


@pytest.fixture
def places(two_volumes, backup, without_watch):
    """The backup, as each of two clusters sees it."""
    return [BackupPlace(located(backup), None, directory) for directory in two_volumes]


def log(level, text):
    """A forked job has closed the file to which pytest redirects `print`."""
    os.write(2, text.encode() + b'\n')


@pytest.fixture
def start_job():
    """A function that forks the backup job of a volume, and returns its channel."""
    with ExitStack() as stack:
        def start(directory, place):
            def main(channel):
                backup = Backup(located(place), '30d', None)
                return BackupJob(backup, Volume(str(directory)), channel, log).run()
            pid, channel = fork('neobackup', main)
            stack.enter_context(channel.socket)
            stack.callback(os.waitpid, pid, 0)
            stack.callback(os.kill, pid, signal.SIGKILL)
            return channel
        yield start


def has_right(site):
    return site.writer.is_own(site.writer.read())


def beat(site):
    return site.writer.beat(site.writer.read() or site.writer.take_over(None))


def wait_report(channel, field):
    return wait_for(lambda: channel.received().get(field), 'a report of the job')


def has_read_all(channel):
    return not any(fcntl.ioctl(channel.socket, termios.TIOCOUTQ, bytes(4)))


def wait_first_beat(site):
    wait_for(lambda: (record := site.writer.read()) and not record.has_stopped, 'the first beat')


def reports_until_verdict(channel):
    reports = {}

    def has_verdict():
        reports.update(channel.received())
        return 'verdict' in reports
    wait_for(has_verdict, 'the verdict')
    return reports


def has_exited(channel):
    channel.received()
    poll = select.poll()
    poll.register(channel.socket, select.POLLHUP)
    return bool(poll.poll(0))


def add_commit(backup, directory, tid):
    """Put a transaction into the backup, with the id of this volume's cluster."""
    with Directory(str(backup)).writing() as folder:
        return add(folder, summary(0, tid, first=tid, transactions=1,
                                   cluster_id=OwnCluster(directory).id()), [begun(tid)])


def test_a_writer_that_returns_while_a_person_decides_keeps_its_backup(places, backup):
    production, new = places
    beat(production)
    seen = new.check_unused(print)
    new.check_unchanged(seen)
    beat(production)
    for step in new.check_unchanged, new.claim:
        with pytest.raises(InUse):
            step(seen)
    assert has_right(production)


def test_a_takeover_that_fails_leaves_the_right_where_it_was(places, backup):
    production, new = places
    beat(production)
    (backup / WRITER).chmod(0o500)
    with as_everybody(), pytest.raises(PermissionError):
        new.claim(new.writer.read())
    (backup / WRITER).chmod(0o700)
    assert (has_right(production), has_right(new)) == (True, False)


def test_after_a_failed_acceptance_a_cluster_counts_as_having_served(places, two_volumes, backup,
                                                                     tmp_path):
    old, new = places
    record = beat(old)
    new.claim(new.writer.read())
    without_key = Backup(located(backup), '30d', str(tmp_path / 'missing.key'))
    assert not accept(without_key, two_volumes[0]).is_backed_up
    assert (has_right(old), has_right(new)) == (False, True)
    assert old.writer.claims.of(record.site)[2:] == ('', '', 'alive')


def test_the_last_writer_does_not_continue_a_backup_that_is_ahead_of_it(places, two_volumes,
                                                                        backup):
    beat(places[0])
    name = add_commit(backup, two_volumes[0], FUTURE)
    assert accept(Backup(located(backup), '30d', None), two_volumes[0]).is_backed_up
    kept, = backup.rglob(str(name))
    assert kept.parent.match('earlier-*')


def test_a_copy_gives_the_right_up_again_if_it_cannot_begin_a_generation(places, two_volumes,
                                                                         backup):
    production, copy = places
    beat(production)
    add_commit(backup, two_volumes[1], 1)
    with Directory(str(backup)).writing():
        assert not accept(Backup(located(backup), '30d', None), two_volumes[1]).is_backed_up
    assert (has_right(production), has_right(copy)) == (False, False)


def test_a_record_that_changes_while_the_data_is_compared_is_watched_anew(places, two_volumes,
                                                                          backup):
    production, copy = places

    class Overtaken(OwnCluster):
        def client(self, description):
            beat(production)
            return super().client(description)

    beat(production)
    add_commit(backup, two_volumes[1], FUTURE)
    cluster = Overtaken(two_volumes[1])
    facts = Lookout(copy, Volume(two_volumes[1]), cluster).look(cluster.description())
    assert facts.record == production.writer.read()
    assert facts.has_changed and facts.watched == 0


class Member:
    """Another member of the cluster on `volume`.  The `delays` happen before its requests for the
    claims, one each, and those `afterwards` before it gets the answers."""

    def __init__(self, volume, place, directory, delays, afterwards=None):
        class Late(Claims):
            _member = 'another member'

            def ask(self, *arguments, **options):
                if delays:
                    delays.pop(0)()
                super().ask(*arguments, **options)
                if afterwards:
                    afterwards.pop(0)()

        directory.mkdir()
        shutil.copy(os.path.join(volume, CONF), directory)
        self.site = BackupPlace(located(place), None, str(directory))
        self.site.writer.claims = Late(str(directory))
        self._volume = Volume(str(directory))
        self._cluster = OwnCluster(volume)

    def verdict(self):
        lookout = Lookout(self.site, self._volume, self._cluster)
        return decide(lookout.look(self._cluster.description())).verdict


def beat_twice(site):
    beat(site)
    beat(site)


@pytest.mark.parametrize('earlier_writer', [0, 1])
def test_a_look_is_not_misled_while_another_member_takes_over(
        places, two_volumes, backup, tmp_path, earlier_writer):
    """A takeover replaces the record three times in a row."""
    writer = places[0].writer
    beat(places[earlier_writer])
    delays = [lambda: writer.take_over(writer.read()), lambda: beat_twice(places[0])]
    assert Member(two_volumes[0], backup, tmp_path / 'member', delays).verdict() is Verdict.WAIT


def test_a_look_does_not_judge_a_new_record_by_older_claims(places, two_volumes, backup, tmp_path):
    go_on = partial(beat_twice, places[0])
    go_on()
    member = Member(two_volumes[0], backup, tmp_path / 'member', [go_on], afterwards=[go_on])
    assert member.verdict() is Verdict.WAIT


@pytest.mark.parametrize('is_mirror', [False, True])
def test_a_record_that_is_replaced_during_a_check_is_judged_again(
        places, two_volumes, backup, tmp_path, is_mirror):
    place = tmp_path / 'mirror' if is_mirror else backup

    def go_on():
        beat(places[0])
        shutil.copytree(backup, tmp_path / 'mirror', dirs_exist_ok=True)
        beat_twice(places[0])

    go_on()
    member = Member(two_volumes[0], place, tmp_path / 'member', [go_on])
    assert has_right(member.site) is not is_mirror


@pytest.mark.parametrize('writer, tid, is_early', [(0, 1, True), (0, FUTURE, False), (1, 1, False)])
def test_only_the_last_writer_with_the_last_commit_is_admitted_before_the_verdict(
        places, two_volumes, backup, start_job, writer, tid, is_early):
    beat(places[writer])
    add_commit(backup, two_volumes[0], tid)
    assert ('is_up_to_date' in reports_until_verdict(start_job(two_volumes[0], backup))) is is_early


def test_a_former_writer_records_that_it_has_seen_another_at_work(places, two_volumes, backup,
                                                                  start_job):
    copy, production = places
    record = beat(copy)
    production.claim(production.writer.read())
    reports_until_verdict(start_job(two_volumes[0], backup))
    wait_for(lambda: copy.writer.claims.of(record.site).rival, 'the first sight is recorded')
    beat(production)
    reports_until_verdict(start_job(two_volumes[0], backup))
    wait_for(lambda: copy.writer.claims.of(record.site).rival == ALIVE, 'the verdict is recorded')


def test_the_right_to_write_ends_an_unchecked_start(places, two_volumes, backup, start_job):
    """Otherwise, each later snapshot of this volume would count as having served."""
    volume = Volume(two_volumes[0])
    volume.note_unchecked()
    start_job(two_volumes[0], backup)
    wait_first_beat(places[0])
    assert volume.unchecked_since() is None


@pytest.mark.release
def test_the_job_ends_once_another_cluster_has_taken_over(places, two_volumes, backup, start_job):
    job = start_job(two_volumes[0], backup)
    other = places[1]
    wait_first_beat(other)
    other.claim(other.writer.read())
    wait_for(lambda: has_exited(job), 'the job has exited', 3 * BEAT)
    assert has_right(other)


def test_a_writer_without_a_first_file_keeps_its_place(two_volumes, backup, start_job):
    production = BackupPlace(located(backup), None, two_volumes[0])
    beat(production)
    job = start_job(two_volumes[1], backup)

    def is_reported():
        beat(production)
        return job.received().get('verdict') == 'FOREIGN'
    wait_for(is_reported, 'the verdict', interval=.1)
    assert has_right(production)


def test_the_backup_of_another_cluster_is_left_alone(two_volumes, backup, start_job):
    with Directory(str(backup)).writing() as folder:
        add(folder, summary(0, 10))
    before = files_of(backup)
    assert wait_report(start_job(two_volumes[1], backup), 'verdict') == 'FOREIGN'
    assert files_of(backup) == before


def test_a_backup_waits_for_its_order_and_for_room_on_a_shared_disk(new_server, tmp_path,
                                                                    start_job):
    with closing(SmallDisk(tmp_path / 'disk', 300 * MiB)):
        (tmp_path / 'disk/backup').mkdir()
        server = new_server('disk/volume').start()
        job = start_job(server.directory, tmp_path / 'disk/backup')
        job.send(may_follow=False)
        wait_for(lambda: has_read_all(job), 'the job has read its order')
        assert 'problem' not in job.received()
        job.send(may_follow=True)
        assert 'it is paused' in wait_report(job, 'problem')
        server.stop()


@pytest.mark.parametrize('size, reserve', [(1000, 256), (20_000, 1000), (1_000_000, 2048)])
def test_the_reserve_is_a_share_of_the_disk_within_limits(size, reserve):
    assert reserve_of(size * MiB) == reserve * MiB

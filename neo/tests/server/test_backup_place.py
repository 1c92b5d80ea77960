"""Whether a cluster takes a backup over, in real directories."""
import fcntl
import os
import signal
import termios
from contextlib import ExitStack, closing

import pytest

from ...backup.store.directory import Directory
from ...local.forked import fork
from ...protocol.limits import MiB
from ...restoring.places.interface import WRITER
from ...server.acceptance import accept
from ...server.backup_job import BackupJob
from ...server.backup_place import BackupPlace, InUse
from ...server.settings import Backup
from ...server.shared_disk import reserve_of
from ...server.volume import Volume
from ..backup.handmade import add, summary
from ..daemons import wait_for
from ..full_disk import SmallDisk
from ..rights import as_everybody
from .servers import files_of, make_silent


@pytest.fixture
def places(two_volumes, backup):
    """The backup, as each of two clusters sees it."""
    return [BackupPlace(str(backup), None, directory) for directory in two_volumes]


@pytest.fixture
def start_job():
    """A function that forks the backup job of a volume, and returns its channel."""
    with ExitStack() as stack:
        def start(directory, place):
            def main(channel):
                backup = Backup(str(place), '30d', None)
                return BackupJob(backup, Volume(str(directory)), channel, print).run()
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


def test_a_writer_that_returns_while_a_person_decides_keeps_its_backup(places, backup):
    production, new = places
    beat(production)
    make_silent(backup)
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
    make_silent(backup)
    without_key = Backup(str(backup), '30d', str(tmp_path / 'missing.key'))
    assert not accept(without_key, two_volumes[0]).is_backed_up
    assert (has_right(old), has_right(new)) == (False, True)
    assert old.writer.claims.of(record.site)[2:] == ('', '', 'alive')


def test_a_writer_without_a_first_file_keeps_its_place(places, two_volumes, backup, start_job):
    production = places[0]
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

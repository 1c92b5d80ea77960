"""Whether a volume takes a backup over, in real directories but without a cluster."""
import fcntl
import os
import shutil
import signal
import termios
from contextlib import ExitStack, closing

import pytest

from ...backup.store.directory import Directory
from ...backup.store.errors import BackupError
from ...local.forked import fork
from ...protocol.limits import MiB
from ...restoring.places.interface import WRITER
from ...server.acceptance import accept
from ...server.admission import FOREIGN, OUTDATED, OWN
from ...server.backup_job import BackupJob, reserve_of
from ...server.backup_place import InUse, BackupPlace, check_may_write
from ...server.settings import Backup
from ...server.volume import Volume
from ...server.writer import Standing
from ..backup.handmade import add, summary
from ..daemons import wait_for
from ..full_disk import SmallDisk
from ..rights import as_everybody
from .servers import files_of, make_silent


@pytest.fixture
def volume(tmp_path, backup):
    """A function that returns the backup as the volume of this name sees it."""
    def make(name):
        (tmp_path / name).mkdir(exist_ok=True)
        return BackupPlace(str(backup), None, str(tmp_path / name))
    return make


@pytest.fixture
def start_job(tmp_path):
    """A function that forks the backup job of a volume, and returns its channel."""
    with ExitStack() as stack:
        def start(name, place):
            def main(channel):
                return BackupJob(Backup(str(place), '30d', None), Volume(str(tmp_path / name)),
                                 channel, print).run()
            (tmp_path / name).mkdir(exist_ok=True)
            pid, channel = fork('neobackup', main)
            stack.enter_context(channel.socket)
            stack.callback(os.waitpid, pid, 0)
            stack.callback(os.kill, pid, signal.SIGKILL)
            return channel
        yield start


def standing(site):
    return site.writer.standing(site.writer.read())


def beat(site):
    return site.writer.beat(site.writer.read() or site.writer.claim(None))


def add_site(backup):
    with Directory(str(backup)).writing() as folder:
        add(folder, summary(0, 10))


def wait_report(channel, field):
    return wait_for(lambda: channel.received().get(field), 'a report of the job')


def has_read_all(channel):
    return not any(fcntl.ioctl(channel.socket, termios.TIOCOUTQ, bytes(4)))


def beat_until_reported(site, channel, expected):
    def is_reported():
        beat(site)
        return channel.received().get('standing') == expected
    wait_for(is_reported, expected, interval=.1)


def test_a_writer_that_returns_while_a_person_decides_keeps_its_backup(volume, backup):
    production, new = volume('production'), volume('new')
    beat(production)
    make_silent(backup)
    seen = new.check_unused(print)
    new.check_unchanged(seen)
    beat(production)
    for step in new.check_unchanged, new.claim:
        with pytest.raises(InUse):
            step(seen)
    assert standing(production) is Standing.OWN


def test_a_takeover_that_fails_changes_no_standing(volume, backup):
    production, new = volume('production'), volume('new')
    beat(production)
    (backup / WRITER).chmod(0o500)
    with as_everybody(), pytest.raises(PermissionError):
        new.claim(new.writer.read())
    (backup / WRITER).chmod(0o700)
    assert (standing(production), standing(new)) == (Standing.OWN, Standing.FOREIGN)


def test_an_outdated_volume_stays_open_but_does_not_write_after_a_failed_acceptance(
        volume, backup, tmp_path):
    old, new = volume('old'), volume('new')
    beat(old)
    new.claim(new.writer.read())
    make_silent(backup)
    assert standing(old) is Standing.OUTDATED
    with pytest.raises(BackupError, match='on another volume'):
        check_may_write(str(backup), '', str(tmp_path / 'old'))
    without_key = Backup(str(backup), '30d', str(tmp_path / 'missing.key'))
    assert not accept(without_key, str(tmp_path / 'old')).is_backed_up
    assert (standing(old), standing(new)) == (Standing.FOREIGN, Standing.OWN)


def test_a_fresh_copy_of_a_running_volume_leaves_it_the_backup(volume, backup, tmp_path, start_job):
    add_site(backup)
    production = volume('production')
    beat(production)
    shutil.copytree(tmp_path / 'production', tmp_path / 'copy')
    job = start_job('copy', backup)
    assert wait_report(job, 'standing') == OWN          # it looks like a writer that has crashed
    beat_until_reported(production, job, OUTDATED)
    assert standing(production) is Standing.OWN


def test_a_writer_without_a_first_file_keeps_its_place(volume, backup, start_job):
    production = volume('production')
    beat(production)
    beat_until_reported(production, start_job('other', backup), FOREIGN)
    assert standing(production) is Standing.OWN


def test_only_an_earlier_writer_claims_a_backup_without_a_record(backup, start_job):
    add_site(backup)
    before = files_of(backup)
    assert wait_report(start_job('other', backup), 'standing') == FOREIGN
    assert files_of(backup) == before


def test_a_backup_waits_for_its_order_and_for_room_on_a_shared_disk(tmp_path, start_job):
    with closing(SmallDisk(tmp_path / 'disk', 300 * MiB)):
        (tmp_path / 'disk/backup').mkdir()
        job = start_job('disk/volume', tmp_path / 'disk/backup')
        job.send(may_follow=False)
        wait_for(lambda: has_read_all(job), 'the job has read its order')
        assert 'problem' not in job.received()
        job.send(may_follow=True)
        assert 'it is paused' in wait_report(job, 'problem')


@pytest.mark.parametrize('size, reserve', [(1000, 256), (20_000, 1000), (1_000_000, 2048)])
def test_the_reserve_is_a_share_of_the_disk_within_limits(size, reserve):
    assert reserve_of(size * MiB) == reserve * MiB

"""Data that becomes the site: its backup, its earlier times and its policies."""
import shutil
from contextlib import closing

import pytest

from ...backup.access import Access
from ...backup.store.directory import Directory
from ...backup.store.timeline_record import ACCEPTED
from ...cluster.monitoring.summary import policies
from ...cluster.table.partition_table import PartitionTable
from ...cluster.table.policies import CHOSEN, KEEP_HISTORY
from ...local import control
from ...protocol.limits import MiB
from ...protocol.types import RestoreEnd
from ...restoring.backups import described
from ...restoring.eras import eras_of
from ...server.backups.acceptance import accept
from ...server.backups.backup_place import BackupPlace
from ...server.own_cluster import OwnCluster
from ...server.settings import Backup
from ..backup.handmade import add, summary
from ..full_disk import SmallDisk
from ..locations import located
from ..migrate.stores import Store
from .backends import backend_of
from .servers import files_of, lost_site, make_silent


def test_a_copy_with_the_id_of_the_backup_begins_a_new_generation(new_server, backup,
                                                                  without_watch):
    directory = str(new_server('copy').start().directory)
    with Directory(str(backup)).writing() as folder:
        name = add(folder, summary(0, 10, cluster_id=OwnCluster(directory).id()))
    BackupPlace(located(backup), None, str(new_server('original').start().directory)).claim(None)
    assert accept(Backup(located(backup), '30d', None), directory).is_backed_up
    kept, = backup.rglob(str(name))
    assert kept.parent.match('earlier-*')


def test_a_restored_copy_is_the_site_only_since_its_acceptance(tmp_path):
    history = b'history'.ljust(16)
    with Directory(str(tmp_path)).writing() as folder:
        add(folder, summary(0, 30, history=history))
        folder.timelines.add((), [RestoreEnd(history, 11, 10, b'production'.ljust(16)),
                                  RestoreEnd(history, 21, 20, ACCEPTED)])
        found = described(str(tmp_path), folder)
        assert [era.start for era in eras_of(found, found.sides[0])] == [21]


def test_keep_history_begins_suspended_on_restored_data(new_server):
    cluster = OwnCluster(str(new_server('volume').start().directory))
    cluster.set_keep_history('7d', is_restored=True)
    assert KEEP_HISTORY in PartitionTable.unpack(cluster.description().table).policies.suspended


def is_incomplete(server):
    return bool(OwnCluster(str(server.directory)).state().incomplete)


@pytest.mark.release
def test_an_acceptance_can_be_repeated_as_it_says(new_server, backup):
    server = lost_site(new_server, backup)
    for path in *server.directory.glob('storage.sqlite*'), *server.directory.glob('master.state*'):
        path.unlink()
    away = backup.rename(backup.with_name('away'))
    server.start().wait_status('cannot be read')
    assert 'Repeat this command' in server.ctl('resume', '--accept-data', '-y', status=None)
    away.rename(backup)
    server.edit('new')
    server.wait_status('is NOT backed up', 60)
    server.ctl('resume', '--accept-data', '-y')
    server.wait_backup(20)


@pytest.mark.release
def test_an_acceptance_that_fails_halfway_does_not_fork_the_backup(new_server, backup):
    """A frozen server, or a neobackup, has the lock of the backup."""
    original = lost_site(new_server, backup)
    shutil.copytree(original.directory, backup.with_name('snapshot'))
    original.start().edit('newer')
    original.wait_backup()
    original.stop()
    make_silent(backup)
    server = new_server('snapshot', BACKUP=backup).start()
    server.wait_status('another volume has continued')
    with Access().opened(located(backup)) as directory, directory.alone():
        assert 'Repeat this command' in server.ctl('resume', '--accept-data', '-y', status=1)
    server.edit('accepted')
    server.wait_status('is NOT backed up')
    make_silent(backup)
    assert 'The earlier backup is in' in server.ctl('resume', '--accept-data', '-y')
    server.wait_backup()
    server.wait_status('OK')


@pytest.mark.release
def test_a_refused_acceptance_changes_nothing(new_server, backup):
    """A restore has paused the backup, and the cluster has an unfinished migration."""
    lost_site(new_server, backup)
    server = new_server('volume').start()
    with Store('sqlite', backup.with_name('old')) as old:
        server.run('neomigrate', '-s', backend_of(old), '-c', 'main', status=1)
    server.stop()
    server.variables['BACKUP'] = backup
    server.start().wait_log('is NOT backed up')
    assert is_incomplete(server)
    with closing(control.Control(str(server.directory))) as restore:
        restore.ask(control.PAUSE)
        assert 'another command' in server.ctl('resume', '--accept-data', '-y', status=None)
    assert is_incomplete(server)


@pytest.mark.release
def test_an_acceptance_that_fails_leaves_the_backup_alone(new_server, backup, tmp_path):
    lost_site(new_server, backup)
    before = files_of(backup)
    with closing(SmallDisk(tmp_path / 'disk', 300 * MiB)) as disk:
        server = new_server('disk/volume', BACKUP=backup).start()
        try:
            server.wait_status('this volume is new')
            disk.leave_inodes(0)
            said = server.ctl('resume', '--accept-data', '-y', status=None)
            assert 'NOT backed up' in said
            assert files_of(backup) == before, said
        finally:
            server.kill()


def test_keep_history_all_is_a_choice_although_it_changes_nothing(new_server):
    cluster = OwnCluster(str(new_server('volume').start().directory))
    assert cluster.set_keep_history('all') is None
    assert CHOSEN in policies(cluster.description())[KEEP_HISTORY]['figures']

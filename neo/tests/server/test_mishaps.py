"""A second fault during a restore, a takeover, a move or a check."""
import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

import pytest
import ZODB
import ZODB.config

from ...backup.access import Access
from ...client.Storage import Storage
from ...cluster.monitoring.health import is_restoring
from ...local import control
from ...protocol.limits import MiB
from ...restoring.places.directory import MOVING, SiteDirectory
from ...server.own_cluster import OwnCluster
from ..advice import advised
from ..daemons import wait_for
from ..full_disk import SmallDisk
from ..migrate.sites import edit
from ..migrate.stores import Store
from .servers import Server, files_of, make_silent

pytestmark = pytest.mark.release
NewServer = Callable[..., Server]


def lost_site(new_server, backup, name='lost', **variables):
    """Return a stopped server whose backup has `page`."""
    server = new_server(name, BACKUP=backup, **variables).start()
    server.edit('page')
    server.wait_backup()
    server.stop()
    make_silent(backup)
    return server


def set_aside(server):
    return [path.name for path in server.directory.glob('set-aside-*')]


def is_incomplete(server):
    return bool(OwnCluster(str(server.directory)).state().incomplete)


# -- the restore ----------------------------------------------------------------------------------
def test_no_files_are_set_aside_under_a_connected_application(new_server, backup):
    lost_site(new_server, backup)
    server = new_server('volume').start()
    server.edit('own')
    server.stop()
    server.variables['BACKUP'] = backup
    server.start().wait_status('is NOT backed up')
    with closing(ZODB.DB(server.storage())):
        said = server.ctl('restore', '-y', status=None)
    assert not set_aside(server), said


def test_a_hanging_admin_node_is_no_damaged_database(new_server, backup):
    server = new_server('volume', BACKUP=backup).start()
    server.edit('page')
    server.wait_backup()
    server.signal('neoadmin', signal.SIGSTOP)
    server.edit('the site works')
    said = server.ctl('restore', '-y', status=None)
    assert not set_aside(server), said


def test_a_backup_that_cannot_be_restored_leaves_the_running_site_alone(new_server, backup):
    other = new_server('other', BACKUP=backup, CLUSTER='other').start()
    ZODB.DB(Storage(other.variables['BIND'], 'other')).close()
    wait_for(lambda: any(backup.glob('*.neobackup')), 'the backup')
    other.stop()
    make_silent(backup)
    server = new_server('volume').start()
    server.edit('own')
    server.stop()
    server.variables['BACKUP'] = backup
    server.start().wait_status('is NOT backed up')
    said = server.ctl('restore', '-y', status=1)
    assert not server.refuses_applications(), said


def test_a_full_backup_disk_does_not_keep_a_restored_site_down(new_server, tmp_path):
    with closing(SmallDisk(tmp_path / 'disk', 64 * MiB)) as disk:
        backup = tmp_path / 'disk/backup'
        backup.mkdir()
        lost_site(new_server, backup)
        disk.fill()
        server = new_server('volume', BACKUP=backup).start()
        try:
            server.wait_status('this volume is new')
            said = [server.ctl('restore', '-y', status=None) for _ in range(2)]
            assert not server.refuses_applications(), '\n'.join(said)
        finally:
            server.stop()


def test_no_application_gets_the_empty_cluster_after_the_files_are_set_aside(new_server, backup,
                                                                             tmp_path):
    """The site's own place is empty, and the restore would come `--from` a mirror."""
    server = lost_site(new_server, backup)
    backup.rename(tmp_path / 'mirror')
    backup.mkdir()
    (server.directory / 'storage.sqlite').write_bytes(b'damaged!' * 4096)
    server.start().wait_log('exits again and again')
    with closing(control.Control(str(server.directory))) as restore:
        restore.ask(control.SET_ASIDE)
        server.wait_status('has taken the files of the site away')
        assert server.refuses_applications()


def test_an_earlier_restore_does_not_make_a_failed_one_a_success(new_server: NewServer,
                                                                 backup: Path) -> None:
    lost_site(new_server, backup)
    server = new_server('volume', BACKUP=backup).start()
    server.ctl('restore', '-y')
    server.edit('bad')
    said = server.ctl('restore', '-y', '--from', backup.with_name('typo'), status=1)
    assert 'is restored' not in said


def test_a_restore_whose_terminal_is_gone_can_be_ended(new_server: NewServer, backup: Path) -> None:
    server = new_server('volume', BACKUP=backup).start()
    server.edit('page')
    with closing(server.storage()) as storage:
        restore = 'restore', '-y', '--at', '0x' + storage.lastTransaction().hex()
    server.edit('bad')
    server.wait_backup()
    command = [sys.executable, '-m', 'neo.scripts.neoctl', *restore, '--wait', '600']
    with (closing(ZODB.DB(server.storage())),
          subprocess.Popen(command, cwd='/', env=server.environment, text=True,
                           stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as orphan):
        try:
            assert any('stop the applications' in line for line in orphan.stdout or ())
            said = server.ctl(*restore, status=None)
            subprocess.run(said.split('`')[1], shell=True, check=True)
            orphan.wait(30)
        finally:
            orphan.kill()
    server.ctl(*restore)
    assert server.names() == 'page'


def kill_during_restore(server: Server) -> None:
    """Kill the server with all that runs beside it, as a container ends."""
    cluster = OwnCluster(str(server.directory))
    with subprocess.Popen([sys.executable, '-m', 'neo.scripts.neoctl', 'restore', '-y'], cwd='/',
                          env=server.environment, start_new_session=True) as restore:
        try:
            wait_for(lambda: (found := cluster.wait_running(0)) and is_restoring(found),
                     'the restore', interval=.01)
        finally:
            os.killpg(restore.pid, signal.SIGKILL)
    server.kill()


@pytest.mark.parametrize('has_returned', [False, True])
def test_a_restore_resumes_only_if_the_old_volume_has_not_returned(
        new_server: NewServer, backup: Path, has_returned: bool) -> None:
    old = new_server('old', BACKUP=backup).start()
    with closing(ZODB.DB(old.storage())) as database:
        for _ in range(500):
            with database.transaction() as connection:
                connection.root()['page'] = os.urandom(50_000)
    old.wait_backup()
    old.stop()
    make_silent(backup)
    new = new_server('new', BACKUP=backup).start()
    kill_during_restore(new)
    if has_returned:
        old.start().edit('later')
        old.wait_backup()
        old.stop()
        make_silent(backup)
    said = new.start().ctl('restore', '-y')
    assert new.names() == ('later page' if has_returned else 'page')
    assert ('the unfinished restore of' in said) != has_returned


# -- whose backup it is ---------------------------------------------------------------------------
def test_an_outdated_volume_is_refused_although_it_has_the_previous_key(new_server, backup,
                                                                        tmp_path):
    """The record is readable, and says "outdated".  A slow listing has the same effect."""
    key = tmp_path / 'key'
    key.write_text('0123456789abcdef' * 4)
    old = lost_site(new_server, backup, ENCRYPTION_KEY=key)
    new = new_server('new', BACKUP=backup, ENCRYPTION_KEY=key).start()
    new.ctl('restore', '-y')
    new.edit('new')
    new.wait_backup()
    new.stop()
    key.write_text('fedcba9876543210' * 4)
    old.start().wait_status('another volume has continued')
    assert old.refuses_applications(), old.log()


def test_a_place_with_a_living_writer_is_not_free(new_server, backup):
    """Production has yet to complete its first file."""
    new_server('production', BACKUP=backup).start().wait_log('following cluster')
    second = new_server('second', BACKUP=backup).start()
    second.wait_status('this volume is new')
    assert second.refuses_applications()


def test_a_backup_that_was_being_moved_is_no_empty_place(new_server, backup):
    """A restore or an acceptance was killed before the rename in SiteDirectory.set_aside."""
    lost_site(new_server, backup)
    moving = backup / (MOVING % '0123abcd')
    moving.mkdir()
    SiteDirectory(str(backup), Access())._move_into(moving)
    server = new_server('volume', BACKUP=backup).start()
    server.wait_status('this volume is new')
    assert server.refuses_applications()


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


def test_an_acceptance_that_fails_halfway_does_not_fork_the_backup(new_server: NewServer,
                                                                   backup: Path) -> None:
    """A frozen server, or a neobackup, has the lock of the backup."""
    original = lost_site(new_server, backup)
    shutil.copytree(original.directory, backup.with_name('snapshot'))
    original.start().edit('newer')
    original.wait_backup()
    original.stop()
    make_silent(backup)
    server = new_server('snapshot', BACKUP=backup).start()
    server.wait_status('another volume has continued')
    with Access().opened(str(backup)) as directory, directory.alone():
        assert 'Repeat this command' in server.ctl('resume', '--accept-data', '-y', status=1)
    server.edit('accepted')
    server.wait_status('is NOT backed up')
    make_silent(backup)
    assert 'The earlier backup is in' in server.ctl('resume', '--accept-data', '-y')
    server.wait_backup()
    server.wait_status('OK')


# -- the volume -----------------------------------------------------------------------------------
def test_a_missing_database_is_restored(new_server, backup):
    server = lost_site(new_server, backup)
    for path in server.directory.glob('storage.sqlite*'):
        path.unlink()
    server.start().wait_log('If that is lost, run `neoctl restore --in-place`')
    server.ctl('restore', '--in-place', '-y')
    assert server.names() == 'page'


def test_a_missing_master_state_needs_a_forced_start(new_server, backup):
    """The database is intact, but the only master waits for itself."""
    server = lost_site(new_server, backup)
    for path in server.directory.glob('master.state*'):
        path.unlink()
    line = server.start().wait_log('master.state is missing')
    server.wait_log('waiting for M1')
    server.ctl(*advised(line, 'that file is lost, run `neoctl start --force`'), '-y')
    assert server.names() == 'page'


def test_with_tls_a_certificate_for_the_advertised_name_suffices(new_server, backup, tmp_path):
    folder = tmp_path / 'certificates'
    server = new_server('volume', BACKUP=backup, ADVERTISE='db.invalid')
    server.variables['BIND'] = '0.0.0.0:%d' % server.port
    server.ctl('cert', 'init', '--dir', folder)
    server.ctl('cert', 'node', 'db', '--host', 'db.invalid', '--dir', folder)
    server.variables.update(CA=folder / 'ca.crt', CERT=folder / 'db.crt', KEY=folder / 'db.key')
    server.start().wait_status('OK', 15)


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


def test_a_database_that_was_put_back_is_served(new_server, backup, tmp_path):
    """The server has once started without it, as when a copy of the volume was still running."""
    server = lost_site(new_server, backup)
    (tmp_path / 'away').mkdir()
    for path in list(server.directory.glob('storage.sqlite*')):
        path.rename(tmp_path / 'away' / path.name)
    server.start().stop()
    for path in list(server.directory.glob('storage.sqlite*')):
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    for path in list((tmp_path / 'away').iterdir()):
        path.rename(server.directory / path.name)
    assert server.start().names() == 'page'


# -- the move -------------------------------------------------------------------------------------
ZOPE_CONF = '''<zodb_db main>
    %import relstorage
    <relstorage>
        read-only $(RELSTORAGE_READ_ONLY)
        keep-history {history}
        blob-dir {directory}/blobs
        shared-blob-dir false
        <sqlite3>
            data-dir {directory}/sqlite
        </sqlite3>
    </relstorage>
    mount-point /
</zodb_db>
'''


def backend_of(store):
    """Fill the store, and return the URI of its backend's file."""
    path = store.directory / 'relstorage.conf'
    path.write_text(ZOPE_CONF.format(directory=store.directory, history=store.has_history))
    with closing(ZODB.DB(ZODB.config.storageFromURL(str(store.config)))) as database:
        edit(database)
        edit(database)
    return 'zconfig:%s' % path


def test_packs_wait_until_the_site_has_moved(new_server, tmp_path, monkeypatch):
    """Step 3 was called off, and editors have returned to RelStorage for a while."""
    server = new_server('volume', KEEP_HISTORY='0').start()
    server.wait_log('keep-history')
    with Store('sqlite', tmp_path / 'old') as old:
        uri = backend_of(old)
        assert 'Do not switch' in server.run('neomigrate', '-s', uri, '-c', 'main', status=1)
        monkeypatch.setenv('RELSTORAGE_READ_ONLY', 'on')
        server.run('neomigrate', '-s', uri, '-c', 'main')
        assert 'waits for the first commit after the migration' in server.ctl('print', 'summary')
        backend_of(old)
        server.run('neomigrate', '-s', uri, '-c', 'main')
    assert 'automatic pack' not in server.log()
    server.edit('moved')
    server.wait_log('an automatic pack', 120)


# -- the weekly check -----------------------------------------------------------------------------
def test_each_line_of_a_json_log_is_json(new_server, backup):
    server = lost_site(new_server, backup, LOG_FORMAT='json')
    os.utime(server.directory / 'last-backup-check', (0, 0))
    server.start().wait_log('equals cluster main')
    server.stop()
    assert all(json.loads(line)['message'] for line in server.log().splitlines())


def test_a_check_that_was_killed_does_not_count_as_done(new_server, backup):
    server = lost_site(new_server, backup)
    stamp = server.directory / 'last-backup-check'
    os.utime(stamp, (0, 0))
    server.start()

    def kill():
        with suppress(StopIteration, OSError):
            server.signal('neobackup-check')
            return True
    wait_for(kill, 'the check', interval=.01)
    server.wait_log('it runs again in an hour')
    assert not stamp.stat().st_mtime

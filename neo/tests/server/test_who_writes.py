"""The table of docs/design/server.md, "Who writes the backup", with real servers."""
import shutil
import signal
import time
from contextlib import closing, suppress

import pytest
import ZODB

from ...client.Storage import Storage
from ...server.backups.right_to_write import SILENCE
from .. import former
from ..advice import advised
from ..backup.handmade import fetch
from ..daemons import wait_for
from .servers import files_of, make_silent
from .test_restores import at

HANDOVER = 90.0                 # seconds in which another member continues the backup


def stopped_site(new_server, backup, **variables):
    """Return a stopped server whose backup has `page`."""
    server = new_server('production', BACKUP=backup, **variables).start()
    server.edit('page')
    server.wait_backup()
    server.stop()
    return server


def copy_of(server, new_server, name):
    shutil.copytree(server.directory, server.directory.with_name(name))
    return new_server(name, BACKUP=server.variables['BACKUP'])


def restart_briefly(server):
    """Let it write its record, and nothing else."""
    server.start().wait_log('following cluster')
    server.stop()


def assert_one_generation(backup):
    assert not list(backup.glob('earlier-*'))
    assert {path.name[:9] for path in backup.glob('*.neobackup')} == {'0001-0001'}


# -- snapshots and copies -------------------------------------------------------------------------
@pytest.mark.release
def test_a_snapshot_continues_the_backup_only_if_it_has_every_transaction(new_server, backup):
    production = stopped_site(new_server, backup)
    first = copy_of(production, new_server, 'first')
    second = copy_of(production, new_server, 'second')
    restart_briefly(production)
    make_silent(backup)

    first.start().edit('later')
    first.wait_backup()
    first.wait_status('OK')
    first.stop()
    assert_one_generation(backup)

    make_silent(backup)
    before = files_of(backup)
    second.start().wait_status('outdated, or a copy')
    assert second.refuses_applications() and files_of(backup) == before


@pytest.mark.release
@pytest.mark.parametrize('since', ['a commit', 'a lost record', 'a restore', 'a restore from afar'])
def test_a_snapshot_from_before_the_backup_has_moved_is_refused(new_server, backup, since):
    production = stopped_site(new_server, backup)
    snapshot = copy_of(production, new_server, 'snapshot')
    second = backup.with_name('second')
    second.mkdir()
    production.variables['BACKUP'] = snapshot.variables['BACKUP'] = second
    if since == 'a restore from afar':
        make_silent(backup)
        production = new_server('restored', BACKUP=second).start()
        production.ctl('restore', '--from', backup, '-y')
    else:
        production.start()
    production.edit('later')
    production.wait_backup()
    production.stop()
    make_silent(second)
    if since == 'a lost record':
        shutil.rmtree(second / 'writer')
    elif since == 'a restore':
        restored = new_server('restored', BACKUP=second).start()
        restored.ctl('restore', '-y')
        restored.wait_backup()
        restored.stop()
        make_silent(second)

    status = snapshot.start().wait_status('outdated, or a copy')
    assert snapshot.refuses_applications()
    snapshot.ctl(*advised(status, 'latest data here, run `neoctl restore --in-place`'), '-y')
    assert snapshot.names() == 'later page'
    snapshot.wait_status('OK')


@pytest.mark.release
def test_a_cluster_that_has_removed_the_commits_of_another_place_itself_is_admitted(new_server,
                                                                                    backup):
    server = new_server('volume').start()
    before = server.edit('page')
    server.edit('removed')
    server.run('neobackup', backup)
    server.ctl('truncate', '-y', before)
    assert server.names() == 'page'
    server.stop()
    server.variables['BACKUP'] = backup
    server.start().wait_status('is NOT backed up')
    assert server.names() == 'page'


@pytest.mark.release
def test_a_snapshot_waits_for_a_minute_of_silence(new_server, backup):
    production = stopped_site(new_server, backup)
    snapshot = copy_of(production, new_server, 'snapshot')
    restart_briefly(production)
    snapshot.start().wait_status('has been silent for a minute')
    assert snapshot.refuses_applications()
    snapshot.wait_status('OK', 2 * SILENCE)


@pytest.mark.release
def test_a_copy_that_has_seen_production_write_never_writes_without_a_person(new_server, backup):
    production = stopped_site(new_server, backup)
    copy = copy_of(production, new_server, 'copy')
    production.start().wait_log('following cluster')
    copy.start().wait_status('outdated, or a copy')
    copy.stop()
    production.stop()
    make_silent(backup)
    status = copy.start().wait_status('outdated, or a copy')
    assert copy.refuses_applications()
    copy.ctl(*advised(status, 'as the site, run `neoctl resume --accept-data`'), '-y')
    copy.edit('accepted')
    copy.wait_backup()


@pytest.mark.release
def test_a_database_that_is_older_than_the_rest_of_its_volume_is_refused(new_server, backup):
    production = stopped_site(new_server, backup)
    old = copy_of(production, new_server, 'old')
    production.start().edit('later')
    production.wait_backup()
    production.stop()
    shutil.copy(production.directory / 'backup-writer.json', old.directory)
    before = files_of(backup)
    old.start().wait_status('outdated, or a copy')
    assert old.refuses_applications() and files_of(backup) == before


@pytest.mark.release
def test_a_site_that_has_served_without_its_backup_is_admitted_at_later_starts(new_server, backup):
    production = stopped_site(new_server, backup)
    snapshot = copy_of(production, new_server, 'snapshot')
    production.start().edit('later')
    production.wait_backup()
    production.stop()
    away = backup.rename(backup.with_name('away'))
    snapshot.start().edit('while the backup was away')
    away.rename(backup)
    snapshot.wait_status('is NOT backed up', SILENCE)
    snapshot.stop()
    assert snapshot.start().names() == 'page while the backup was away'
    snapshot.wait_status('is NOT backed up')


@pytest.mark.release
@pytest.mark.parametrize('has_lost_key', [False, True])
def test_a_server_that_cannot_back_up_keeps_its_backup(new_server, backup, has_lost_key):
    production = stopped_site(new_server, backup)
    if has_lost_key:
        production.variables['ENCRYPTION_KEY'] = backup.with_name('missing.key')
    else:
        (production.directory / 'storage.sqlite').write_bytes(b'damaged!' * 4096)
    production.start()
    staging = new_server('staging', BACKUP=backup).start()
    assert 'still writing' in staging.ctl('restore', '-y', status=1)


# -- a place that was emptied ---------------------------------------------------------------------
@pytest.mark.release
@pytest.mark.parametrize('is_running', [True, False])
def test_an_emptied_place_stays_empty_until_a_person_decides(new_server, backup, is_running):
    server = stopped_site(new_server, backup)
    if is_running:
        server.start().wait_log('following cluster')
    mirror = backup.with_name('mirror')
    shutil.copytree(backup, mirror)
    empty(backup)
    if not is_running:
        server.start()
    server.edit('later')
    assert server.wait_status('has vanished').startswith('WARNING')
    assert not list(backup.glob('*.neobackup'))

    shutil.copytree(mirror, backup, dirs_exist_ok=True)
    server.wait_backup(SILENCE)
    assert_one_generation(backup)

    empty(backup)
    status = server.wait_status('has vanished')
    accept = advised(status, 'erase that copy, and run `neoctl resume --accept-data`')
    assert 'erase the last copy' in server.ctl(*accept, status=1)
    server.ctl(*accept, '-y')
    server.wait_backup()
    server.wait_status('OK')


@pytest.mark.release
def test_the_copy_comes_back_beside_the_full_backup_that_a_partial_deletion_has_begun(new_server,
                                                                                      backup):
    server = stopped_site(new_server, backup)
    before = time.time()
    server.start().edit('copied')
    server.wait_backup()
    (backup / 'mirrored').touch()
    mirror = shutil.copytree(backup, backup.with_name('mirror'))
    server.edit('later')
    server.wait_backup()
    for path in mirror.glob('*.neobackup'):
        (backup / path.name).unlink()
    (backup / 'mirrored').unlink()
    server.wait_log('starting a new full backup')
    server.edit('last')
    server.wait_backup()
    assert not (backup / 'mirrored').exists()

    fetch(mirror, backup)
    assert 'equals cluster main' in server.run('neobackup', '--check', backup, '-c', 'main')
    server.ctl('restore', at(before), '-y')
    assert server.names() == 'page'
    assert (backup / 'mirrored').exists()


@pytest.mark.release
def test_a_restore_begins_a_backup_in_an_emptied_place_only_with_consent(new_server, backup):
    server = stopped_site(new_server, backup)
    mirror = shutil.copytree(backup, backup.with_name('mirror'))
    make_silent(mirror)
    empty(backup)
    server.start().edit('bad')
    server.wait_status('has vanished')
    assert 'erase the last copy' in server.ctl('restore', '--from', mirror, status=1)
    assert not list(backup.glob('*.neobackup'))
    server.ctl('restore', '--from', mirror, '-y')
    assert server.names() == 'page'
    server.wait_backup()


@pytest.mark.release
def test_a_restore_that_has_waited_for_its_server_leaves_the_place_empty(new_server, backup, capfd):
    """The server cannot look there before its admin node answers."""
    server = stopped_site(new_server, backup)
    mirror = shutil.copytree(backup, backup.with_name('mirror'))
    make_silent(mirror)
    server.start().edit('bad')
    server.stop()
    empty(backup)
    said = []

    def has_said(text):
        said.extend(capfd.readouterr())
        return text in ''.join(said)

    def freeze_admin():
        with suppress(StopIteration):
            server.signal('neoadmin', signal.SIGSTOP)
            return True

    server.launch()
    wait_for(freeze_admin, 'the admin node')
    with server.popen('neoctl', 'restore', '--from', mirror):
        try:
            wait_for(lambda: has_said('for the nodes of this server'), 'the wait')
        finally:
            server.signal('neoadmin', signal.SIGCONT)
    assert not list(backup.glob('*.neobackup'))
    assert has_said('erase the last copy'), ''.join(said)


@pytest.mark.release
def test_a_restore_continues_a_backup_that_has_just_come_back(new_server, backup):
    """The server has yet to see its files."""
    server = stopped_site(new_server, backup)
    mirror = shutil.copytree(backup, backup.with_name('mirror'))
    empty(backup)
    before = time.time()
    after = server.start().edit('later')
    server.wait_status('has vanished')
    shutil.copytree(mirror, backup, dirs_exist_ok=True)
    assert 'erase the last copy' not in server.ctl('restore', at(before), '-y')
    assert server.names() == 'page'
    server.ctl('restore', at(after), '-y')
    assert server.names() == 'later page'


@pytest.mark.release
def test_an_earlier_restore_is_no_consent_to_begin_in_an_emptied_place(new_server, backup):
    stopped_site(new_server, backup)
    make_silent(backup)
    mirror = shutil.copytree(backup, backup.with_name('mirror'))
    server = new_server('new', BACKUP=backup).start()
    server.ctl('restore', '-y')
    server.edit('bad')
    server.wait_backup()
    server.stop()
    empty(backup)
    server.start().wait_status('has vanished')
    assert 'erase the last copy' in server.ctl('restore', '--from', mirror, status=1)
    assert not list(backup.glob('writer/*'))


@pytest.mark.release
@pytest.mark.parametrize('is_outdated', [False, True])
def test_a_volume_that_has_served_before_its_backup_was_mounted_stays_open(new_server, backup,
                                                                           is_outdated):
    production = stopped_site(new_server, backup)
    snapshot = copy_of(production, new_server, 'snapshot')
    production.start().edit(*['later'] * is_outdated)
    production.wait_backup()
    production.wait_log('following cluster')
    production.stop()
    make_silent(backup)
    disk = backup.rename(backup.with_name('disk'))
    backup.mkdir()
    snapshot.start().wait_status('has vanished')
    snapshot.edit('meanwhile')
    if is_outdated:
        snapshot.stop()
    disk.rename(backup)
    if is_outdated:
        snapshot.start().wait_status('is NOT backed up')
    else:
        snapshot.wait_backup(2 * SILENCE)
    assert snapshot.names() == 'meanwhile page'


def empty(backup):
    backup.rename(backup.with_name('gone'))
    backup.mkdir()
    shutil.rmtree(backup.with_name('gone'))


@pytest.mark.release
def test_a_changed_place_begins_by_itself(new_server, backup):
    server = stopped_site(new_server, backup)
    server.variables['BACKUP'] = backup.with_name('second')
    server.variables['BACKUP'].mkdir()
    server.start().wait_backup()
    server.wait_status('OK')


# -- several members ------------------------------------------------------------------------------
def grown(servers):
    """Start the first server, add the others as 2.8 has it, and return the list of masters."""
    first, *others = servers
    first.start().edit('before')
    for server in others:
        server.variables.update(MASTERS=first.variables['BIND'], BACKUP_MAX_AGE='15min')
        server.start()
    wait_for(lambda: first.ctl('print', 'node', 'storage').count('PENDING') == 2, 'the storages')
    for server in others:
        first.ctl('add', 'master', server.variables['BIND'])
    for command in 'add all', 'set replicas 1', 'tweak':
        first.ctl(*command.split())
    masters = ' '.join(server.variables['BIND'] for server in servers)
    for server in servers:
        wait_redundant(first)
        server.stop()
        server.variables['MASTERS'] = masters
        server.start()
    wait_redundant(first)
    return masters


def wait_redundant(server):
    wait_for(lambda: 'any 1 machine' in server.ctl('print', 'summary', status=None), 'two copies',
             HANDOVER, interval=.3)


def commit_and_save(masters, backup, name):
    with closing(ZODB.DB(Storage(masters, 'main', wait_timeout=15))) as database:
        with database.transaction() as connection:
            connection.root()[name] = True
        last = database.lastTransaction().hex()
    wait_for(lambda: any(backup.glob('*-%s.neobackup' % last)), 'the backup', HANDOVER)


def writer_among(servers):
    return next((server for server in servers
                 if server.process.poll() is None and 'following cluster' in server.log()), None)


@pytest.mark.release
def test_the_backup_outlives_each_member_and_an_old_member_harms_nothing(new_server, backup):
    servers = [new_server(name, BACKUP=backup) for name in ('first', 'second', 'third')]
    masters = grown(servers)
    commit_and_save(masters, backup, 'grown')
    for server in servers:
        server.wait_status('OK')

    lost = writer_among(servers)
    lost.kill()
    commit_and_save(masters, backup, 'without the writer')
    lost.start()
    wait_redundant(lost)
    for server in servers:      # sooner or later, each of them is the primary
        server.kill()
        commit_and_save(masters, backup, 'without %s' % server.host)
        wait_redundant(server.start())
    assert_one_generation(backup)
    assert not [server for server in servers if 'WARNING: applications' in server.log()]

    # A command takes the turn from the member that writes.
    other = next(server for server in servers if 'following cluster' not in server.log())
    other.run('neobackup', backup, '--full')
    commit_and_save(masters, backup, 'after the command')


# -- NEO 2.8 --------------------------------------------------------------------------------------
def test_a_volume_of_the_previous_release_continues_its_backup_and_can_go_back(new_server, backup):
    server = new_server('volume', BACKUP=backup)
    present = server.checkout
    for number, checkout in enumerate([former.checkout(), present] * 2):
        server.checkout = checkout
        server.start().edit(str(number))
        server.wait_backup()
        server.stop()
    assert_one_generation(backup)

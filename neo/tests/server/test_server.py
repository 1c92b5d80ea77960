"""neoserver as the one process of a container, and outside of one."""
import os
import shlex
import signal
import socket
import subprocess
import sys
import threading
import time
from contextlib import closing
from pathlib import Path

import pytest
import transaction
import ZODB

from ...client.Storage import Storage
from ...protocol.limits import MiB
from ...server.supervision.programs import HUNG
from ..daemons import DEADLINE, wait_for
from ..full_disk import SmallDisk
from ..needs import need_program, need_root


@pytest.mark.release
def test_the_nodes_and_the_commands_inside_do_without_the_advertised_name(new_server, backup,
                                                                          tmp_path):
    (tmp_path / 'secret').write_text('0123456789abcdef\n')
    with closing(ZODB.DB(str(tmp_path / 'Data.fs'))):
        pass
    server = new_server('volume', BACKUP=backup, ADVERTISE='db.invalid',
                        SECRET_FILE=tmp_path / 'secret').start()
    server.wait_status('OK')
    server.run('neomigrate', '-s', tmp_path / 'Data.fs', '-c', 'main')
    assert 'initial database creation' in server.ctl('log')
    assert 'PersistentMapping' in server.ctl('inspect', '0x0')
    assert 'db.invalid:%d' % (server.port + 10) in server.ctl('print', 'node')
    wait_for(lambda: any(backup.glob('*.neobackup')), 'the backup')

    assert 'another neoserver is using' in server.run('neoserver', status=2)
    other = new_server('other', BIND=server.variables['BIND'])
    assert 'Choose another port' in other.run('neoserver', status=1)
    assert not other.directory.exists()

    # It was stopped on Sunday, and gets another name.
    server.stop()
    os.utime(server.directory / 'last-backup-check', (0, 0))
    server.variables['ADVERTISE'] = 'neo.invalid'
    server.start().wait_log('equals cluster main')
    server.ctl('stop')
    assert server.process.wait(DEADLINE) == 0


@pytest.mark.release
def test_no_commit_fails_while_nodes_crash_and_the_server_is_replaced(new_server, backup):
    server = new_server('volume', BACKUP=backup).start()
    database = ZODB.DB(server.storage())
    acknowledged, errors, done = [], [], threading.Event()

    def edit():
        manager = transaction.TransactionManager()
        root = database.open(manager).root()
        try:
            while not done.is_set():
                for attempt in manager.attempts(3):
                    with attempt:
                        root['count'] = len(acknowledged) + 1
                acknowledged.append(root['count'])
        except Exception as error:
            errors.append(error)

    def wait_for_edits():
        before = len(acknowledged)
        wait_for(lambda: errors or len(acknowledged) > before + 20, 'edits')

    editor = threading.Thread(target=edit)
    editor.start()
    try:
        for name in 'neostorage', 'neomaster', 'neoadmin':
            wait_for_edits()
            server.signal(name)
            server.wait_log('%s has exited on SIGKILL: starting it again' % name)
        for end in server.stop, server.kill:
            wait_for_edits()
            storage = server.pid_of('neostorage')
            end()
            wait_for(lambda pid=storage: not is_alive(pid), 'no node is left')
            server.start()
        wait_for_edits()
    finally:
        done.set()
        editor.join()
        database.close()
    assert not errors
    with server.root() as root:
        assert root['count'] == acknowledged[-1]
    server.wait_backup()


def is_alive(pid):
    try:
        return Path('/proc', str(pid), 'stat').read_text().rpartition(')')[2].split()[0] != 'Z'
    except (FileNotFoundError, ProcessLookupError):
        return False


@pytest.mark.release
def test_outside_a_container_it_prints_how_to_reach_it(new_server):
    server = new_server('volume', CONTAINER=None, CLUSTER='second')
    server.wrapper = ['env', '-u', 'NEO_DIR', '-u', 'NEO_CLUSTER']
    assert 'a name of its own' in server.run('neoserver', '--dir', server.directory, status=2)
    server.wrapper = []
    line = server.start().wait_log('for the status, run: ')
    assert 'this site is not backed up' in server.wait_status('WARNING')
    server.variables.clear()
    _, *arguments = shlex.split(line.partition('run: ')[2])
    assert 'cluster    second' in server.ctl(*arguments)
    assert 'has no backup' in server.ctl(*arguments[:2], 'restore', status=1)
    assert server.run('neoserver', '--dir', server.directory, '--health') == 'healthy\n'
    server.stop()
    server.run('neoserver', '--dir', server.directory, '--health', status=1)
    assert 'the data of cluster second, not of main' in server.run(
        'neoserver', '--dir', server.directory, '-c', 'main', '-b', '127.0.0.1:10100', status=2)


def test_as_process_1_it_reaps_orphans(new_server):
    need_root()
    need_program('nsenter')
    server = new_server('volume')
    server.wrapper = ['unshare', '--pid', '--fork', '--mount-proc', '--kill-child']
    server.start()
    outer = server.process.pid
    first = int(Path('/proc/%d/task/%d/children' % (outer, outer)).read_text())
    children = Path('/proc/%d/task/%d/children' % (first, first))
    before = children.read_text()
    os.system('nsenter --target %d --pid sh -c "true &"' % first)
    wait_for(lambda: children.read_text() == before, 'the orphan is gone')
    os.kill(first, signal.SIGTERM)
    assert server.process.wait(DEADLINE) == 0


def test_as_process_1_it_can_be_stopped_while_it_starts(new_server, tmp_path):
    need_root()
    secret = tmp_path / 'secret'
    os.mkfifo(secret)                   # the start waits for it
    server = new_server('volume', SECRET_FILE=secret)
    launcher = server.checkout / 'neoserver'
    command = 'unshare', '--pid', '--fork', '--kill-child', sys.executable, launcher
    with subprocess.Popen(command, env=server.environment) as outer, open(secret, 'w'):
        first = int(Path('/proc/%d/task/%d/children' % (outer.pid, outer.pid)).read_text())
        os.kill(first, signal.SIGTERM)
        try:
            assert outer.wait(DEADLINE) == 0
        finally:
            outer.kill()


@pytest.mark.release
def test_on_a_shared_disk_the_backup_leaves_room_for_the_database(new_server, tmp_path):
    with closing(SmallDisk(tmp_path / 'disk', 600 * MiB)) as disk:
        (tmp_path / 'disk/backup').mkdir()
        server = new_server('disk/volume', BACKUP=tmp_path / 'disk/backup').start()
        server.edit('before')
        server.wait_backup()
        disk.resize(250 * MiB)
        server.wait_status('it is paused, because only')
        server.edit('meanwhile')

        # A storage cannot start on a full disk, which is no reason to set its files aside.
        server.stop()
        disk.fill()
        server.variables['ADVERTISE'] = server.host
        server.start().wait_log('because the disk of')
        assert 'is full' in server.ctl('restore', '-y', status=1)
        wait_for(lambda: 'healthy' in server.run('neoserver', '--health', status=None), 'health')
        disk.relieve()
        disk.resize(600 * MiB)
        assert server.names() == 'before meanwhile'
        server.wait_backup()
        # If the storage has started before the disk grew, a warning about its readers comes first.
        status = server.wait_status('WARNING: S1: ')
        assert 'disk nearly full' in status
        assert 'again and again' not in status
        server.stop()


@pytest.mark.release
def test_a_node_that_hangs_fails_the_health_check_and_is_replaced(new_server):
    server = new_server('volume').start()
    server.edit('page')
    server.signal('neostorage', signal.SIGSTOP)
    began = time.monotonic()
    wait_for(lambda: 'neostorage hangs' in server.run('neoserver', '--health', status=None),
             'a failed check', HUNG + DEADLINE, interval=1)
    assert time.monotonic() - began > HUNG - 10
    server.wait_log('neostorage hangs: aborting it', HUNG + DEADLINE)
    assert server.names() == 'page'
    assert server.run('neoserver', '--health') == 'healthy\n'


def test_a_wrong_setting_of_a_node_ends_the_server(new_server):
    server = new_server('volume', SMTP_USER='neo')
    assert 'smtp' in server.run('neoserver', status=2)
    with socket.socket() as probe:
        assert probe.connect_ex((server.host, server.port))


@pytest.mark.release
def test_it_grows_to_three_servers_that_survive_the_loss_of_the_first(new_server, backup):
    first = new_server('first', BACKUP=backup).start()
    first.edit('before')
    others = [new_server(name, MASTERS=first.variables['BIND'], BACKUP_MAX_AGE='15min').start()
              for name in ('second', 'third')]
    servers = first, *others
    masters = ' '.join(server.variables['BIND'] for server in servers)
    wait_for(lambda: first.ctl('print', 'node', 'storage').count('PENDING') == 2, 'the storages')
    for server in others:
        first.ctl('add', 'master', server.variables['BIND'])
    first.ctl('add', 'all')
    first.ctl('set', 'replicas', 1)
    first.ctl('tweak')
    for server in servers:
        first.wait_status('OK', 90)
        server.stop()
        server.variables['MASTERS'] = masters
        server.start()
    first.wait_status('OK', 90)

    first.kill()
    with closing(ZODB.DB(Storage(masters, 'main'))) as database:
        with database.transaction() as connection:
            connection.root()['after'] = connection.root()['before']
    first.start().wait_status('OK', 90)
    with closing(Storage(masters, 'main')) as storage:
        last = storage.lastTransaction().hex()
    wait_for(lambda: any(backup.glob('*-%s.neobackup' % last)), 'the backup')

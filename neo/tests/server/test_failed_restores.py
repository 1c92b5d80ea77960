"""A restore of a server that meets a fault, or is killed."""
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
import ZODB

from ...cluster.monitoring.health import is_restoring
from ...protocol.limits import MiB
from ...server.own_cluster import OwnCluster
from ..daemons import wait_for
from ..full_disk import SmallDisk
from .servers import Server, lost_site, make_silent

pytestmark = pytest.mark.release


NewServer = Callable[..., Server]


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


def stopped_large_site(new_server: NewServer, backup: Path) -> Server:
    """Its restore takes long enough to be interrupted."""
    old = new_server('old', BACKUP=backup).start()
    with closing(ZODB.DB(old.storage())) as database:
        for _ in range(500):
            with database.transaction() as connection:
                connection.root()['page'] = os.urandom(50_000)
    old.wait_backup()
    old.stop()
    make_silent(backup)
    return old


def test_ctrl_c_ends_the_copy_and_the_same_command_completes_it(new_server: NewServer,
                                                                backup: Path) -> None:
    stopped_large_site(new_server, backup)
    new = new_server('new', BACKUP=backup).start()
    cluster = OwnCluster(str(new.directory))
    with new.popen('neoctl', 'restore', '-y') as restore:
        wait_for(lambda: (found := cluster.wait_running(0)) and is_restoring(found),
                 'the restore', interval=.01)
        restore.send_signal(signal.SIGINT)
    assert restore.returncode == 130
    new.ctl('restore', '-y')
    assert new.names() == 'page'


def kill_during_restore(server: Server) -> None:
    """Kill the server with all that runs beside it, as a container ends."""
    cluster = OwnCluster(str(server.directory))
    with server.popen('neoctl', 'restore', '-y') as restore:
        try:
            wait_for(lambda: (found := cluster.wait_running(0)) and is_restoring(found),
                     'the restore', interval=.01)
        finally:
            os.killpg(restore.pid, signal.SIGKILL)
    server.kill()


@pytest.mark.parametrize('has_returned', [False, True])
def test_a_restore_resumes_only_if_the_old_volume_has_not_returned(
        new_server: NewServer, backup: Path, has_returned: bool) -> None:
    old = stopped_large_site(new_server, backup)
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

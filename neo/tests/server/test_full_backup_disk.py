"""A neoserver whose backup has filled its disk."""
from contextlib import closing, suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from ...backup.store.errors import BackupError
from ...protocol.limits import MiB
from ..backup.filling import DISK, SIZE, Editor, let_expire
from ..backup.sites import Site
from ..daemons import DEADLINE, wait_for
from ..full_disk import SmallDisk

pytestmark = pytest.mark.release


def site_of(server, directory):
    site = Site(SimpleNamespace(client=server.storage), directory)
    site.folder = Path(server.variables['BACKUP'])
    return site


def write_packed_history(server, editor):
    """Return the tid of the first file that knows of the pack."""
    for _ in range(8):
        editor.edit(is_old=True)
        server.wait_backup()
    editor.pack()
    tid = editor.edit(is_old=True)
    server.wait_backup()
    return tid


def test_it_expires_while_it_is_paused_on_the_disk_of_the_database(new_server, tmp_path):
    def is_small():
        with suppress(FileNotFoundError):
            return sum(file.stat().st_size for file in site.files()) < 8 * SIZE

    with closing(SmallDisk(tmp_path / 'disk', 600 * MiB)) as disk:
        (tmp_path / 'disk/backup').mkdir()
        server = new_server('disk/volume', BACKUP=tmp_path / 'disk/backup', KEEP='1h').start()
        site = site_of(server, tmp_path)
        with closing(site.storage):
            editor = Editor(site)
            horizon = write_packed_history(server, editor)
            last = editor.edit()
            server.wait_backup()
        server.stop()
        let_expire(str(site.folder), horizon)
        assert not is_small()
        disk.resize(250 * MiB)
        server.start().wait_status('it is paused, because only')
        wait_for(is_small, 'the expiry')
        for tid in horizon, last:
            assert site.restored('--at', hex(tid)) == editor.states[tid]


@pytest.mark.parametrize('restarts', [False, True])
def test_it_expires_and_catches_up_by_itself(new_server, tmp_path, restarts):
    with closing(SmallDisk(tmp_path / 'disk', DISK)) as disk:
        server = new_server('volume', BACKUP=disk.folder, KEEP='1h').start()
        site = site_of(server, tmp_path)
        with closing(site.storage):
            editor = Editor(site)
            horizon = write_packed_history(server, editor)
            while disk.free() > 6 * SIZE:
                editor.edit()
                server.wait_backup()
            for _ in range(4):
                editor.edit()
        server.wait_status('No space left')

        if restarts:
            server.stop()
            server.start().wait_status('No space left')
        let_expire_beside_server(disk, horizon)
        server.wait_backup(2 * DEADLINE)
        server.wait_status('OK')
        for tid, contents in editor.states.items():
            if tid >= horizon:
                assert site.restored('--at', hex(tid)) == contents


def let_expire_beside_server(disk, last):
    """The server's backup is tried from time to time, and has the lock only then."""
    def has_succeeded():
        with suppress(BackupError):
            let_expire(disk.folder, last)
            return True
        return False
    wait_for(has_succeeded, 'the lock of the backup')

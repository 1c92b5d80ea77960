"""A neoserver whose backup has filled a disk of its own."""
from contextlib import closing, suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from ...backup.store.errors import BackupError
from ..backup.filling import DISK, SIZE, Editor, let_expire
from ..backup.sites import Site
from ..daemons import DEADLINE, wait_for
from ..full_disk import SmallDisk

pytestmark = pytest.mark.release


@pytest.mark.parametrize('restarts', [False, True])
def test_it_expires_and_catches_up_by_itself(new_server, tmp_path, restarts):
    with closing(SmallDisk(tmp_path / 'disk', DISK)) as disk:
        server = new_server('volume', BACKUP=disk.folder, KEEP='1h').start()
        site = Site(SimpleNamespace(client=server.storage), tmp_path)
        site.folder = Path(disk.folder)
        with closing(site.storage):
            editor = Editor(site)
            for _ in range(8):
                editor.edit(is_old=True)
                server.wait_backup()
            editor.pack()
            horizon = editor.edit(is_old=True)
            server.wait_backup()
            while disk.free() > DISK // 10 + 3 * SIZE:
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

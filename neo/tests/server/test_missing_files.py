"""A server whose volume has lost some of its files."""
import shutil

import pytest

from ..advice import advised
from .servers import lost_site

pytestmark = pytest.mark.release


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

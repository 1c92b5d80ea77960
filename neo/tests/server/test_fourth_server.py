"""A site of three servers gets a fourth, as in "Add a machine"."""
from collections.abc import Callable
from pathlib import Path

import pytest

from ...setup.install.readiness import await_backup
from .servers import Server
from .trio import Trio


@pytest.mark.release
def test_its_deploy_ends_before_its_nodes_are_added(
        new_server: Callable[..., Server], tmp_path: Path,
        capsys: pytest.CaptureFixture[str]) -> None:
    backup = tmp_path / 'backup'
    backup.mkdir()
    trio = Trio(new_server, BACKUP=backup).start()
    trio.wait_redundant()
    trio.edit('before')
    trio.wait_backup()

    fourth = new_server('fourth', BACKUP=backup)
    fourth.variables['MASTERS'] = '%s %s' % (trio.masters, fourth.variables['BIND'])
    fourth.start()
    fourth.wait_log('waits for `neoctl add master')
    await_backup(str(fourth.directory), 1)
    assert 'its backup is not checked' in capsys.readouterr().out

    first = trio.servers[0]
    first.ctl('add', 'master', fourth.variables['BIND'])
    first.ctl('add', fourth.host + '-storage')
    await_backup(str(fourth.directory), None)
    assert 'not checked' not in capsys.readouterr().out

"""An installed machine loses its only database, and keeps its backup."""
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
import ZODB

from ...scripts import neoctl
from ..daemons import wait_for
from ..needs import need, need_package
from ..network import Network, NoNetwork
from .installed import TIMEOUT, Machine

CONF, BACKUP = '/etc/neo/neo.conf', '/var/backups/main'


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[Machine]:
    need_package('supervisor')
    with ExitStack() as stack:
        try:
            network = stack.enter_context(closing(Network(1)))
        except NoNetwork:
            need('network namespaces', False)
        yield stack.enter_context(closing(Machine(network.hosts[0], tmp_path)))


def run(machine: Machine, module: str, *arguments: object) -> None:
    process = machine.start(module, *arguments)
    assert process.wait(TIMEOUT) == 0, process.log()


@pytest.mark.release
def test_the_new_cluster_waits_for_the_site(machine: Machine, tmp_path: Path) -> None:
    out, data_fs = tmp_path / 'neo-cluster', tmp_path / 'Data.fs'
    assert not neoctl.main(['init', machine.host, '--backup', '/var/backups', '--dir', str(out)])
    install = 'install', out / (machine.host + '.tar')
    migrate = 'neo.scripts.neomigrate', '-s', data_fs, '-f', CONF
    supervisorctl = 'supervisor.supervisorctl', '-c', '/etc/supervisord.conf'
    assert 'refused' not in machine.neoctl(*install)
    ZODB.DB(str(data_fs)).close()
    run(machine, *migrate)
    run(machine, *supervisorctl, 'stop', 'neobackup')
    run(machine, 'neo.scripts.neobackup', BACKUP, '-f', CONF)

    run(machine, *supervisorctl, 'stop', 'neo:*')
    data = machine.root / 'var/lib/neo/main'
    shutil.rmtree(data)
    data.mkdir()
    said = machine.neoctl(*install)
    assert 'CRITICAL: applications are refused' in said and 'restore --in-place' in said
    run(machine, *migrate)
    wait_for(lambda: 'refused' not in machine.neoctl('print', 'summary'), 'the end of the refusal')

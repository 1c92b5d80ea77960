"""The stack files, and the diffs of the manual that lead from one to the next."""
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest

from ...runtime.security import secret
from ...server.supervision.shutdown import LEAVING
from ..forkserver import ROOT
from ..rehearsal.manual import Manual, sides

MANUAL = Manual(lambda path: (ROOT / path).read_text())
SWARM = 'Edit the stack file for Swarm'
COMPOSE = 'Edit the file for Compose'
GROWTH = 'containers', 'From one container to three'


def load(text: str) -> Any:
    return pytest.importorskip('yaml').safe_load(text)


def test_growth_begins_with_the_service_that_the_move_has_added() -> None:
    _, moved = map(load, sides(MANUAL.listing('replace-relstorage', SWARM, 'diff')))
    before, _ = map(load, sides(MANUAL.listing(*GROWTH, 'diff')))
    del moved['version'], moved['services']['backend'], moved['services']['db']
    del moved['volumes']['vol-site-data'], moved['networks']['nw-public']
    assert before == moved


def test_growth_ends_with_the_complete_file() -> None:
    _, after = map(load, sides(MANUAL.listing(*GROWTH, 'diff')))
    assert after == load((ROOT / 'deploy/container/three-servers.yaml').read_text())


@pytest.mark.parametrize('heading, name', [(SWARM, 'swarm'), (COMPOSE, 'compose')])
def test_the_page_shows_the_complete_example(heading: str, name: str) -> None:
    _, shown = sides(MANUAL.listing('replace-relstorage', heading, 'diff'))
    text = (ROOT / ('deploy/container/cookieplone-%s.yaml' % name)).read_text()
    assert shown == re.sub(r'(?m)^#.*\n', '', text)


def test_docker_does_not_kill_a_server_that_waits_for_its_backup() -> None:
    servers = [service for path in (ROOT / 'deploy/container').glob('*.yaml')
               for name, service in load(path.read_text())['services'].items()
               if name.startswith('neo')]
    periods = {server.get('stop_grace_period', '10s') for server in servers}
    assert min(int(period.removesuffix('s')) for period in periods) >= 2 * LEAVING


@pytest.mark.parametrize('page, heading, number', [
    ('replace-relstorage', 'Prepare the server', 2), ('security', 'A shared secret', 0)])
def test_applications_get_only_the_secret_of_a_client(tmp_path: Path, page: str, heading: str,
                                                      number: int) -> None:
    for command in MANUAL.block(page, heading, number):
        script = 'STACK_NAME=site; ' + command.replace('/etc/neo-secrets', '.')
        subprocess.run(['sh', '-ec', script], cwd=tmp_path, check=True)
    of_applications, of_nodes = sorted([secret.read(str(path)) for path in tmp_path.iterdir()],
                                       key=len)
    assert of_applications == {'client': of_nodes['client']}
    assert of_nodes['node'] != of_nodes['client']


@pytest.mark.parametrize('name', ['swarm', 'compose'])
def test_the_backend_mounts_only_the_secret_of_a_client(name: str) -> None:
    stack = load((ROOT / ('deploy/container/cookieplone-%s.yaml' % name)).read_text())
    assert stack['services']['backend']['secrets'] == ['neo-client']
    assert stack['secrets']['neo-client'] != stack['secrets']['neo']

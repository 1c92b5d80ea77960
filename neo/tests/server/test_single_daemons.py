"""Sites that ran each daemon of the previous release in a container of its own move to neoservers,
by the steps of UPGRADE.  The daemons have the variables of that release's own files."""
import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest
import ZODB
from ZODB.blob import Blob

from ...client.Storage import Storage
from .. import former
from ..advice import advised
from ..daemons import DEADLINE
from ..periods import Place, checkouts, history_of
from .servers import Server
from .trio import Trio

pytestmark = pytest.mark.release

VOLUME = '/var/lib/neo'
Daemon = subprocess.Popen[bytes]


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def secret(tmp_path: Path) -> str:
    path = tmp_path / 'neo.secret'
    path.write_text(os.urandom(16).hex())
    return str(path)


def old_documents(path: str, directory: Path) -> list[Any]:
    former.unpack(directory, path)
    return list(pytest.importorskip('yaml').safe_load_all((directory / path).read_text()))


def start_daemon(stack: ExitStack, program: str, volume: Path, variables: dict[str, str]) -> Daemon:
    volume.mkdir(exist_ok=True)
    own = {name: value.replace(VOLUME, str(volume)) for name, value in variables.items()}
    daemon = subprocess.Popen([sys.executable, '-m', 'neo.scripts.' + program], cwd=volume,
                              env={**os.environ, **own, 'PYTHONPATH': str(checkouts()[0])})
    stack.enter_context(daemon)
    stack.callback(daemon.kill)
    return daemon


def stop(daemons: list[Daemon]) -> None:
    for daemon in daemons:
        daemon.terminate()
        assert daemon.wait(DEADLINE) == 0


def connect(masters: str, name: str, directory: Path, **options: Any) -> Any:
    storage = Storage(masters, name, wait_timeout=DEADLINE, blob_dir=str(directory), **options)
    return closing(ZODB.DB(storage))


def add_file(database: Any, name: str) -> None:
    with database.transaction() as connection:
        connection.root()[name] = Blob(name.encode() * 100_000)


def files_in(database: Any) -> list[str]:
    with database.transaction() as connection:
        for name, blob in connection.root().items():
            with blob.open() as file:
                assert file.read() == name.encode() * 100_000
        return sorted(connection.root())


def start_pod(stack: ExitStack, documents: list[Any], server: Server) -> list[Daemon]:
    """Run the pod's containers with the volume, the address and the ports of this server."""
    stateful_set, = [it for it in documents if it['kind'] == 'StatefulSet']
    ports = {'admin': server.port - 1, 'master': server.port, 'storage': server.port + 10}
    daemons = []
    for container in stateful_set['spec']['template']['spec']['containers']:
        variables = {it['name']: it.get('value') for it in container['env']}
        del variables['NEO_HTTP']
        variables.update(NEO_CLUSTER='main', NEO_ADVERTISE=server.host,
                         NEO_BIND='%s:%d' % (server.host, ports[container['name']]))
        for name in 'NEO_MASTERS', 'NEO_SECRET_FILE', 'NEO_HOSTNAME':
            variables[name] = server.environment[name]
        daemons.append(start_daemon(stack, *container['command'], server.directory, variables))
    return daemons


def test_the_chart_takes_over_the_volumes_of_the_manifests(
        new_server: Callable[..., Server], stack: ExitStack, secret: str, tmp_path: Path) -> None:
    documents = old_documents('deploy/kubernetes/neo.yaml', tmp_path)
    place = Place('bucket', tmp_path)
    nightly = place.location + '/main/1'
    trio = Trio(new_server, SECRET_FILE=secret, BACKUP=place.location + '/site')
    for number, server in enumerate(trio.servers):
        server.variables['HOSTNAME'] = 'neo-%d' % number
        for name, value in place.variables.items():
            server.variables[name.removeprefix('NEO_')] = value
    pods = [start_pod(stack, documents, server) for server in trio.servers]
    first = trio.servers[0]
    with connect(trio.masters, 'main', tmp_path / 'blobs', secret_file=secret) as database:
        add_file(database, 'before')
        place.variables['NEO_SECRET_FILE'] = secret
        place.neobackup(checkouts()[0], nightly, '-m', trio.masters, '-c', 'main')
        for server, daemons in reversed([*zip(trio.servers, pods)]):
            stop(daemons)
            add_file(database, 'without ' + server.directory.name)
            server.start()
            trio.wait_ready(server)
        history = history_of(database.storage)
    first.wait_status('NEO 2.9 may still connect', 90)
    refusal = first.ctl('finalize', '-y', status=1)
    for old_admin in re.findall(r'\bA\d+', refusal):
        first.ctl('drop', '-y', old_admin)
    first.ctl('finalize', '-y')
    first.wait_status('OK', 90)
    with connect(trio.masters, 'main', tmp_path / 'other blobs', secret_file=secret) as database:
        assert history_of(database.storage) == history
        assert len(files_in(database)) == 4
    assert place.location + '/site' in first.ctl('restore', '--in-place', '-n')

    first.ctl('restore', '--in-place', '--from', nightly, '-y')
    with connect(trio.masters, 'main', tmp_path / 'blobs', secret_file=secret) as database:
        assert files_in(database) == ['before']


def start_project(stack: ExitStack, server: Server, directory: Path) -> list[Daemon]:
    """Run the Compose project's services at the address of this server."""
    project, = old_documents('deploy/container/compose.yaml', directory)
    ports = {'admin': server.port - 1, 'master': server.port, 'storage1': server.port + 10,
             'storage2': 0}
    daemons = []
    for name, service in project['services'].items():
        variables = service['environment']
        variables.pop('NEO_HTTP', None)
        variables.update(NEO_MASTERS=server.environment['NEO_BIND'], NEO_BACKUP_MAX_AGE='26h',
                         NEO_BIND='%s:%d' % (server.host, ports[name]), NEO_ADVERTISE=server.host)
        daemons.append(start_daemon(stack, service['command'], directory / name, variables))
    return daemons


def test_a_server_restores_the_last_backup_of_a_compose_project(
        new_server: Callable[..., Server], stack: ExitStack, secret: str, tmp_path: Path) -> None:
    place = Place('directory', tmp_path)
    server = new_server('neo', CLUSTER='test', SECRET_FILE=secret, BACKUP=place.location)
    master = server.environment['NEO_BIND']
    daemons = start_project(stack, server, tmp_path)
    with connect(master, 'test', tmp_path / 'blobs') as database:
        for number in '9', '10':
            add_file(database, number)
            place.neobackup(checkouts()[0], Path(place.location, number), '-m', master, '-ctest')
        history = history_of(database.storage)
    stop(daemons)

    server.start()
    status = server.wait_status('a backup that neoserver has not made')
    assert 'applications are refused' in status
    assert 'add --from %s/10' % place.location in server.ctl('restore', '-n', status=None)
    server.ctl(*advised(status, 'restore it with `neoctl restore --in-place --from %s`'), '-y')
    with connect(master, 'test', tmp_path / 'blobs', secret_file=secret) as database:
        assert history_of(database.storage) == history
        add_file(database, 'moved')
        assert files_in(database) == ['10', '9', 'moved']
        server.wait_saved(database.lastTransaction().hex())
    server.ctl('resume', '-y')
    server.ctl('finalize', '-y')
    server.wait_status('OK')

    server.ctl('restore', '--in-place', '--from', Path(place.location, '9'), '-y')
    with connect(master, 'test', tmp_path / 'blobs', secret_file=secret) as database:
        assert files_in(database) == ['9']

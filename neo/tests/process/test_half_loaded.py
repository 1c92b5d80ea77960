"""`neoctl install` and deploy's agent meet a table that NEO 2.5 has left half-loaded."""
from base64 import b64encode
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from ...protocol.limits import SPACE_LOW
from ...scripts import neoctl
from ...setup.install.machine import Mode
from ...storage.engine.mysql.mysql_space import FULL
from ..full_disk import SmallServer
from ..half_loaded import BEGIN, new_database, with_release
from ..needs import need, need_package
from ..network import Network, NoNetwork
from .installed import Machine


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Machine]:
    need_package('supervisor')
    monkeypatch.chdir(tmp_path)
    try:
        network = Network(1)
    except NoNetwork:
        need('network namespaces', False)
    with closing(network), closing(Machine(network.hosts[0], tmp_path)) as machine:
        yield machine


@pytest.fixture
def small(tmp_path: Path) -> Iterator[SmallServer]:
    with SmallServer(tmp_path / 'disk') as small:
        small.leave(2 * SPACE_LOW)
        yield small


@pytest.mark.release
def test_the_plan_names_the_room_and_the_downtime(small: SmallServer, machine: Machine) -> None:
    database = new_database(small.server)
    assert neoctl.main(['init', machine.host]) == 0
    Path('neo-cluster/settings/neo.conf').write_text('[storage]\ndatabase = %s\n' % database)
    assert neoctl.main(['init', '--renew']) == 0
    bundle = Path('neo-cluster', machine.host + '.tar').resolve()
    machine.neoctl('install', bundle)
    stop = '-c', '/etc/supervisord.conf', 'stop', 'neo:storage_1'
    assert machine.start('supervisor.supervisorctl', *stop).wait() == 0
    assert 'half-loaded' not in machine.neoctl('install', '-n', bundle)
    with_release(database, BEGIN)

    small.leave(FULL // 2)
    refusal, = machine.neoctl('install', '-y', bundle, status=1).splitlines()
    assert 'Sorting it takes about 1 s' in refusal and 'Reload the table' in refusal

    small.leave(SPACE_LOW)
    plan = machine.ask('plan', b64encode(bundle.read_bytes()).decode(), Mode())
    assert plan['losses'] == ['a storage of %s would be down for about 1 s' % machine.host]
    assert with_release(database, 'print(engine.index_deferred)') == 'True'
    assert "MiB of the server's free space" in machine.neoctl('install', '-y', bundle)
    assert 'oid index is complete' in (machine.root / 'var/log/neo/storage_1.log').read_text()

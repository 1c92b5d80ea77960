"""The files of a machine that was installed, which keeps its daemons as UPGRADE describes.
Turning it into a server installs packages, so the rehearsal tests that."""
import json
import re
import shutil
import sys
from contextlib import closing
from pathlib import Path

import pytest

from ...client.Storage import Storage
from ..needs import need, need_package
from ..network import Network, NoNetwork
from ..process.installed import TIMEOUT, Machine
from .archives import names, thaw
from .checks import check_and_commit
from .contents import installed_client


@pytest.mark.release
@pytest.mark.parametrize('name', names('installation-*'))
def test_an_installation_is_upgraded(name: str, tmp_path: Path,
                                     monkeypatch: pytest.MonkeyPatch) -> None:
    need_package('supervisor')
    monkeypatch.chdir(tmp_path)
    thaw(name, tmp_path)
    try:
        network = Network(1)
    except NoNetwork:
        need('network namespaces', False)
    with closing(network), closing(Machine(network.hosts[0], tmp_path)) as machine:
        shutil.copytree('machine', machine.root, symlinks=True, dirs_exist_ok=True)
        (machine.root / 'var/log/neo').mkdir(exist_ok=True)
        service = machine.root / 'etc/supervisor/conf.d/neo.conf'
        service.write_text(re.sub(r'(?<=command = )\S+(?=/bin/)', sys.prefix, service.read_text()))
        update = machine.start('supervisor.supervisorctl', '-c', '/etc/supervisord.conf',
                               'update', 'neo')
        assert update.wait(TIMEOUT) == 0, update.log()
        application = machine.start(__name__, tmp_path / 'recorded.json')
        assert application.wait(TIMEOUT) == 0, application.log()


def main() -> None:
    """The application, which runs on the machine."""
    recorded = json.loads(Path(sys.argv[1]).read_text())
    check_and_commit(installed_client(Storage), recorded['contents'])

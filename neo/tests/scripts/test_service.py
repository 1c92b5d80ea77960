"""`neoctl install`, `deploy` and `uninstall` on a machine with supervisor."""
import os
import shlex
from pathlib import Path

import pytest
import ZODB

from ..advice import advised
from .private_machine import HOME, play, shell

VARIABLES = Path('neo-cluster/neo.env')
INSTALL = 'neoctl install neo-cluster/localhost.tar'
PID = 'supervisorctl pid neoserver'
ZOPE_CONF = ('<zodb_db main>\n<filestorage>\npath %s/Data.fs\n</filestorage>\nmount-point /\n'
             '</zodb_db>\n')
COUNT = """python -c '
import ZODB.config
db = ZODB.DB(ZODB.config.storageFromURL("/etc/neo/clients/main/storage.conf"))
with db.transaction() as connection:
    connection.root.count = connection.root().get("count", 0) + 1
    print(connection.root.count)
db.close()'"""


def neoctl(words: list[str], status: int = 0) -> str:
    return shell(shlex.join(['neoctl', *words]), status)


def _switch_a_zope_with_data() -> None:
    Path('zope.conf').write_text(ZOPE_CONF % HOME)
    ZODB.DB('Data.fs').close()
    switch = 'neoctl install neo-cluster/application.tar --zope zope.conf'
    words = advised(shell(switch, 1),
                    'copy it with `neomigrate -s SOURCE -f neo-cluster/neoctl.conf`',
                    SOURCE='Data.fs')
    shell(shlex.join(['neomigrate', *words]))
    assert 'Next, restart Zope' in shell(switch)


def the_life_of_a_server() -> None:
    said = shell('neoctl init localhost --backup %s/backup' % HOME)
    deploy = advised(said, 'Next, run: neoctl deploy')
    assert 'would create the user' in shell(INSTALL + ' -n')
    assert not os.path.exists('/etc/neo')
    said = shell(INSTALL)
    assert 'RUNNING' in neoctl(advised(said, 'For the status, run `neoctl print summary`'))
    said = shell('neoctl install neo-cluster/application.tar --restart', 1)
    neoctl([*advised(said, 'install it with `neoctl install %s`'), '--user', 'nobody'])
    _switch_a_zope_with_data()
    assert shell('runuser -u nobody -- ' + COUNT) == '1\n'
    shell('runuser -u nobody -g neo -- neoctl -f /etc/neo/monitor.conf print cluster')

    pid = shell(PID)
    assert 'is up to date' in neoctl(deploy)
    working = VARIABLES.read_text()
    VARIABLES.write_text(working + 'NEO_KEEP=soon\n')
    assert 'add --restart' in shell(INSTALL, 1)
    assert shell(PID) == pid
    said = neoctl(advised(working, 'wrote, and run `neoctl deploy`'), 1)
    assert 'NEO_KEEP' in said and 'back in its previous state' in said
    assert shell(COUNT) == '2\n'

    VARIABLES.write_text(working + 'NEO_DIR=/var/lib/other\n')
    assert 'has no database' in shell('neoctl deploy', 1)
    VARIABLES.write_text(working)
    shell('neoctl init localhost --backup %s/backup --dir other' % HOME)
    assert 'none of the secrets' in shell('neoctl deploy --dir other', 1)
    assert 'nothing to downgrade to' in shell('neoctl deploy --downgrade', 1)
    assert 'would' in shell('neoctl restore -n')

    assert 'the cluster still has M1 and S1' in shell('neoctl uninstall', 1)
    assert 'would remove /opt/neo' in shell('neoctl uninstall --force -n')
    shell('supervisorctl stop neoserver && mv /var/lib/neo /var/lib/away')
    assert 'has disappeared' in shell('neoctl deploy', 1)
    shell('mv /var/lib/away /var/lib/neo && neoctl deploy')
    assert shell(COUNT) == '3\n'


@pytest.mark.release
@pytest.mark.timeout(660)       # beyond the limit of `play`
def test_the_life_of_a_server(tmp_path: Path) -> None:
    play(the_life_of_a_server, tmp_path)

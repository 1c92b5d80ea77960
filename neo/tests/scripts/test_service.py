"""`neoctl install`, `deploy` and `uninstall` on a machine with supervisor."""
import os
import re
import shlex
import signal
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import ZODB

from ...own_version import __version__
from ...setup.bundle import read_bundle
from ...setup.install.machine import Machine, Request
from ...setup.install.programs import COMPLETE
from ...setup.install.readiness import why_not_up_to_date
from ...setup.release import digest_of, package_files
from ..advice import advised
from ..daemons import wait_for
from .private_machine import BIN, HOME, play, shell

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
    said = neoctl([*advised(said, 'install it with `neoctl install %s`'), '--user', 'nobody'])
    assert 'from another database' in said and 'only restart it' in said
    _switch_a_zope_with_data()
    assert shell('runuser -u nobody -- ' + COUNT) == '1\n'
    shell('runuser -u nobody -g neo -- neoctl -f /etc/neo/monitor.conf print cluster')
    for path in '/etc/neo/secret', '/etc/neo/clients/main/secret':
        refused('runuser -u daemon -g neo -- cat ' + path, 'Permission denied')

    assert not shell('find /etc/neo -user neo')
    refused('runuser -u neo -- touch /etc/neo/secret', 'Permission denied')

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
    assert 'the database is still in' in shell('neoctl deploy', 1)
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


def refused(command: str, reason: str) -> None:
    assert reason in shell(command, 1)


@contextmanager
def edited(path: Path, pattern: str, replacement: str) -> Iterator[None]:
    before = path.read_text()
    path.write_text(re.sub(pattern, replacement, before))
    yield
    path.write_text(before)


def mistakes_before_the_first_start() -> None:
    shell('neoctl init localhost --backup %s/backup' % HOME)
    Path('/etc/fstab').write_text('/dev/sdz1 %s/backup ext4 nofail 0 0\n' % HOME)
    refused(INSTALL + ' -n', 'is not mounted')
    Path('/etc/fstab').unlink()

    shell('mkdir /etc/neo && echo the only copy > /etc/neo/backup.key')
    shell('echo another key > neo-cluster/backup.key')
    refused(INSTALL + ' -n', 'has another key')
    shell('rm /etc/neo/backup.key neo-cluster/backup.key')

    shell('cp neo-cluster/neoctl.conf /etc/neo')
    refused(INSTALL + ' -n', 'must become a link')
    shell('rm /etc/neo/neoctl.conf')

    shell('printf "127.0.0.1 localhost db1\\nfd00::2 db2\\n" > /etc/hosts')
    shell('neoctl init db1 db2 --backup /opt/shared --dir ipv6')
    refused('neoctl install -n ipv6/db1.tar', 'db2 has only IPv6')

    with socket.create_server(('127.0.0.1', 10010)):
        refused(INSTALL + ' -t 5', 'port 10010 is in use')


def a_machine_that_is_in_use() -> None:
    """No server starts."""
    shell('neoctl init localhost')
    shell('mkdir -p /etc/neo/clients/main && touch /etc/neo/installed.json'
          ' /etc/neo/clients/main/installed.json')
    for command in (INSTALL, 'neoctl install neo-cluster/application.tar --user nobody',
                    'neoctl uninstall', 'neoctl restore'):
        refused(command + ' -n', 'is from an installation of NEO 2.9')
    shell('mv /etc/neo/installed.json /etc/neo/neo.conf')
    refused(INSTALL + ' -n', 'describes separate daemons')
    shell('rm /etc/neo/neo.conf')

    installed = Path('/etc/neo/neo.env')
    installed.write_text(VARIABLES.read_text() + 'NEO_ADVERTISE=localhost\n')
    with edited(installed, 'NEO_CLUSTER=main', 'NEO_CLUSTER=shop'):
        refused(INSTALL + ' -n', 'this machine has the cluster shop')
    with edited(installed, 'NEO_ADVERTISE=localhost', 'NEO_ADVERTISE=db2'):
        refused(INSTALL + ' -n', 'this machine is db2')

    # The server is down, so nobody knows whether it has the last copy.
    Path('/etc/supervisor/conf.d/neoserver.conf').touch()
    refused('neoctl uninstall -n', 'the cluster cannot confirm')
    with edited(installed, 'NEO_ADVERTISE=localhost', ''):
        refused('neoctl uninstall -n', 'the cluster cannot confirm')


def mistakes_on_a_running_site() -> None:
    application = 'neoctl install -t 2 --user nobody %s/application.tar'
    shell('neoctl init localhost --backup %s/backup' % HOME)
    shell(INSTALL)
    shell(application % 'neo-cluster')

    with edited(Path('neo-cluster/secret'), 'node: .*', 'node: the one that was stolen'):
        refused('neoctl deploy -n', 'none of the secrets of the role node')
    with edited(Path('neo-cluster/secret'), 'client: .*', 'client: not yet on the servers'):
        refused(application % 'neo-cluster' + ' -n', 'first deploy the servers')
    shell('neoctl init staging --dir staging')
    refused(application % 'staging' + ' -n', 'the bundle is for another one')

    storage_conf = Path('/etc/neo/clients/main/storage.conf')
    with edited(storage_conf, 'master_nodes .*', 'read-only true\nmaster_nodes previous:10000'):
        shell(application % 'neo-cluster')
        assert 'read-only true\n    master_nodes localhost:10000\n' in storage_conf.read_text()

    shell('cp -a /var/lib/neo/main /var/lib/neo/copy')
    with edited(VARIABLES, '/var/lib/neo/main', '/var/lib/neo/copy'):
        refused('neoctl deploy -n', 'the database is still in')

    # The name of a lost machine is gone.
    with (edited(VARIABLES, 'NEO_MASTERS=.*', "NEO_MASTERS='localhost lost'"),
          edited(Path('/etc/neo/neo.env'), 'NEO_MASTERS=.*', "NEO_MASTERS='localhost lost'")):
        shell(INSTALL + ' -n')

    # The machine is new, and nobody has mounted the backup's disk.
    shell('supervisorctl stop neoserver && rm -r /etc/neo /var/lib/neo backup')
    refused('neoctl deploy -n', 'backup/main has disappeared')


def restoring_as_root() -> None:
    shell('neoctl init localhost --backup %s/backup' % HOME)
    # Any file of the server's user could name this program.
    Path('whoami').write_text('#!/bin/sh\nid -un >> /var/lib/neo/main/callers\nexit 1\n')
    Path('whoami').chmod(0o755)
    Path('neo-cluster/aws.conf').write_text('[default]\ncredential_process = %s/whoami\n' % HOME)
    VARIABLES.write_text(VARIABLES.read_text() + 'AWS_ACCESS_KEY_ID=\n')    # that of the tests
    shell(INSTALL)
    callers = Path('/var/lib/neo/main/callers')
    with subprocess.Popen(['neoctl', 'restore', '-n', '--from', 's3://backups/site']) as restore:
        wait_for(lambda: callers.exists() and callers.read_text(), 'the program')
        restore.kill()                  # it would try again for a minute
    assert set(callers.read_text().split()) == {'neo'}

    shell('mkdir -m 700 private && mkdir private/copy')
    refused('neoctl restore --from private/copy', 'who cannot read')
    shell('mkdir private/neo && mount --bind /opt/neo/lib/*/site-packages/neo private/neo')
    refused('PYTHONPATH=private neoctl restore', 'use the neoctl that is installed')

    shell('neoctl install neo-cluster/application.tar --user nobody')
    shell(COUNT)
    tid = re.findall(r'0x[0-9a-f]{16}', shell('neoctl print ids'))[-1]
    assert shell(COUNT) == '2\n'
    shell('supervisorctl restart neoserver && neoctl deploy')   # its stop completes the backup
    shell('neoctl restore -y --at ' + tid)
    assert shell(COUNT) == '2\n'
    assert not shell('find /var/lib/neo/main backup/main ! -user neo')


def deploying_on_a_troubled_site() -> None:
    shell('neoctl init localhost --backup %s/backup' % HOME)
    shell(INSTALL)
    shell('supervisorctl stop neoserver && chmod -R a-w backup/main')
    refused('neoctl deploy -t 15', 'its backup fails')
    shell('supervisorctl stop neoserver && chmod -R u+w backup/main')

    # With the wheel's path, an installed program of another release would import the wheel's code.
    tell = '\nimport os; print("path:", os.environ.get("PYTHONPATH"))\nimport sys'
    with edited(Path(BIN, 'neoctl'), '\nimport sys', tell):
        assert 'localhost: path: None' in shell('neoctl deploy')

    # While it has no primary, a server that the cluster counts on must not pass for a broken one.
    with edited(Path('/etc/neo/neo.env'), 'NEO_MASTERS=.*', "NEO_MASTERS='localhost db2'"):
        bundle = read_bundle('neo-cluster/localhost.tar')
        machine = Machine(bundle, Request(restart=True))
    master, = [int(path.parent.name) for path in Path('/proc').glob('[0-9]*/comm')
               if path.read_text() == 'neomaster\n']
    os.kill(master, signal.SIGKILL)
    wait_for(lambda: why_not_up_to_date(bundle.variables), 'the failover', interval=.01)
    assert machine.must_wait_for_others()


def _build_the_next_release() -> str:
    """Make its environment as `deploy` would, but without downloads.  Return its neoctl."""
    major, minor = __version__.split('.')[:2]
    version = '%s.%d' % (major, int(minor) + 1)
    draft = Path('/opt/neo-releases/draft')
    shell('mkdir -p %s/others && cd /opt/neo && mount --bind others %s/others && tar -c'
          ' --exclude=./others --exclude=tests . | tar -x -C %s' % (draft, draft, draft))
    module, = draft.glob('lib/*/site-packages/neo/own_version.py')
    module.write_text(module.read_text().replace(__version__, version))
    digest = digest_of(package_files(module.parent))
    (draft / COMPLETE).touch()
    shell('mv %s %s-%s' % (draft, draft.with_name(version), digest))
    return '%s-%s/bin/python -m neo.scripts.neoctl' % (draft.with_name(version), digest)


def upgrades_that_fail() -> None:
    def release() -> str:
        return shell(BIN + '/neoctl --version')

    shell('neoctl init localhost --backup %s/backup' % HOME)
    shell(INSTALL)
    old = release()
    newer = _build_the_next_release()

    # /opt/neo cannot be renamed.
    shell('mount --rbind /opt/neo /opt/neo')
    refused(newer + ' deploy', 'back in its previous state')
    shell('umount --lazy /opt/neo')

    shell('mv /etc/neo /etc/full && mkdir /etc/neo && mount -t tmpfs -o size=64k none /etc/neo &&'
          ' cp -a /etc/full/. /etc/neo && ! cp /dev/zero /etc/neo/filler')
    with edited(VARIABLES, r'\Z', 'NEO_KEEP=40d\n'):
        refused('neoctl deploy', 'back in its previous state')
    shell('rm /etc/neo/filler')

    # A server that was stopped is not rolled back, so the operator downgrades it.
    shell('supervisorctl stop neoserver')
    with edited(VARIABLES, r'\Z', 'NEO_KEEP=soon\n'):
        refused(newer + ' deploy', 'does not start')
    assert release() != old
    shell(newer + ' deploy --downgrade -y')
    assert release() == old
    assert 'is up to date' in shell('neoctl deploy --downgrade')


@pytest.mark.release
@pytest.mark.timeout(660)       # beyond the limit of `play`
@pytest.mark.parametrize('scenario', [the_life_of_a_server, mistakes_before_the_first_start,
                                      a_machine_that_is_in_use, mistakes_on_a_running_site,
                                      restoring_as_root, deploying_on_a_troubled_site,
                                      upgrades_that_fail])
def test_on_a_private_machine(scenario: Callable[[], None], tmp_path: Path) -> None:
    play(scenario, tmp_path)

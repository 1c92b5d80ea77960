"""docs/install.md: what neo.conf and the files for supervisor and systemd do, in folders
and at ports that are free."""
import os
import pwd
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from xmlrpc.client import ServerProxy

import pytest
import ZODB
from supervisor.xmlrpc import SupervisorTransport

from neo.client.Storage import Storage

from ... import __version__
from ...local.ports import Port
from ...local.process import Child, Process
from ...scripts import neoctl
from ..daemons import wait_for
from ..forkserver import Fork
from ..needs import need_program
from ..network import ADDRESS, Network, NoNetwork
from ..pages import DOCS, files, text
from ..servers.mariadb import MariaDB

FILES = files('install.md')
PAGE = text('install.md')
UPGRADES = text('operations.md').partition('### Rolling upgrade')[2].partition('\n#')[0]
SLOW = 150.0                    # seconds for real commands on a busy machine
ROOT = DOCS.parent
ROTATION = (ROOT / 'deploy/logrotate/neo').read_text()
UNITS = sorted((ROOT / 'deploy/systemd').glob('*.service'))
# What Debian's package has in its place.
SUPERVISORD = '''
[unix_http_server]
file = %(root)s/socket
[supervisord]
nodaemon = true
logfile = %(root)s/supervisord.log
pidfile = %(root)s/supervisord.pid
childlogdir = %(root)s
[rpcinterface:supervisor]
supervisor.rpcinterface_factory = supervisor.rpcinterface:make_main_rpcinterface
[supervisorctl]
serverurl = unix://%(root)s/socket
[include]
files = %(root)s/etc/supervisor/conf.d/*.conf
'''


class Machine:
    """A folder in place of /, with the user and the programs of this process."""

    def __init__(self) -> None:
        self.root = Path(tempfile.mkdtemp(prefix='neo-'))
        self.changes = {
            r'(?<![\w/])/(?=(etc|srv|var)/)': '%s/' % self.root,
            r'/opt/neo/': sys.prefix + '/',         # second, since the checkout may be in /srv
            r'(?<=user = )neo': pwd.getpwuid(os.getuid()).pw_name}

    def placed(self, text: str) -> str:
        for pattern, new in self.changes.items():
            text = re.sub(pattern, new, text)
        return text

    def write(self, name: str) -> None:
        """That file of the page, and the folders that it names."""
        path = Path(self.placed(name.split()[0]))
        path.parent.mkdir(parents=True, exist_ok=True)
        self._place(path, FILES[name])

    def copy(self, folder: str) -> None:
        """What the page copies into this folder of /etc."""
        command = re.search(r'^cp .* /etc/%s/$' % folder, PAGE, re.M)
        assert command is not None
        copied = self.root / 'etc' / folder
        copied.mkdir(parents=True)
        subprocess.run(shlex.split(self.placed(command[0])), cwd=ROOT, check=True)
        for path in copied.rglob('*.*'):
            if path.is_file():
                self._place(path, path.read_text())

    def _place(self, path: Path, text: str) -> None:
        path.write_text(self.placed(text))
        for named in re.findall(r'%s/\S+' % self.root, path.read_text()):
            Path(named).parent.mkdir(parents=True, exist_ok=True)

    def close(self) -> None:
        shutil.rmtree(self.root, ignore_errors=True)


@pytest.fixture
def machine() -> Iterator[Machine]:
    with closing(Machine()) as machine:
        yield machine


def test_check_config(machine: Machine) -> None:
    command = re.search(r'^runuser -u neo -- \S+/(neostorage) (.*)', machine.placed(PAGE), re.M)
    assert command is not None
    machine.write('/etc/neo/neo.conf')
    check = Process('check', 'neo.scripts.' + command[1], shlex.split(command[2]), machine.root,
                    Fork)
    assert check.start().wait() == 0, check.log()


class Supervised:
    """The cluster of the page, under a supervisord.  `certificates` is the directory of a CA."""

    def __init__(self, machine: Machine, certificates: Path | None = None) -> None:
        self.machine, self.root = machine, machine.root
        self._certificates = certificates
        self.master, self.admin = Port(), Port()
        machine.changes.update({'127.0.0.1:10000': str(self.master),
                                '127.0.0.1:9999': str(self.admin)})
        lines = ['\n%s = %s' % setting for setting in self._credentials('db1').items()]
        machine.changes[r'(?<=\[DEFAULT\])'] = ''.join(lines)
        machine.write('/etc/neo/neo.conf')
        machine.copy('supervisor/conf.d')
        (self.root / 'supervisord.conf').write_text(SUPERVISORD % {'root': self.root})
        self.daemon = Process('supervisord', 'supervisor.supervisord', ['-n'], self.root, Child)
        self.daemon.start()

    def _credentials(self, holder: str) -> dict[str, Any]:
        if self._certificates is None:
            return {}
        names = {'ca': 'ca.crt', 'cert': holder + '.crt', 'key': holder + '.key'}
        return {option: str(self._certificates / name) for option, name in names.items()}

    def shell(self, command: str) -> str:
        """Return what a command prints."""
        done = subprocess.run(
            ['sh', '-c', command], cwd=self.root, text=True, capture_output=True,
            env={**os.environ, 'PATH': '%s/bin:%s' % (sys.prefix, os.environ['PATH'])})
        return done.stdout + done.stderr

    def programs(self) -> dict[str, Any]:
        """What supervisor says of each."""
        with ServerProxy('http://localhost', SupervisorTransport(
                serverurl='unix://%s/socket' % self.root)) as proxy:
            found: Any = proxy.supervisor.getAllProcessInfo()
        return {program['name']: program for program in found}

    def wait_states(self, state: str) -> None:
        wait_for(lambda: {name: program['statename'] for name, program in self.programs().items()}
                 == dict.fromkeys(('master', 'storage_1', 'storage_2', 'admin'), state),
                 'all are ' + state, SLOW, .1)

    def neoctl(self, *arguments: str) -> str:
        credentials = ['--%s=%s' % setting for setting in self._credentials('anna').items()]
        process = Process('neoctl', 'neo.scripts.neoctl',
                          ['-a', self.admin, *credentials, *arguments], self.root, Fork)
        before = len(process.log())
        process.start().wait()
        return process.log()[before:].strip()

    def wait_whole(self) -> None:
        wait_for(lambda: re.search('2 running.*may_lose +any 1 storage',
                                   self.neoctl('print', 'summary'), re.S),
                 'both storages are up to date', SLOW, .1)

    def restart(self) -> None:
        """As for a rolling upgrade."""
        for command in re.findall('^ +(supervisorctl .*)', UPGRADES, re.M):
            self.shell(command)
            self.wait_states('STOPPED' if ' stop ' in command else 'RUNNING')
        self.wait_whole()

    def count(self) -> int:
        """Add 1 to a number that is in the database."""
        storage = Storage(str(self.master), 'test', **self._credentials('zope'))
        with closing(ZODB.DB(storage)) as db, db.transaction() as connection:
            root = connection.root()
            root['count'] = root.get('count', 0) + 1
            return int(root['count'])

    def close(self) -> None:
        self.daemon.signal(signal.SIGTERM)      # it ends them first
        self.daemon.wait(SLOW)
        self.master.close()
        self.admin.close()


@pytest.mark.release
def test_supervisor(machine: Machine) -> None:
    with closing(Supervised(machine)) as cluster:
        wait_for(lambda: cluster.neoctl('print', 'cluster') == 'RUNNING', 'it runs', SLOW, .5)
        assert cluster.count() == 1
        cluster.wait_whole()

        # One that is restarted, or killed, comes back.
        assert 'storage_1: started' in cluster.shell('supervisorctl restart neo:storage_1')
        cluster.wait_whole()
        os.kill(cluster.programs()['storage_2']['pid'], signal.SIGKILL)
        assert cluster.count() == 2
        cluster.wait_whole()

        # Logs are rotated.
        log = cluster.root / 'var/log/neo/storage_1.log'
        log.rename(log.with_suffix('.log.1'))
        rotated = re.search(r'postrotate\n +(.*)\n', ROTATION)
        assert rotated is not None
        cluster.shell(rotated[1])
        wait_for(log.exists, 'a new log')

        # An upgrade.
        cluster.restart()
        assert cluster.count() == 3
        assert 'release ' + __version__ in log.read_text()

        # Nodes that are told to stop stay down.
        cluster.wait_states('RUNNING')
        assert cluster.neoctl('stop') == 'the cluster has stopped'
        cluster.wait_states('EXITED')


@pytest.mark.release
def test_supervisor_with_mariadb_and_certificates(machine: Machine, tmp_path: Path) -> None:
    for command in 'init', 'node db1 --host 127.0.0.1', 'client zope', 'operator anna':
        assert not neoctl.main(['cert', *command.split(), '--dir', str(tmp_path)])
    with MariaDB() as first, MariaDB() as second:
        machine.changes[r'\S+/disk1/neo/storage.sqlite'] = first.new_database()
        machine.changes[r'\S+/disk2/neo/storage.sqlite'] = second.new_database()
        with closing(Supervised(machine, tmp_path)) as cluster:
            cluster.wait_whole()
            assert cluster.count() == 1
            assert re.search('^security +TLS', cluster.neoctl('print', 'summary'), re.M)
            assert not list(cluster.root.rglob('*.sqlite'))

            os.kill(cluster.programs()['storage_2']['pid'], signal.SIGKILL)
            assert cluster.count() == 2
            cluster.wait_whole()
            cluster.restart()
            assert cluster.count() == 3


def test_units(machine: Machine) -> None:
    """As far as that can be seen where systemd does not run."""
    analyze = 'systemd-analyze'
    need_program(analyze)
    machine.copy('systemd/system')
    units = sorted((machine.root / 'etc/systemd/system').glob('*.service'))
    done = subprocess.run([analyze, 'verify', *units], text=True, capture_output=True)
    assert (done.returncode, done.stdout + done.stderr) == (0, '')
    # What they have in common holds for each.
    for unit in units:
        done = subprocess.run([analyze, 'security', '--offline=true', '--threshold=25', unit],
                              text=True, capture_output=True)
        assert done.returncode == 0, done.stdout + done.stderr


# -- machines with a network of their own, at the default ports -----------------------------------
def started(machine: Machine, number: int, spawn: object) -> list[Process]:
    """What systemd starts on the n-th machine, with the name of the section of the storage."""
    network = ADDRESS.removesuffix('%d')
    machine.changes.update({r'(?<=bind = )10\.0\.0\.1': ADDRESS % number,
                            r'\b10\.0\.0\.': network})
    machine.write('/etc/neo/neo.conf on 10.0.0.1')
    (machine.root / 'etc/neo/secret').write_text('5e' * 16)
    processes = []
    for unit in UNITS:
        command = re.search(r'^ExecStart=(.*)', machine.placed(unit.read_text()), re.M)
        assert command is not None
        program, *arguments = shlex.split(command[1].replace('%i', 'storage_1'))
        program = os.path.basename(program)
        processes.append(Process(program, 'neo.scripts.' + program, arguments, machine.root, spawn))
        processes[-1].start()
    return processes


def made(hosts: int) -> Network:
    try:
        return Network(hosts)
    except NoNetwork as error:
        pytest.skip(str(error))


def test_by_hand(tmp_path: Path) -> None:
    block = re.search(r'^```sh\n(neomaster .*?)```', PAGE, re.S | re.M)
    assert block is not None
    *nodes, order = [
        shlex.split(line) for line in block[1].splitlines()]
    network = made(1)

    def started(command: str, *arguments: str) -> Process:
        return Process(command, 'neo.scripts.' + command, arguments, tmp_path,
                       network.hosts[0].spawn).start()

    running = [started(*node) for node in nodes]
    try:
        wait_for(lambda: started(*order).wait() == 0, 'the cluster is created', interval=.1)
    finally:
        for process in running:
            process.signal(signal.SIGKILL)
            process.wait()
        network.close()


def test_three_machines() -> None:
    network = made(3)
    machines = [Machine() for _ in network.hosts]
    running: list[list[Process]] = []
    try:
        for number, (machine, host) in enumerate(zip(machines, network.hosts), 1):
            running.append(started(machine, number, host.spawn))

        def summary(number: int) -> str:
            """As neoctl prints it there."""
            conf = machines[number].root / 'etc/neo/neo.conf'
            ctl = Process('neoctl', 'neo.scripts.neoctl', ['-f', conf, 'print', 'summary'],
                          machines[number].root, network.hosts[number].spawn)
            before = len(ctl.log())
            ctl.start().wait()
            return ctl.log()[before:]

        wait_for(lambda: 'may_lose   any 1 storage, any 1 machine' in summary(0),
                 'all are there', interval=.1)
        masters = ' '.join('%s:10000' % host.host for host in network.hosts)
        secret = machines[0].root / 'etc/neo/secret'
        with closing(ZODB.DB(Storage(masters, 'test', secret_file=secret))) as db:
            for process in running[0]:
                process.signal(signal.SIGKILL)
            with db.transaction() as connection:
                connection.root()['written'] = True
        wait_for(lambda: 'storages   3, of which 2 running' in summary(1), 'two go on',
                 interval=.1)
    finally:
        for process in sum(running, []):
            process.signal(signal.SIGKILL)
            process.wait()
        network.close()
        for machine in machines:
            machine.close()

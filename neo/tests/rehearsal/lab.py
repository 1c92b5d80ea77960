"""Machines in a network of their own, and the repository from which they get NEO.

    with open_lab() as lab:
        admin, db1 = lab.machine('admin', [lab.with_packages('git')]), lab.machine('db1')
        lab.type(admin, ['git clone REPOSITORY neo', 'neo/tools/install', 'ssh db1 true'])
        lab.follow(admin, 'operations', 'Add a machine')
"""
import ctypes
import hashlib
import os
import shutil
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

from . import cache
from .cache import ROOT, Failure, cached, call
from .machine import Machine
from .manual import Manual

ADDRESS = '10.84.0.%d'          # seen only inside the lab
REPOSITORY = '/mnt/repository'
UNCOMMITTED = 'uncommitted'     # in place of a commit: the files of the checkout as they are
DEBIAN_PACKAGES = 'python3-venv git sudo'       # what isolated machines can install
DOWNLOAD_VARIABLES = 'http_proxy', 'https_proxy', 'no_proxy', 'PIP_INDEX_URL', 'PIP_DEFAULT_TIMEOUT'
APT_INSTALL = 'DEBIAN_FRONTEND=noninteractive apt-get -qq install -y --no-install-recommends '
CLONE_NEWNET = 0x40000000


class Lab:

    def __init__(self, directory: Path, commit: str) -> None:
        self.directory = directory
        self.machines: dict[str, Machine] = {}
        self.substitutions: list[str] = []
        self.suite = cache.SUITE        # the Debian of new machines
        self.older_python: str | None = None        # a version for which they find wheels too
        self.cleanups = ExitStack()     # closed once the machines are off
        self._addresses: dict[str, str] = {}
        self._numbers = count(1)
        self._began = time.monotonic()
        self._repository = directory / 'repository'
        call('git', 'clone', '--quiet', '--bare', ROOT, self._repository)
        self._git('symbolic-ref', 'HEAD', 'refs/heads/main')
        self.commit = self._resolve(commit)
        self.publish(self.commit)
        self.manual = self.manual_of(self.commit)
        cache.require('ip', 'iproute2')
        cache.require('ssh-keygen', 'openssh-client')
        call('ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', directory / 'key')
        self._switch = subprocess.Popen(['unshare', '--net', 'sh', '-c', 'echo; exec cat'],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self._switch.stdout and self._switch.stdout.readline(), 'no network namespace'
        self._network = '/proc/%d/ns/net' % self._switch.pid
        self._ip('link add switch type bridge', 'link set switch up',
                 'address add %s/24 dev switch' % (ADDRESS % 254))

    def close(self) -> None:
        for machine in self.machines.values():
            machine.power_off()
        self._switch.communicate()
        self.cleanups.close()

    def say(self, text: str) -> None:
        print('%4d s  %s' % (time.monotonic() - self._began, text), flush=True)

    def substitute(self, text: str) -> None:
        """Note a difference from what a user would do or have. The runner lists them."""
        if text not in self.substitutions:
            self.substitutions.append(text)

    # -- the repository ---------------------------------------------------------------------------
    def _git(self, *arguments: str | Path) -> str:
        return call('git', '--git-dir', self._repository, *arguments)

    def _resolve(self, commit: str) -> str:
        if commit != UNCOMMITTED:
            return call('git', '-C', ROOT, 'rev-parse', '--verify', commit + '^{commit}').strip()
        self._git('-C', ROOT, '--work-tree', ROOT, 'add', '--all')
        return self._git('-c', 'user.name=NEO', '-c', 'user.email=neo@localhost', 'commit-tree',
                         self._git('write-tree').strip(), '-p', self._resolve('HEAD'),
                         '-m', 'Uncommitted changes').strip()

    def publish(self, commit: str) -> None:
        """Let `git clone` and `git pull` get this commit from now on."""
        self._git('update-ref', 'refs/heads/main', commit)

    def manual_of(self, commit: str) -> Manual:
        return Manual(lambda path: self._git('show', '%s:%s' % (commit, path)))

    # -- the network ------------------------------------------------------------------------------
    def _ip(self, *commands: str) -> None:
        call('nsenter', '--net=' + self._network, 'sh', '-ec',
             '\n'.join('ip ' + command for command in commands))

    def address(self, name: str) -> str:
        """Return the address that a host name has in the lab, whether or not the machine exists."""
        if name not in self._addresses:
            self._addresses[name] = ADDRESS % (len(self._addresses) + 1)
            for machine in self.machines.values():
                if machine.pid and machine.name in self._addresses:
                    self._write_hosts(machine)
        return self._addresses[name]

    def _write_hosts(self, machine: Machine) -> None:
        # As on Debian, a machine's own name means 127.0.1.1.
        hosts = {'localhost': '127.0.0.1', **self._addresses, machine.name: '127.0.1.1'}
        machine.write('/etc/hosts.new', ''.join('%s %s\n' % (hosts[name], name) for name in hosts))
        machine.path('/etc/hosts.new').rename(machine.path('/etc/hosts'))

    def _connect(self, machine: Machine) -> None:
        address, port = self.address(machine.name), 'port%d' % next(self._numbers)
        hardware = '02:00:00:00:00:%02x' % int(address.rpartition('.')[2])
        self._ip('link add %s type veth peer name eth0 address %s netns %d'
                 % (port, hardware, machine.pid), 'link set %s master switch up' % port)
        self._write_hosts(machine)
        machine.run('ip link set lo up; ip address add %s/24 dev eth0; ip link set eth0 up'
                    % address)

    def enter(self) -> None:
        """Move the calling thread into the lab's network, for good."""
        with open(self._network) as network:
            if ctypes.CDLL(None, use_errno=True).setns(network.fileno(), CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), 'setns')

    # -- machines ---------------------------------------------------------------------------------
    def machine(self, name: str, layers: Sequence[Path] = (), online: bool = False,
                system: Path | None = None, disks: dict[str, Path] | None = None) -> Machine:
        """Boot a fresh machine, which replaces any other of that name.

        Root can log in from each machine to the others. An `online` machine is in this computer's
        network instead, where it can download packages; it runs neither sshd nor supervisor.
        `system` replaces the usual Debian below the layers. `disks` maps the machine's paths to
        directories of this computer, which it can write, and which can carry overlays.
        """
        if name in self.machines:
            self.machines.pop(name).destroy()
        mounts = {REPOSITORY: self._repository}
        if not online:
            mounts['/mnt/wheels'] = cache.wheels(older_python=self.older_python)
            mounts['/mnt/debs'] = self.debs(DEBIAN_PACKAGES)
        machine = self.machines[name] = Machine(
            name, self.directory / ('%s-%d' % (name, next(self._numbers))),
            [*layers, system or cache.debian(self.suite)], mounts,
            None if online else self._connect, disks or {})
        machine.boot()
        if online:
            self._allow_downloads(machine)
        else:
            self._isolate(machine)
        return machine

    def _allow_downloads(self, machine: Machine) -> None:
        for path in '/etc/resolv.conf', '/etc/hosts':
            machine.write(path, Path(path).read_text())
        machine.environment |= {name: os.environ[name] for name in DOWNLOAD_VARIABLES
                                if name in os.environ}
        if authorities := ssl.get_default_verify_paths().cafile:
            machine.write('/run/authorities.crt', Path(authorities).read_text())
            for name in 'SSL_CERT_FILE', 'PIP_CERT', 'REQUESTS_CA_BUNDLE':
                machine.environment[name] = '/run/authorities.crt'

    def _isolate(self, machine: Machine) -> None:
        self.substitute('machines are namespaces with supervisor, and /etc/hosts is their DNS')
        self.substitute('pip and apt install from directories that were downloaded beforehand')
        self.substitute('ssh accepts the key of an unknown host without asking')
        machine.write('/etc/resolv.conf', '')
        machine.write('/etc/pip.conf', '[global]\nno-index = true\nfind-links = /mnt/wheels\n')
        machine.write('/etc/apt/sources.list', 'deb [trusted=yes] file:/mnt/debs ./\n')
        machine.write('/etc/ssh/ssh_config.d/lab.conf', 'StrictHostKeyChecking accept-new\n')
        machine.write('.ssh/id_ed25519', (self.directory / 'key').read_text(), 0o600)
        machine.write('.ssh/authorized_keys', (self.directory / 'key.pub').read_text(), 0o600)

    def layer(self, name: str, script: str, below: Sequence[Path] = (),
              system: Path | None = None) -> Path:
        """Return the cached changes that these commands make to an online machine."""
        def build(path: Path) -> None:
            machine = self.machine('builder', below, online=True, system=system)
            machine.run(script, timeout=3600)
            self.machines.pop('builder').power_off()
            (machine.directory / 'upper').rename(path)
        names = [path.name for path in (*below, system or cache.debian(self.suite))]
        return cached(name, (script, names), build)

    def with_packages(self, packages: str, system: Path | None = None) -> Path:
        """Return a layer in which these Debian packages are installed."""
        return self.layer('packages', 'apt-get -qq update\n%s%s\napt-get clean'
                          % (APT_INSTALL, packages), system=system)

    def debs(self, packages: str, system: Path | None = None) -> Path:
        """Return a repository with these Debian packages, and with what they need."""
        downloads = self.layer('downloads', 'apt-get -qq update\n%s--download-only %s'
                               % (APT_INSTALL, packages), system=system)

        def build(path: Path) -> None:
            with open(path / 'Packages', 'w') as index:
                for number, source in enumerate(downloads.glob('var/cache/apt/archives/*.deb')):
                    data = Path(shutil.copy(source, path / ('%d.deb' % number))).read_bytes()
                    index.write('%sFilename: ./%d.deb\nSize: %d\nSHA256: %s\n\n' % (
                        call('dpkg-deb', '--field', source), number, len(data),
                        hashlib.sha256(data).hexdigest()))
        return cached('debs', downloads.name, build)

    def shared_backup(self) -> dict[str, Path]:
        """Return the `disks` of machines that share the backup's directory."""
        self.substitute('/srv/backup is a bind mount, instead of NFS')
        path = self.directory / 'shared-backup'
        path.mkdir(exist_ok=True)
        path.chmod(0o755)
        return {'/srv/backup': path}

    # -- commands ---------------------------------------------------------------------------------
    def adapt(self, commands: Sequence[str], replace: dict[str, str] | None = None) -> list[str]:
        """Replace texts in commands, and note that. Each text must occur."""
        adapted = [command.replace('REPOSITORY', REPOSITORY) for command in commands]
        if adapted != list(commands):
            self.substitute('REPOSITORY is a local copy of this repository')
        for old, new in (replace or {}).items():
            if not any(old in command for command in adapted):
                raise Failure('`%s` is no longer in %s' % (old, commands))
            self.substitute('`%s` becomes `%s`' % (old, new))
            adapted = [command.replace(old, new) for command in adapted]
        return adapted

    def type(self, machine: Machine, commands: Sequence[str],
             replace: dict[str, str] | None = None) -> str:
        """Run commands one by one, each in a new shell, and return their output."""
        outputs = []
        for command in self.adapt(commands, replace):
            self.say('%s# %s' % (machine.name, command))
            outputs.append(machine.run(command))
            for line in outputs[-1].splitlines()[-25:]:
                print(' ' * 12 + line[:200], flush=True)
        return ''.join(outputs)

    def follow(self, machine: Machine, page: str, heading: str, number: int = 0,
               replace: dict[str, str] | None = None) -> str:
        """Run a block of the manual."""
        return self.type(machine, self.manual.block(page, heading, number), replace)

    def paste_block(self, machine: Machine, page: str, heading: str, number: int = 0,
                    replace: dict[str, str] | None = None) -> int:
        """Paste a whole block into a shell that continues after a failure, as an operator's does.
        Return the block's status, or raise Failure if it has closed the shell."""
        script, = self.adapt([self.manual.script(page, heading, number)], replace)
        output = self.type(machine, ['set +e\n%secho "the shell is open: $?"' % script])
        _, is_open, status = output.rpartition('the shell is open: ')
        if not is_open:
            raise Failure('"%s" of the page %s closes the shell' % (heading, page))
        return int(status)


@contextmanager
def open_lab(commit: str = UNCOMMITTED) -> Iterator[Lab]:
    with ExitStack() as stack:
        lab = Lab(stack.enter_context(cache.scratch()), commit)
        stack.callback(lab.close)
        yield lab


def wait_until(check: Callable[[], object], timeout: float = 240.0) -> None:
    """Repeat `check` until it no longer raises Failure."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            check()
            return
        except Failure:
            if time.monotonic() > deadline:
                raise
        time.sleep(1)

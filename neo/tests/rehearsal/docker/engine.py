"""A machine with Docker's engine."""
import json
import shlex
import tarfile
import tempfile
from io import BytesIO
from pathlib import Path
from typing import Any

from ..cache import call
from ..lab import Lab, wait_until
from ..podman import base_system
from . import cgroups
from .internet import Internet, with_packages

PACKAGES = ('docker.io docker-cli docker-buildx docker-compose iptables git make socat curl openssl'
            ' rsync')
PROJECT = '/srv/project'
LOG = '/var/log/dockerd.log'
START = '''
mount --make-rshared /
dockerd >>%s 2>&1 &
''' % LOG


class Engine:
    """Without a `registry`, Swarm starts its tasks from the machine's own images."""

    def __init__(self, lab: Lab, internet: Internet, name: str, project: Path, cgroup: str,
                 layers: list[Path], has_registry: bool) -> None:
        self.lab = lab
        self.name = name
        self.address = lab.address(name)
        self._internet = internet
        # Docker's overlays cannot be written to the machine's own disk, which is an overlay.
        disk = Path(tempfile.mkdtemp(dir=lab.directory))
        self.machine = lab.machine(name, [*layers, with_packages(lab, PACKAGES)],
                                   system=base_system(),
                                   disks={'/var/lib/docker': disk, PROJECT: project})
        self.machine.write('/etc/resolv.conf', 'nameserver %s\n' % internet.address)
        self.machine.write('/etc/docker/daemon.json', json.dumps({
            'cgroup-parent': '/' + cgroup,
            'insecure-registries': [internet.registry],
            # The default may be above what the rehearsal is allowed to set.
            'default-ulimits': {'nofile': {'Name': 'nofile', 'Soft': 4096, 'Hard': 4096}}}))
        if not has_registry:
            self.machine.environment['DOCKER_SERVICE_PREFER_OFFLINE_IMAGE'] = '1'
        self._start()

    def _start(self) -> None:
        self.machine.run(cgroups.mount_script() + START)
        wait_until(lambda: self.machine.run('docker info || { tail %s; false; }' % LOG), 60)

    @property
    def is_on(self) -> bool:
        return bool(self.machine.pid)

    def cut_power(self) -> None:
        self.lab.say('the power of %s is cut' % self.name)
        # Otherwise the kernel would tell the peers that their connections have ended.
        self.machine.run('ip link set eth0 down')
        self.machine.power_off()

    def boot(self) -> None:
        self.lab.say('%s boots' % self.name)
        self.machine.boot()
        self._start()

    def import_image(self, name: str, tree: Path, instructions: str = '') -> None:
        """Make an image of a directory, and apply these instructions of a Dockerfile."""
        settings = self._internet.settings
        archive = self.machine.path('/run/image.tar')
        call('tar', '--create', '--file', archive, '--numeric-owner', '--one-file-system',
             *['--exclude=./' + path for path in settings], '--exclude=./mnt/*', '-C', tree, '.')
        with tarfile.open(archive, 'a') as files:
            for path, text in settings.items():
                entry = tarfile.TarInfo(path)
                entry.size = len(text)
                files.addfile(entry, BytesIO(text.encode()))
        self.machine.run('docker import --change "ENV PATH=$PATH" /run/image.tar ' + name)
        archive.unlink()
        if instructions:
            self.build(name, 'FROM %s\n%s' % (name, instructions))

    def build(self, name: str, dockerfile: str) -> None:
        self.machine.run('echo %s | docker build --tag %s -' % (shlex.quote(dockerfile), name))

    def inspect(self, container: str) -> Any:
        return json.loads(self.machine.run('docker container inspect ' + container))[0]

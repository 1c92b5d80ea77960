"""Machines that form a Swarm."""
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from .. import python_image
from ..cache import Failure
from ..lab import Lab, wait_until
from ..podman import DEBIAN, base_system
from . import cgroups
from .engine import Engine
from .internet import Internet

LOGS = '''
timeout 10 docker service ls --quiet | xargs -r docker service ps --no-trunc || true
for name in $(docker ps --all --last 4 --format {{.Names}}); do
    echo "---- $name"
    docker logs --tail 40 $name
done
'''
WANTED_TASKS = 'docker node ps --no-trunc --format {{.ID}} --filter desired-state=running '
RUNNING_TASKS = '''docker ps --format '{{.Label "com.docker.swarm.task.id"}}' '''


class Swarm:
    """`layers` add files to each machine's disk."""

    def __init__(self, lab: Lab, cgroup: str, layers: Sequence[Path], has_registry: bool) -> None:
        self.lab = lab
        self.has_registry = has_registry
        self.internet = Internet(lab)
        self.project = lab.directory / 'project'
        self.project.mkdir()
        self.nodes: dict[str, Engine] = {}
        self.managers: list[str] = []       # that commands may be typed on, the first by preference
        self._cgroup = cgroup
        self._layers = list(layers)

    def install(self, name: str) -> Engine:
        """Boot a fresh machine, which replaces any other of that name."""
        self.nodes[name] = Engine(self.lab, self.internet, name, self.project, self._cgroup,
                                  self._layers, self.has_registry)
        return self.nodes[name]

    def init(self, node: Engine) -> None:
        self.lab.type(node.machine, ['docker swarm init --advertise-addr %s >/dev/null'
                                     % node.address])
        self.managers = [node.name]

    def join(self, node: Engine, role: str) -> None:
        manager = self.manager
        token = manager.machine.run('docker swarm join-token --quiet ' + role).strip()
        self.lab.say('%s joins as a %s' % (node.name, role))
        node.machine.run('docker swarm join --token %s %s' % (token, manager.address))
        if role == 'manager':
            self.managers.append(node.name)

    @property
    def manager(self) -> Engine:
        return self.nodes[self.managers[0]]

    def avoid(self, name: str) -> None:
        """Type the next commands on another manager."""
        self.managers.remove(name)
        self.managers.append(name)

    def wait_until_down(self, name: str) -> None:
        wait_until(lambda: self.manager.machine.run(
            'docker node inspect --format {{.Status.State}} %s | grep -x down' % name))

    def wait_until_back(self, name: str) -> None:
        """Swarm gives up the tasks of a machine that is cut off. It may take over a minute to reach
        that machine again, and only then replaces its containers."""
        def check() -> None:
            manager = self.manager.machine
            manager.run('docker node inspect --format {{.Status.State}} %s | grep -x ready' % name)
            wanted = manager.run(WANTED_TASKS + name).split()
            running = self.nodes[name].machine.run(RUNNING_TASKS).split()
            if not wanted or set(running) != set(wanted):
                raise Failure('%s runs the tasks %s instead of %s' % (name, running, wanted))
        wait_until(check)

    def cut_power(self, name: str) -> None:
        self.managers.remove(name)
        self.nodes[name].cut_power()

    def boot(self, name: str) -> None:
        node = self.nodes[name]
        node.boot()
        wait_until(lambda: node.machine.run('docker node ls'))
        self.managers.append(name)

    def provide_bases(self, node: Engine) -> None:
        self.lab.substitute(DEBIAN + ' is a debootstrap tree')
        node.import_image(DEBIAN, base_system())
        self.lab.substitute(python_image.SUBSTITUTION)
        node.import_image(python_image.NAME, python_image.tree(base_system()))


@contextmanager
def open_swarm(lab: Lab, layers: Sequence[Path] = (), has_registry: bool = True) -> Iterator[Swarm]:
    """Provide a Swarm that has no machines yet."""
    cgroup = 'neo-rehearsal-%d' % os.getpid()
    lab.cleanups.enter_context(cgroups.removing(cgroup))
    swarm = Swarm(lab, cgroup, layers, has_registry)
    try:
        yield swarm
    except Failure:
        for node in swarm.nodes.values():
            if node.is_on:
                print('==== %s\n%s' % (node.name, node.machine.attempt(LOGS)[1]))
        raise

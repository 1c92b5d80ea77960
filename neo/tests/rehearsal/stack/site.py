"""A stack of docs/replace-relstorage.md, on the Swarm's only node."""
import re
from contextlib import AbstractContextManager, nullcontext
from typing import Any

import yaml

from ..docker.stack import DEPLOY_TIMEOUT, Stack
from ..docker.swarm import Swarm
from ..lab import wait_until
from ..manual import sides
from ..mishaps import expect
from ..traffic import Traffic
from . import project
from .node import PROXY, Event, read_events

PAGE = 'replace-relstorage'
SERVER = 'Prepare the server'
IMAGE = "Prepare the backend's image"
EMERGENCIES = 'emergencies'
TASKS = EMERGENCIES, 'Start and stop nodes'
BACKUP = '/srv/backup/site'
HEALTHY = 'health_status: healthy'


class Site(Stack):
    """Change `file`, and call `deploy`. `ComposeSite` overrides what differs under Compose."""

    example = 'Edit the stack file for Swarm'       # the heading
    secret_block = 1
    server_upgrade_block = 1                        # of docs/upgrades.md
    backend_upgrade_block = 0
    is_swarm = True
    stop_backends = 'docker service scale'          # how the manual's commands begin
    restart_server = 'docker service update --force STACK_neo'
    restart_backends = 'docker service update --force STACK_backend'

    def __init__(self, swarm: Swarm, name: str, file: Any, port: int) -> None:
        super().__init__(swarm, name, file)
        self.node = swarm.manager
        self.machine = self.node.machine
        self.file = file or self.versions()[0]
        self.add_proxy(port)

    def add_proxy(self, port: int) -> None:
        # Like Traefik, it sends requests only to healthy tasks: Swarm resolves no others.
        self.file['services']['proxy'] = {
            'image': PROXY,
            'command': 'socat TCP-LISTEN:8080,fork,reuseaddr TCP:%s_backend:8080' % self.name,
            'ports': [{'target': 8080, 'published': port, 'mode': 'host'}],
            'networks': ['nw-public'],
            'deploy': {'endpoint_mode': 'dnsrr'}}

    def versions(self) -> tuple[Any, Any]:
        """Return the page's example before its edit, and after it."""
        diff = self.lab.manual.listing(PAGE, self.example, 'diff')
        diff = diff.replace('NODE', self.machine.name).replace('BACKEND_IMAGE', 'site-backend')
        before, after = map(yaml.safe_load, sides(diff))
        return before, after

    def expect_example(self) -> None:
        """Fail unless the saved file is the page's example, with the proxy added."""
        saved = yaml.safe_load((self.swarm.project / self.path).read_text())
        del saved['services']['proxy']
        expect(saved == self.versions()[1], 'the stack file is not the example: %s' % saved)

    @property
    def backend(self) -> Any:
        return self.file['services']['backend']

    @property
    def neo(self) -> Any:
        return self.file['services']['neo']

    @property
    def backends(self) -> int:
        return int(self.backend.get('deploy', {}).get('replicas', 1))

    def follow(self, heading: str, number: int = 0) -> str:
        return self.type(*self.lab.manual.block(PAGE, heading, number))

    def run(self, page: str, heading: str, number: int = 0) -> str:
        """Run a block of another page."""
        return self.type(*self.lab.manual.block(page, heading, number))

    def restart(self, start: str) -> None:
        """Type the command of the emergency page that begins with `start`."""
        self.type(self.lab.manual.quoted(*TASKS, start) + ' >/dev/null')

    def write(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            path = self.swarm.project / name
            path.parent.mkdir(exist_ok=True)
            path.write_text(text)

    def generate_project(self) -> None:
        self.swarm.init(self.node)
        self.write(project.FILES)
        self.type('uv lock --directory backend', 'docker network create --driver overlay nw-public')

    def add_package(self) -> None:
        self.follow(IMAGE)

    def create_secret(self) -> None:
        self.follow(SERVER, self.secret_block)

    def build(self) -> None:
        self.type('docker build --quiet -t site-backend backend')

    def deploy(self, wait: bool = True) -> None:
        self.save()
        command, = self.lab.manual.block(PAGE, self.example)
        self.lab.substitute('a deploy asks no registry, and removes the services that are gone')
        options = '--prune --resolve-image never --quiet --detach=' + ('false' if wait else 'true')
        self.type('timeout %d %s' % (DEPLOY_TIMEOUT, command.replace('--detach=false', options)))
        if wait:
            # The command does not wait for the last old task, which gets 10 s to stop.
            wait_until(lambda: expect(len(self.containers('backend')) == self.backends,
                                      'an old backend still runs'))

    def deploy_server(self, commands: list[str]) -> None:
        """Deploy a change of `neo` with these commands."""
        self.save()
        self.lab.substitute('a deploy asks no registry')
        options = '--resolve-image never --quiet --detach=false'
        self.type(*[command.replace('--detach=false', options) for command in commands])

    def replacing_backends(self, traffic: Traffic) -> AbstractContextManager[None]:
        """Declare what the block's deploy costs the visitors."""
        return nullcontext()

    def read_only(self, traffic: Traffic) -> AbstractContextManager[None]:
        """The same for a block whose backends cannot save."""
        return traffic.read_only()

    def kill(self, service: str) -> None:
        """End its task without warning, and start no other."""
        self.type('kill -KILL %d; docker service scale -d STACK_%s=0'
                  % (self.pid(service), service))

    def remove(self) -> None:
        self.type('docker stack rm STACK')
        self.wait_until_gone('.*')

    def pid(self, service: str) -> int:
        return int(self.node.inspect(self.container(service).name)['State']['Pid'])

    def processes(self) -> dict[int, str]:
        """Return the names of neo's first process and its descendants: no health check."""
        commands = {}
        pids = [self.pid('neo')]
        for pid in pids:
            commands[pid] = self.machine.run('ps -o comm= %d' % pid).strip()
            pids += map(int, self.machine.run('pgrep --parent %d || true' % pid).split())
        return commands

    def volume(self) -> str:
        """Return the directory that has NEO's data."""
        name = self.file['volumes']['neo'].get('name', self.name + '_neo')
        return self.machine.run('docker volume inspect -f {{.Mountpoint}} ' + name).strip()

    def incomplete_services(self) -> list[str]:
        """Return those that have more or fewer healthy tasks than they should."""
        listed = self.ask('docker stack services --format "{{.Name}} {{.Replicas}}" STACK')
        return [name for name, running, wanted in re.findall(r'_(\S+) (\d+)/(\d+)', listed)
                if running != wanted]

    def wait_until_converged(self) -> None:
        def check() -> None:
            services = self.incomplete_services()
            expect(not services, 'tasks are missing of %s' % services)
        wait_until(check)

    def events(self, service: str, *actions: str) -> list[Event]:
        """Return what Docker has reported of the service's containers."""
        return [event for event in read_events(self.node) if event.action in actions
                and re.match(self.container_names(service), event.container)]

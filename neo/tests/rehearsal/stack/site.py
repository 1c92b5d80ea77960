"""A stack of docs/replace-relstorage.md, on the Swarm's only node."""
import re
from typing import Any

from ..docker.stack import DEPLOY_TIMEOUT, Stack
from ..docker.swarm import Swarm
from ..lab import wait_until
from ..mishaps import expect
from .node import PROXY, Event, read_events

PAGE = 'replace-relstorage'
BACKUP = '/srv/backup/neo'
HEALTHY = 'health_status: healthy'


class Site(Stack):
    """Change `file`, and call `deploy`."""

    def __init__(self, swarm: Swarm, name: str, file: Any, port: int) -> None:
        super().__init__(swarm, name, file)
        self.node = swarm.manager
        self.machine = self.node.machine
        # Like Traefik, it sends requests only to healthy tasks: Swarm resolves no others.
        file['services']['proxy'] = {
            'image': PROXY,
            'command': 'socat TCP-LISTEN:8080,fork,reuseaddr TCP:%s_backend:8080' % name,
            'ports': [{'target': 8080, 'published': port, 'mode': 'host'}],
            'networks': ['nw-public']}

    @property
    def backend(self) -> Any:
        return self.file['services']['backend']

    @property
    def neo(self) -> Any:
        return self.file['services']['neo']

    def follow(self, heading: str) -> str:
        return self.type(*self.lab.manual.block(PAGE, heading))

    def deploy(self, wait: bool = True) -> None:
        self.avoid_virtual_addresses()
        self.save()
        self.type('timeout %d docker stack deploy -c STACK.yaml --prune --resolve-image never'
                  ' --quiet --detach=%s STACK' % (DEPLOY_TIMEOUT, 'false' if wait else 'true'))
        if wait:
            # The command does not wait for the last old task, which gets 10 s to stop.
            replicas = self.backend['deploy']['replicas']
            wait_until(lambda: expect(len(self.containers('backend')) == replicas,
                                      'an old backend still runs'))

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
                and event.container.startswith('%s_%s.' % (self.name, service))]

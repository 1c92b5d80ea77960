"""One deployed stack, and the operator who edits its file and types the manual's commands."""
import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import yaml

from ..lab import REPOSITORY, wait_until
from ..mishaps import expect
from ..podman import Podman
from .node import EVENTS

PAGE = 'replace-relstorage'
PROJECT = '/srv/project'
BACKUP = '/srv/backup/neo'
SERVICES = {'BACKEND': 'backend', 'NEO': 'neo', 'DB': 'db'}     # by the manual's placeholders
DEPLOY_TIMEOUT = 300


class Stack:
    """Change `file`, and call `deploy`."""

    def __init__(self, podman: Podman, name: str, file: Any) -> None:
        self.podman = podman
        self.lab = podman.lab
        self.machine = podman.machine
        self.name = name
        self.file = file

    @property
    def backend(self) -> Any:
        return self.file['services']['backend']

    @property
    def neo(self) -> Any:
        return self.file['services']['neo']

    def type(self, *commands: str) -> str:
        """Run commands in the project's directory, with the placeholders filled in."""
        outputs = []
        for command in commands:
            command = command.replace('REPOSITORY', 'file://' + REPOSITORY)
            command = re.sub(r'(?<= )(%s)(?= )' % '|'.join(SERVICES),
                             lambda found: self.container(SERVICES[found[0]]), command)
            outputs.append(self.lab.type(self.machine, ['cd %s; %s' % (PROJECT, command)]))
        return ''.join(outputs)

    def follow(self, heading: str) -> str:
        return self.type(*self.lab.manual.block(PAGE, heading))

    def refused(self, command: str) -> str:
        """Return the output of a command that must fail."""
        return self.type('if %s; then false; fi' % command)

    def deploy(self, wait: bool = True) -> None:
        self.machine.write('%s/%s.yml' % (PROJECT, self.name), yaml.safe_dump(self.file))
        command = 'docker stack deploy -c %s.yml --prune %s' % (self.name, self.name)
        if wait:
            command = 'timeout %d %s --detach=false' % (DEPLOY_TIMEOUT, command)
        self.type(command)

    def scale(self, service: str, replicas: int) -> None:
        self.type('timeout %d docker service scale %s_%s=%d'
                  % (DEPLOY_TIMEOUT, self.name, service, replicas))

    def kill(self, service: str) -> None:
        """End its task without warning, and start no other."""
        self.type('kill -KILL %d; docker service scale -d %s_%s=0'
                  % (self.pid(service), self.name, service))

    def remove(self) -> None:
        self.type('docker stack rm ' + self.name)
        self.wait_until_gone('.*')

    def wait_until_gone(self, service: str) -> None:
        wait_until(lambda: expect(not self.containers(service), 'a task still runs'))

    def containers(self, service: str) -> list[str]:
        """Return the names of those that run. `service` is a regular expression."""
        return sorted(self.machine.run("podman ps --format {{.Names}} --filter 'name=^%s_%s[.]'"
                                       % (self.name, service)).split())

    def container(self, service: str) -> str:
        containers = self.containers(service)
        expect(containers, '%s_%s has no container' % (self.name, service))
        return containers[0]

    def pid(self, service: str) -> int:
        return int(self.podman.inspect(self.container(service))['State']['Pid'])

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
        return self.machine.run('podman volume inspect -f {{.Mountpoint}} ' + name).strip()

    def status(self) -> Any:
        """Return what monitoring says."""
        return json.loads(self.machine.run(
            'podman exec %s curl --silent http://127.0.0.1:9998/status' % self.container('neo')))

    def expect_ok(self) -> None:
        def check() -> None:
            status = self.status()
            expect(status['status'] == 'OK', 'monitoring says %s' % status)
        wait_until(check)

    def wait_for_log(self, service: str, pattern: str) -> str:
        """Wait until the newest task has logged this pattern, and return the match."""
        def search() -> None:
            log = self.machine.run(
                'podman logs $(podman ps --all --sort created -q -f name=^%s_%s | tail -n 1)'
                % (self.name, service))
            matches.extend(re.findall(pattern, log))
            expect(matches, 'the log of %s lacks `%s`:\n%s' % (service, pattern, log[-3000:]))
        matches: list[str] = []
        wait_until(search)
        self.lab.say('%s logs: %s' % (service, matches[0]))
        return matches[0]

    def wait_until_converged(self) -> None:
        def check() -> None:
            listed = self.machine.run('docker service ls')
            expect(not re.search(r'(?m)^%s_\S+ changing' % self.name, listed), listed)
        wait_until(check)

    def events(self, service: str, event: str) -> list[float]:
        """Return the times at which Swarm has logged this of the service's tasks."""
        log = self.machine.path(EVENTS).read_text()
        pattern = r'(?m)^(\S+) %s_%s\.\S+ %s' % (self.name, service, event)
        return [float(moment) for moment in re.findall(pattern, log)]

    @contextmanager
    def keeping(self, service: str) -> Iterator[None]:
        """Fail if Swarm replaces one of the service's tasks during this block."""
        before = self.containers(service)
        yield
        expect(self.containers(service) == before, 'Swarm has replaced a task of ' + service)

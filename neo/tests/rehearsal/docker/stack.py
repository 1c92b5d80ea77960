"""One deployed stack, and the operator who edits its file and types the manual's commands."""
import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

import yaml

from ...releases import PREVIOUS_RELEASE
from .. import terminal
from ..lab import wait_until
from ..mishaps import expect
from .engine import PROJECT, Engine
from .swarm import Swarm

SERVICES = {'BACKEND': 'backend', 'NEO': 'neo', 'DB': 'db'}     # by the manual's placeholders
DEPLOY_TIMEOUT = 300
NOT_FINALIZED = ('NEO %s may still connect without encryption, although it no longer runs here'
                 % PREVIOUS_RELEASE)
NEXT_RELEASE = '''rm -rf /srv/next && git clone --quiet REPOSITORY /srv/next && cd /srv/next &&
sed -i "/^__version__/s/'$/+next'/" neo/own_version.py &&
docker build --quiet -t %s -f deploy/container/Containerfile .'''


class Container(NamedTuple):
    name: str
    node: Engine


class Stack:
    """`file` is the content of the stack file. Commands are typed on a manager."""

    def __init__(self, swarm: Swarm, name: str, file: Any) -> None:
        self.swarm = swarm
        self.lab = swarm.lab
        self.name = name
        self.file = file
        self.is_finalized = True

    @property
    def path(self) -> str:
        """Return the file's place in the project."""
        return 'devops/stacks/%s.yml' % self.name

    @property
    def variables(self) -> str:
        """Return those that the operator's shell has."""
        return 'STACK_NAME=' + self.name

    def save(self) -> None:
        path = self.swarm.project / self.path
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(yaml.safe_dump(self.file))

    def fill_in(self, command: str) -> str:
        """Replace the manual's placeholders."""
        internet = self.swarm.internet
        command = command.replace('git+REPOSITORY', 'git+' + internet.http_url)
        command = command.replace('REPOSITORY', internet.git_url)
        command = command.replace('REGISTRY', internet.registry)
        command = re.sub('STACK(?!_NAME)', self.name, command)
        command = re.sub(r'\bFILE\b', self.path, command)
        return re.sub(r'(?<= )(%s)(?= )' % '|'.join(SERVICES),
                      lambda found: self._local_container(SERVICES[found[0]]), command)

    def _script(self, command: str) -> str:
        return 'cd %s; export %s; %s' % (PROJECT, self.variables, self.fill_in(command))

    def _local_container(self, service: str) -> str:
        """The servers neo2 and neo3 count as `neo`."""
        manager = self.swarm.manager
        names = self._containers_on(manager, service + '[0-9]?')
        expect(names, '%s has no container of %s_%s' % (manager.name, self.name, service))
        return names[0]

    def type(self, *commands: str) -> str:
        """Run commands in the project's directory, with the placeholders filled in."""
        outputs = []
        for command in commands:
            outputs.append(self.lab.type(self.swarm.manager.machine, [self._script(command)]))
        return ''.join(outputs)

    def ask(self, command: str) -> str:
        """Run a command without showing it."""
        return self.swarm.manager.machine.run(self._script(command))

    def refused(self, command: str) -> str:
        """Return the output of a command that must fail."""
        return self.type('if %s; then false; fi' % command)

    def converse(self, command: str, stop_applications: str = '') -> str:
        """Run a command on a terminal, and do what it asks for. Return the dialog."""
        return terminal.converse(self.lab, self.swarm.manager.machine, self._script(command),
                                 lambda: self.type(stop_applications))

    def scale(self, service: str, replicas: int) -> None:
        self.type('timeout %d docker service scale %s_%s=%d >/dev/null'
                  % (DEPLOY_TIMEOUT, self.name, service, replicas))
        if not replicas:
            self.wait_until_gone(service)

    def wait_until_gone(self, service: str) -> None:
        wait_until(lambda: expect(not self.containers(service), 'a task still runs'))

    def container_names(self, service: str) -> str:
        """Return a regular expression for the beginning of these names."""
        return '^%s_%s[.]' % (self.name, service)

    def _containers_on(self, node: Engine, service: str) -> list[str]:
        return sorted(node.machine.run("docker ps --format {{.Names}} --filter 'name=%s'"
                                       % self.container_names(service)).split())

    def containers(self, service: str) -> list[Container]:
        """Return those that run. `service` is a regular expression."""
        return [Container(name, node) for node in self.swarm.nodes.values() if node.is_on
                for name in self._containers_on(node, service)]

    def container(self, service: str) -> Container:
        containers = self.containers(service)
        expect(containers, '%s_%s has no container' % (self.name, service))
        return containers[0]

    def status(self) -> Any:
        """Return what monitoring says."""
        return json.loads(self.ask('docker exec NEO curl --silent http://127.0.0.1:9998/status'))

    def expect_ok(self) -> None:
        def check() -> None:
            status = self.status()
            awaits_finalize = not self.is_finalized and status['why'] == NOT_FINALIZED
            expect(status['status'] == 'OK' or awaits_finalize, 'monitoring says %s' % status)
        wait_until(check)

    def last_tid(self) -> str:
        tid, = re.findall(r'last_tid = (\S+)', self.ask('docker exec NEO neoctl print ids'))
        return str(tid)

    def wait_for_backup(self, tid: str) -> None:
        def check() -> None:
            summary = self.ask('docker exec NEO neoctl print summary')
            saved = re.findall(r'(?m)^backup .* up to (0x\w+)', summary)
            expect(saved and saved[0] >= tid, summary)
        wait_until(check)

    def wait_for_log(self, service: str, pattern: str) -> str:
        """Wait until the service's newest task has logged this pattern, and return the match."""
        def search() -> None:
            log = ''
            for node in self.swarm.nodes.values():
                if node.is_on:
                    log += node.machine.run(
                        "docker ps --all --quiet -f 'name=%s' -f status=running -f status=exited"
                        " -f status=restarting | head -n 1 | xargs -r docker logs"
                        % self.container_names(service))
            matches.extend(re.findall(pattern, log))
            expect(matches, 'the log of %s lacks `%s`:\n%s' % (service, pattern, log[-3000:]))
        matches: list[str] = []
        wait_until(search)
        self.lab.say('%s logs: %s' % (service, matches[0]))
        return matches[0]

    @contextmanager
    def keeping(self, service: str) -> Iterator[None]:
        """Fail if Swarm replaces one of the service's tasks during this block."""
        before = self.containers(service)
        yield
        expect(self.containers(service) == before, 'Swarm has replaced a task of ' + service)

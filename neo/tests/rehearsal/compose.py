"""The Compose project of docs/kubernetes-manifests.md, on the machine that has Podman."""
from collections.abc import Sequence
from typing import Any

from .lab import wait_until
from .mishaps import expect
from .podman import Podman

PAGE = 'kubernetes-manifests'
DIRECTORY = 'deploy/container'
CONTAINER = 'container_%s_1'    # of a service
NODES = 'master', 'storage1', 'storage2', 'admin'


class Compose:
    """podman-compose exits with 0 after many failures, so each step needs a check of its result."""

    def __init__(self, podman: Podman) -> None:
        self.podman, self.lab, self.machine = podman, podman.lab, podman.machine

    def run(self, script: str) -> str:
        return self.machine.run('cd %s; %s' % (DIRECTORY, script))

    def type(self, *commands: str) -> str:
        return self.lab.type(self.machine, ['cd %s; %s' % (DIRECTORY, it) for it in commands])

    def follow(self, heading: str, number: int = 0) -> str:
        return self.type(*self.lab.manual.block(PAGE, heading, number))

    def follow_quoted(self, heading: str, start: str) -> str:
        return self.type(self.lab.manual.quoted(PAGE, heading, start))

    def inspect(self, service: str) -> Any:
        return self.podman.inspect(CONTAINER % service)

    def addresses(self, services: Sequence[str]) -> set[tuple[str, str]]:
        return {(service, network['IPAddress']) for service in services
                for network in self.inspect(service)['NetworkSettings']['Networks'].values()}

    def expect_health(self, expected: str) -> None:
        def check() -> None:
            health = self.inspect('admin')['State']['Health']
            expect(health['Status'] == expected, 'the health check says %s' % health)
        wait_until(check)
        self.lab.say('the health check says ' + expected)

    def expect_ok(self) -> None:
        self.expect_status('"status": "OK"')

    def expect_status(self, text: str) -> None:
        def check() -> None:
            status = self.run('curl --silent http://127.0.0.1:9998/status')
            expect(text in status, status)
        wait_until(check)
        self.expect_health('healthy')

    def expect_release(self, release: str) -> None:
        programs = dict.fromkeys(NODES, 'neoctl') | {'plone': '/app/bin/neoctl'}
        for service, program in programs.items():
            said = self.run('podman exec %s %s --version' % (CONTAINER % service, program))
            expect(release in said.split(), '%s runs %s' % (service, said))

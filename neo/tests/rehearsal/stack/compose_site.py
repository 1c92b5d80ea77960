"""The same site under Compose, from a Classic UI project, which gets its packages from mxdev."""
from contextlib import AbstractContextManager

from ..docker.stack import DEPLOY_TIMEOUT
from ..lab import wait_until
from ..traffic import Traffic
from . import project
from .node import PROXY
from .site import IMAGE, PAGE, Site


class ComposeSite(Site):

    example = 'Edit the file for Compose'
    secret_block = 2
    server_upgrade_block = 2
    backend_upgrade_block = 1
    is_swarm = False
    stop_backends = 'docker compose stop'
    restart_server = 'docker compose restart neo'
    restart_backends = 'docker compose restart backend'

    @property
    def path(self) -> str:
        return 'docker-compose.yml' if self.name == 'site' else self.name + '.yml'

    @property
    def variables(self) -> str:
        return '%s COMPOSE_FILE=%s' % (super().variables, self.path)

    def container_names(self, service: str) -> str:
        return '^%s[-_]%s(-|$)' % (self.name, service)

    def add_proxy(self, port: int) -> None:
        self.file['name'] = self.name
        self.file['services']['proxy'] = {
            'image': PROXY, 'command': 'socat TCP-LISTEN:8080,fork,reuseaddr TCP:backend:8080',
            'ports': ['%d:8080' % port], 'restart': 'always'}

    def generate_project(self) -> None:
        self.write(project.CLASSIC_FILES)

    def add_package(self) -> None:
        section = self.fill_in(self.lab.manual.listing(PAGE, IMAGE, 'ini'))
        self.write({'backend/mx.ini': project.CLASSIC_FILES['backend/mx.ini'] + section})

    def build(self) -> None:
        """Each deploy does that."""

    def deploy(self, wait: bool = True) -> None:
        self.save()
        command, = self.lab.manual.block(PAGE, self.example)
        self.type('timeout %d %s --remove-orphans' % (3 * DEPLOY_TIMEOUT, command))
        if wait and self.backends:
            self.wait_until_converged()

    def replacing_backends(self, traffic: Traffic) -> AbstractContextManager[None]:
        return traffic.outage()

    def read_only(self, traffic: Traffic) -> AbstractContextManager[None]:
        return traffic.outage()

    def scale(self, service: str, replicas: int) -> None:
        self.type('docker compose %s %s' % ('start' if replicas else 'stop', service))

    def remove(self) -> None:
        self.type('docker compose down')

    def wait_until_converged(self) -> None:
        wait_until(lambda: self.ask(
            'docker inspect --format {{.State.Health.Status}} BACKEND | grep -x healthy'))

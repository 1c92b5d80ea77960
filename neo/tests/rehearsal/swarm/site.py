"""The stack of docs/containers.md on its machines, with its bucket and its application."""
import re
import shlex
import time
from functools import partial
from typing import Any

import yaml

from ...servers.s3_server import ADMINISTRATOR, S3Server
from .. import application
from ..docker.stack import Stack
from ..docker.swarm import Swarm
from ..lab import REPOSITORY, wait_until
from ..mishaps import expect

PAGE = 'containers'
PREPARE = 'Prepare three servers'
MACHINES = {'neo': 'db1', 'neo2': 'db2', 'neo3': 'db3'}     # by their services
WORKER = 'web'          # runs the application, and never fails
BUCKET = 'backups'
SUFFIX = '.neobackup'


class Site(Stack):

    def __init__(self, swarm: Swarm, name: str, store: S3Server, endpoint: str) -> None:
        super().__init__(swarm, name, None)
        self._store = store
        self._bucket = store.client()
        self.application = application.Application(self.lab, self._launch, self._kill, self._log)
        self._commits = '/var/log/%s.commits' % name        # on the worker
        self.masters = name + '_neo'        # the application's setting at its next start
        self.placeholders = {
            'NODE': MACHINES['neo'], 'NODE2': MACHINES['neo2'], 'NODE3': MACHINES['neo3'],
            'REGISTRY': swarm.internet.registry, 'TAG': 'first',
            'BUCKET': BUCKET, 'ENDPOINT': endpoint,
            'ACCESS_KEY': ADMINISTRATOR.access_key, 'SECRET_KEY': ADMINISTRATOR.secret_key}

    def neighbor(self, name: str) -> 'Site':
        """Return another site for the same machines, which is yet to be deployed."""
        other = Site(self.swarm, name, self._store, self.placeholders['ENDPOINT'])
        other.masters = self.masters.replace(self.name, name)
        other.placeholders['TAG'] = self.placeholders['TAG']
        return other

    def complete(self, text: str) -> str:
        """Replace the placeholders that this page has in files and in commands."""
        return re.sub(r'\b(%s)\b' % '|'.join(self.placeholders),
                      lambda found: self.placeholders[found[0]], text)

    def fill_in(self, command: str) -> str:
        return super().fill_in(self.complete(command))

    def follow(self, heading: str, number: int = 0) -> str:
        # The page's loops would never end by themselves.
        return self.type(*['timeout 400 sh -c ' + shlex.quote(command)
                           if command.startswith('until ') else command
                           for command in self.lab.manual.block(PAGE, heading, number)])

    def example(self, name: str) -> Any:
        """Return the content of a stack file in the repository."""
        return yaml.safe_load(self.complete(self.ask(
            'git --git-dir %s show main:deploy/container/%s' % (REPOSITORY, name))))

    def save(self) -> None:
        self.lab.substitute('the servers get AWS_EC2_METADATA_DISABLED, so they ask no cloud')
        for service in self.file['services'].values():
            service['environment']['AWS_EC2_METADATA_DISABLED'] = 'true'
        super().save()

    def deploy(self) -> None:
        self.save()
        self.type(self.lab.manual.block(PAGE, 'From one container to three')[0])

    def form_swarm(self) -> None:
        """Make a Swarm of three fresh machines and the worker."""
        swarm = self.swarm
        first, *others = [swarm.install(name) for name in MACHINES.values()]
        swarm.init(first)
        for node in others:
            swarm.join(node, 'manager')
        swarm.join(swarm.install(WORKER), 'worker')

    def create_secrets(self) -> None:
        self.type(*self.lab.manual.block('replace-relstorage', 'Prepare the server', 1))
        self.follow(PREPARE)

    def wait_for_servers(self) -> None:
        for service in MACHINES:
            wait_until(partial(self.ask, 'docker exec NEO curl -f STACK_%s:9998/live' % service))

    def expect_redundancy(self) -> None:
        def check() -> None:
            summary = self.ask('docker exec NEO neoctl print summary --check')
            summary += self.ask('docker exec NEO neoctl print summary')
            expect('any 1 machine' in summary, summary)
        wait_until(check)

    # -- the backup -------------------------------------------------------------------------------
    def writer(self) -> str:
        """Return the service that writes the backup. Only its container has a client."""
        def find() -> None:
            clients = self.ask('docker exec NEO neoctl print node client')
            found[:] = [service for service in MACHINES if self._host_name(service) in clients]
            expect(len(found) == 1, 'the writers of the backup are %s' % found)
        found: list[str] = []
        wait_until(find)
        return found[0]

    def _host_name(self, service: str) -> str:
        name, node = self.container(service)
        return str(node.inspect(name)['Config']['Hostname'])

    def _backup_files(self) -> list[str]:
        """Return the keys of the files of transactions: PREFIX/GENERATION/...-LAST_TID.neobackup"""
        pages = self._bucket.get_paginator('list_objects_v2').paginate(
            Bucket=BUCKET, Prefix=self.name + '/')
        return [entry['Key'] for page in pages for entry in page.get('Contents', [])
                if entry['Key'].endswith(SUFFIX)]

    def generations(self) -> set[str]:
        return {key.split('/')[1] for key in self._backup_files()}

    def wait_for_backup(self, tid: str) -> None:
        """Ask the bucket itself, rather than the cluster's status."""
        def check() -> None:
            tids = [key.removesuffix(SUFFIX).rpartition('-')[2] for key in self._backup_files()]
            expect(any(int(saved, 16) >= int(tid, 16) for saved in tids), 'the bucket lacks ' + tid)
        wait_until(check)

    # -- the application --------------------------------------------------------------------------
    def _launch(self) -> None:
        """It is a service outside the stack's file, so that no deploy restarts it."""
        self.swarm.nodes[WORKER].machine.write(self._commits, '', 0o666)
        self.lab.say('the application starts with NEO_MASTERS: ' + self.masters)
        command = ['sh', '-c', 'exec "$@" >>/commits 2>&1', 'sh', *application.COMMAND]
        # The managers may still be electing their leader.
        wait_until(lambda: self.ask('old=$(docker service ls --quiet --filter name=STACK_backend)\n'
                                    '[ -z "$old" ] || docker service rm $old'))
        self.ask(
            'docker service create --detach --name STACK_backend --restart-condition none'
            ' --constraint node.hostname==%s --network STACK_nw-internal --endpoint-mode dnsrr'
            ' --no-healthcheck --stop-signal KILL --mount type=bind,src=%s,dst=/commits'
            ' --secret STACK_neo-client -e NEO_SECRET_FILE=/run/secrets/STACK_neo-client'
            ' -e NEO_MASTERS=%s'
            ' -e AWS_EC2_METADATA_DISABLED=true REGISTRY/neo:TAG %s'
            % (WORKER, self._commits, shlex.quote(self.masters), shlex.join(command)))

    def _kill(self) -> None:
        """This works without a manager too."""
        self.swarm.nodes[WORKER].machine.run(
            'for it in $(docker ps --quiet --filter name=^%s_); do'
            ' docker kill $it || true; docker wait $it || true; done' % self.name)

    def _log(self) -> str:
        return self.swarm.nodes[WORKER].machine.path(self._commits).read_text()

    def try_application(self) -> str:
        """Start it, and return its output once it has failed or has opened the database."""
        self._launch()
        wait_until(lambda: expect(re.search(r'(?m)^(found|Traceback)', self._log()), 'it waits'))
        self.wait_until_gone('backend')
        return self._log()

    def pass_a_second(self) -> float:
        """Return the end of this second, once later commits have been acknowledged."""
        end = int(time.time()) + 1
        wait_until(lambda: expect(time.time() > end, 'the second has not passed'))
        self.application.expect_commits()
        return end

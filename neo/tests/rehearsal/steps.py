"""A Plone site with traffic, and the steps that several parts of the story share."""
import json
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from . import plone
from .cache import Failure
from .lab import Lab, wait_until
from .machine import Machine
from .manual import Manual
from .systemd_guest import Guest
from .traffic import Traffic

HOSTS = 'db1', 'db2', 'db3'
INSTALLATION = 'install', 'Three machines in six commands'
MIGRATION = 'migration', 'From a FileStorage into a cluster'
RESTART = 'systemctl restart zope'
BACKUP = '/srv/backup/main'


def await_backup(machine: Machine | Guest) -> None:
    """Wait until the cluster reports a backup of its present last transaction."""
    def summary() -> Any:
        return json.loads(machine.run('neoctl --json print summary'))

    def is_saved() -> None:
        backup = summary()['backup']
        if not backup or (backup['tid'] or '') < last_tid:
            raise Failure('the backup lacks %s: %s' % (last_tid, backup))

    last_tid = json.loads(machine.run('neoctl --json print ids'))['last_tid']
    wait_until(is_saved)


class Site:
    """`zope` is Zope's machine, on which the operator works too."""

    def __init__(self, lab: Lab, zope: Machine, traffic: Traffic) -> None:
        self.lab, self.zope, self.traffic = lab, zope, traffic

    def create(self, hosts: Sequence[str]) -> None:
        for host in hosts:
            self.lab.machine(host, disks=self.lab.shared_backup())

    def lose(self, hosts: Sequence[str]) -> None:
        """Cut the power: peers get no notice that their connections are gone."""
        self.lab.say('power off: ' + ' '.join(hosts))
        for host in hosts:
            self.lab.machines[host].run('ip link set eth0 down')
        for host in hosts:
            self.lab.machines[host].power_off()

    def type(self, commands: Sequence[str], replace: dict[str, str] | None = None) -> None:
        """Run commands on Zope's machine. Only a restart of Zope lets requests fail."""
        for command in self.lab.adapt(commands, replace):
            if command == RESTART:
                with self.traffic.outage():
                    self.lab.type(self.zope, [command], {'systemctl': 'supervisorctl'})
            else:
                self.lab.type(self.zope, [command])

    def follow(self, page: str, heading: str, number: int = 0,
               replace: dict[str, str] | None = None) -> None:
        self.type(self.lab.manual.block(page, heading, number), replace)
        self.traffic.check()

    def on(self, host: str, *commands: str) -> str:
        return self.lab.type(self.lab.machines[host], commands)

    # -- installation -----------------------------------------------------------------------------
    def install(self) -> None:
        self.create(HOSTS)
        self.follow(*INSTALLATION)
        connect = self.lab.manual.block(*INSTALLATION, 1)
        if connect != self.lab.manual.block('applications', 'With a bundle'):
            raise Failure('the pages install and applications connect Zope differently')
        self.migrate(self.lab.manual, connect)
        self.expect_backup()
        self.expect_ok()

    def migrate(self, manual: Manual, connect: list[str]) -> None:
        """Move the running site into the cluster. `connect` ends with the restart of Zope."""
        command, = self.lab.adapt(manual.block(*MIGRATION), {'var/filestorage/': 'var/'})
        self.lab.say('zope# %s &' % command)
        migration = self.zope.start(
            'echo $$ >migration.pid; exec env --default-signal %s >migration.log 2>&1' % command)

        def is_following() -> None:
            if migration.poll() is None:
                self.zope.run('cat migration.log; grep -q following: migration.log')
        wait_until(is_following)
        if migration.poll() is None:
            *switch, restart = connect
            assert restart == RESTART, connect
            self.type(switch)
            self.traffic.check()
        with self.traffic.outage():
            self.on('zope', 'supervisorctl stop zope')
            self.zope.attempt('kill -INT $(cat migration.pid)')
            migration.communicate(timeout=120)
            output = self.on('zope', 'tail migration.log')
            if migration.returncode or 'has all' not in output:
                raise Failure('neomigrate exited with %d' % migration.returncode)
            self.on('zope', 'mv /srv/zope/var/Data.fs /srv/zope/var/blobstorage /var/backups/',
                    'supervisorctl start zope')
        self.traffic.verify()

    # -- expectations -----------------------------------------------------------------------------
    def _status_command(self) -> str:
        return self.lab.manual.block('alerts', 'Watch the machine from outside')[0]

    def expect_ok(self, hosts: Sequence[str] = HOSTS) -> None:
        """Wait until monitoring says OK on each machine."""
        for host in hosts:
            machine = self.lab.machines[host]
            wait_until(partial(machine.run, self._status_command()))
        self.lab.say('the status is OK on ' + ' '.join(hosts))

    def expect(self, host: str, command: str, pattern: str) -> None:
        """Wait until the output of a command has this pattern."""
        def matches() -> None:
            output = self.lab.machines[host].run(command)
            if not re.search(pattern, output):
                raise Failure('`%s` on %s lacks `%s`:\n%s' % (command, host, pattern, output))
        wait_until(matches)

    def expect_backup(self, host: str = HOSTS[-1]) -> None:
        """Wait until the backup has all that is committed so far."""
        await_backup(self.lab.machines[host])

    def finish(self, hosts: Sequence[str] = HOSTS) -> None:
        """Verify the ledger through a Zope that has nothing in its caches."""
        self.traffic.check()
        with self.traffic.outage():
            self.on('zope', 'supervisorctl stop zope', 'rm -r /var/cache/neo/*/*',
                    'supervisorctl start zope')
        self.traffic.verify()
        self.expect_ok(hosts)


@contextmanager
def open_site(lab: Lab, layers: Sequence[Path] = ()) -> Iterator[Site]:
    """`layers` replace the usual Plone."""
    zope = lab.machine('zope', layers or plone.layers(lab))
    with Traffic(lab, zope.name) as traffic:
        yield Site(lab, zope, traffic)

"""Starts, stops and inspects the services of a machine, with systemd or supervisor.

A service is a kind of node, a backup job, or the section of a storage that an operator has added.
"""
import os
import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from ...configuration.conf_syntax import UsageError, one_line
from ..bundles.config_files import LOGROTATE, SECTIONS, SUPERVISOR, SYSTEMD
from ..bundles.layout import ADMIN, MASTER, STORAGE

BACKUP, CHECK = JOBS = 'backup', 'backup check'
RUNNING, STOPPED, FAILING, UNKNOWN = 'running', 'stopped', 'failing', 'unknown'
TIMEOUT = 120.0                 # seconds for any command


def call(*command: str, timeout: float = TIMEOUT, **more: Any
         ) -> 'subprocess.CompletedProcess[str]':
    """Run a command, whose errors go to its output."""
    try:
        return subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, errors='replace', cwd='/',
                              timeout=timeout, **more)
    except subprocess.TimeoutExpired:
        raise UsageError('`%s` did not finish within %g s' % (' '.join(command), timeout))


def must(*command: str, **more: Any) -> None:
    done = call(*command, **more)
    if done.returncode:
        raise UsageError('`%s` failed: %s' % (' '.join(command), one_line(done.stdout)))


class Systemd:
    name = 'systemd'
    directories: tuple[str, ...] = (SYSTEMD,)
    NAMES = {MASTER: 'neo-master', STORAGE: 'neo-storage@' + SECTIONS[STORAGE], ADMIN: 'neo-admin',
             BACKUP: 'neobackup.timer', CHECK: 'neobackup-check.timer'}
    STATES = {'running': RUNNING, 'start': RUNNING, 'waiting': RUNNING, 'auto-restart': FAILING,
              'auto-restart-queued': FAILING, 'reload': RUNNING}

    def _unit(self, service: str) -> str:
        return self.NAMES.get(service, 'neo-storage@' + service)

    def _units(self, service: str) -> list[str]:
        """Return the unit, and the one that it starts if it is a timer."""
        unit = self._unit(service)
        return [unit, unit.replace('.timer', '.service')] if service in JOBS else [unit]

    def files_of(self, service: str) -> list[str]:
        names = self._units(service) if service in JOBS else [
            re.sub('@.*', '@', self._unit(service)) + '.service', 'neo-.service.d/common.conf']
        return ['%s/%s' % (SYSTEMD, name) for name in names]

    def further_storages(self) -> list[str]:
        listed = call('systemctl', 'list-units', '--plain', '--no-legend', '--full',
                      '--state=active,activating', 'neo-storage@*').stdout
        enabled = ' '.join(map(str, Path(SYSTEMD).glob('*.wants/neo-storage@*')))
        sections = re.findall(r'neo-storage@(\S+)\.service', listed + ' ' + enabled)
        return sorted({*sections} - {SECTIONS[STORAGE]})

    def state(self, service: str) -> str:
        found = call('systemctl', 'show', '--value', '--property=SubState', self._unit(service))
        return self.STATES.get(found.stdout.strip(), STOPPED)

    def has_failed(self, service: str) -> bool:
        return self.state(service) == FAILING

    def reload(self) -> None:
        must('systemctl', 'daemon-reload')

    def start(self, services: list[str]) -> None:
        self.reload()
        names = [self._unit(service) for service in services]
        must('systemctl', 'enable', *names)
        must('systemctl', 'restart', '--no-block', *names)      # ends the pause after a failure

    def stop(self, services: list[str]) -> None:
        """Stop the services in this order."""
        for service in services:
            call('systemctl', 'stop', *self._units(service))    # fails if it has no unit yet
            if self.state(service) != STOPPED:
                raise UsageError('systemd does not stop ' + self._unit(service))

    def back_up(self) -> None:
        """Start the nightly backup now, without waiting for it."""
        must('systemctl', 'restart', '--no-block', 'neobackup.service')

    def retire(self, service: str) -> None:
        must('systemctl', 'disable', '--now', self._unit(service))

    def disable(self, services: list[str]) -> None:
        self.stop(services)
        for service in services:
            call('systemctl', 'disable', self._unit(service))

    def forget(self, services: list[str]) -> None:
        """Drop services whose files have been removed."""
        self.reload()
        call('systemctl', 'reset-failed', 'neo-*', 'neobackup*')

    def log_command(self, service: str) -> str:
        return 'journalctl -u ' + self._unit(service)

    def last_message(self, service: str) -> str:
        return one_line(call('journalctl', '--quiet', '--lines=1', '--output=cat',
                             '_SYSTEMD_UNIT=%s.service' % self._unit(service)).stdout)


class Supervisor:
    name = 'supervisor'
    directories: tuple[str, ...] = SUPERVISOR, LOGROTATE
    NAMES = {**{kind: 'neo:' + section for kind, section in SECTIONS.items()},
             BACKUP: 'neobackup', CHECK: 'neobackup-check'}
    STATES = {'RUNNING': RUNNING, 'STARTING': RUNNING, 'BACKOFF': FAILING}

    def __init__(self) -> None:
        self._states: dict[str, str] | None = None

    def _program(self, service: str) -> str:
        if service not in self.NAMES and 'neo-' + service in self._programs():
            return 'neo-' + service     # outside the group, so adding it restarted no other node
        return self.NAMES.get(service, 'neo:' + service)

    def _group(self, service: str) -> str:
        return self._program(service).partition(':')[0]

    def _programs(self) -> dict[str, str]:
        """Return the state of each program."""
        if self._states is None:
            lines = map(str.split, call('supervisorctl', 'status').stdout.splitlines())
            self._states = {words[0]: words[1] for words in lines if len(words) > 1}
        return self._states

    def files_of(self, service: str) -> list[str]:
        return ['%s/%s.conf' % (SUPERVISOR, self._group(service))]

    def further_storages(self) -> list[str]:
        matches = [re.fullmatch('neo[:-](storage_[^:]*)', name) for name in self._programs()]
        return [match[1] for match in matches if match and match[1] != SECTIONS[STORAGE]]

    def state(self, service: str) -> str:
        found = self._programs().get(self._program(service))
        return self.STATES.get(found, STOPPED) if found else UNKNOWN

    def has_failed(self, service: str) -> bool:
        self._states = None
        return self.state(service) != RUNNING

    def reload(self) -> None:
        """Do nothing: supervisor can apply a changed file only by restarting its programs."""

    def start(self, services: list[str]) -> None:
        """Start the services; the caller finds out whether they run.  `update` applies a changed
        file by restarting its whole group, so a group in use gets it only for a new program."""
        self._states = None
        self.stop([service for service in services if self.state(service) == FAILING])
        in_use = {name.partition(':')[0] for name, state in self._programs().items()
                  if self.STATES.get(state) == RUNNING}
        groups = {self._group(service) for service in services
                  if self._group(service) not in in_use or self.state(service) == UNKNOWN}
        known = [self._program(service) for service in services if self.state(service) != UNKNOWN]
        if groups:
            must('supervisorctl', 'update', *sorted(groups))
        with ThreadPoolExecutor(len(services)) as pool:         # each takes `startsecs`
            list(pool.map(partial(call, 'supervisorctl', 'start'), known))
        self._states = None

    def stop(self, services: list[str]) -> None:
        """Stop the services in this order."""
        self._states = None
        for service in [service for service in services
                        if self.state(service) in (RUNNING, FAILING)]:
            must('supervisorctl', 'stop', self._program(service))
        self._states = None

    def back_up(self) -> None:
        self.stop([BACKUP])
        self.start([BACKUP])

    def retire(self, service: str) -> None:
        """Stop a program that the configuration file no longer has."""
        self.stop([service])

    def disable(self, services: list[str]) -> None:
        self.stop(services)

    def forget(self, services: list[str]) -> None:
        """Drop services whose files have been removed."""
        groups = {self._group(service) for service in services if self.state(service) != UNKNOWN}
        if groups:
            must('supervisorctl', 'update', *sorted(groups))

    def log_command(self, service: str) -> str:
        return 'supervisorctl tail %s stderr; tail /var/log/neo/%s.log' % (
            self._program(service), SECTIONS.get(service, service))

    def last_message(self, service: str) -> str:
        if self.state(service) == RUNNING:
            log = call('tail', '/var/log/neo/%s.log' % SECTIONS.get(service, service))
        else:
            log = call('supervisorctl', 'tail', self._program(service), 'stderr')
        return one_line(log.stdout.strip().rpartition('\n')[2])


Manager = Systemd | Supervisor


def service_manager() -> Manager:
    if os.path.isdir('/run/systemd/system'):    # see sd_booted(3)
        return Systemd()
    if not (shutil.which('supervisorctl') and os.path.isdir(SUPERVISOR)):
        raise UsageError('systemd is not running, and supervisor is not installed: run `apt install'
                         ' supervisor logrotate`')
    if call('supervisorctl', 'pid').returncode:
        raise UsageError('neither systemd nor supervisor is running: run `service supervisor'
                         ' start`')
    return Supervisor()

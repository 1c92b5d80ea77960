"""NEO as the manual installs it: one neoserver or three, with the backup on the same disk."""
import json
import os
import re
import shutil
import signal
import sys
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from random import SystemRandom
from typing import Any

from . import launch
from .peers import (
    COMPLETE_WITHIN,
    LOOPBACK,
    NEO,
    STARTED_WITHIN,
    STOPPED_WITHIN,
    BenchError,
    family,
)

from neo.local.ports import Port
from neo.local.process import poll

SERVING = re.compile(r'S\d+ INFO serving')


class NEOServer(NEO):

    name = 'NEO, server'
    machines = 1
    _ports: Sequence[Port] = ()

    def start(self) -> None:
        self._ports = [Port(self._new_host()) for _ in range(self.machines)]
        self.address = ' '.join(map(str, self._ports))
        self._volume = self._volume_of(0)
        self.backup = Path(self.dir, 'backup')
        self.backup.mkdir()
        self.neoctl = [sys.executable, str(self.root / 'neoctl'),
                       '-f', str(self._volume / 'neoserver.conf')]
        self._serve()

    def _new_host(self) -> str:
        if self.host != LOOPBACK:       # on the benchmark's own network
            return self.host
        # Its nodes also need the neighbouring ports, so it gets an address of its own.
        return '127.%d.%d.%d' % tuple(SystemRandom().sample(range(2, 250), 3))

    def _volume_of(self, number: int) -> Path:
        return Path(self.dir, 'volume%d' % number)

    @property
    def environment(self) -> dict[str, str]:
        """The variables that it gets besides those of this process."""
        return {}

    def backup_options(self) -> list[object]:
        return ['--backup', self.backup]

    def processes(self) -> list[object]:
        return list(self.servers)

    def stop(self) -> None:
        super().stop()
        for port in self._ports:
            port.close()

    def replace_volume(self) -> None:
        """Start again with an empty one."""
        server = self.servers.pop()
        server.terminate()
        server.wait(STOPPED_WITHIN)
        shutil.rmtree(self._volume)
        self.end_silence()
        self._serve()

    def end_silence(self) -> None:
        """Remove the writer's record, or a restore would first watch it for a minute."""
        shutil.rmtree(self.backup / 'writer')

    def wait_for_backup(self) -> None:
        last = int(self.ask('last_tid'), 16)
        if not last:
            return
        name = '*-%016x.neobackup' % last
        if not poll(lambda: any(self.backup.rglob(name)), COMPLETE_WITHIN):
            raise BenchError('the backup of the neoserver does not catch up')

    def printed(self, topic: str) -> Any:
        """Return what `neoctl print` reports."""
        done = launch.run([*self.neoctl, '--json', 'print', topic], capture_output=True, text=True)
        if done.returncode:
            raise BenchError('neoctl print %s failed:\n%s' % (topic, done.stderr))
        return json.loads(done.stdout)

    def _serve(self) -> None:
        for number in range(self.machines):
            self.start_server(number)
        for number in range(self.machines):
            log = Path(self.dir, 'server%d.log' % number)
            if not poll(partial(_is_serving, log), STARTED_WITHIN):
                raise BenchError('the neoserver does not start:\n' + log.read_text()[-2000:])

    def start_server(self, number: int) -> None:
        port = self._ports[number]
        options = ['--dir', self._volume_of(number), '--bind', str(port), '--http', port.host]
        if self.machines > 1:
            options += ['--masters', self.address]
        if self.host != LOOPBACK and not self.is_encrypted:
            options.append('--insecure')        # on the benchmark's own network
        self.run('server%d' % number, sys.executable, self.root / 'neoserver', *options,
                 *self.access, *self.backup_options(), env=os.environ | self.environment)


def _is_serving(log: Path) -> bool:
    return bool(SERVING.search(log.read_text()))


class ThreeServers(NEOServer):
    """They keep three copies, and two with NEO 2.9."""

    name = 'NEO, three servers'
    machines = 3

    def primary(self) -> int:
        """Return the number of the server that has the primary master."""
        primary = self.printed('summary')['primary']
        address, = [node['address'] for node in self.printed('node') if node['id'] == primary]
        return self.address.split().index(address)

    def kill(self, number: int) -> None:
        """Kill all processes of a server."""
        server, = [server for server in self.servers if server.name == 'server%d' % number]
        for pid in family(server.pid):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        server.wait()
        self.servers.remove(server)

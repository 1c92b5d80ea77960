"""A private PostgreSQL server for tests and tools/bench, on a socket in its own directory."""
import ctypes
import os
import pwd
import shutil
import signal
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from ...local.process import ClusterError, poll

PR_SET_PDEATHSIG = 1
STARTED_WITHIN = 30.0       # seconds
STOPPED_WITHIN = 20.0
INSTALL = 'run tools/install-postgresql'
# Where that script puts the programs that this machine lacks.
UNPACKED = Path(sys.prefix) / 'lib' / 'postgresql'


def programs() -> Path:
    """Return the program directory of the newest server, or raise ClusterError."""
    if not find_spec('psycopg2'):
        raise ClusterError('psycopg2, the driver for PostgreSQL, is missing: ' + INSTALL)
    found = [path.parent for root in ('/', UNPACKED)
             for path in Path(root).glob('usr/lib/postgresql/*/bin/postgres')]
    other = shutil.which('postgres')        # not of Debian
    if not found and other:
        found = [Path(other).resolve().parent]
    if not found:
        raise ClusterError('PostgreSQL is missing: ' + INSTALL)
    return max(found, key=lambda path: (path.parent.name.zfill(3), path))


class PostgreSQL:
    """A server with the database and passwordless user `bench`, and its socket in the new
    `directory`.  With `host`, an address in a private network, it also listens there.  PostgreSQL
    refuses to run as root, so root runs it as `nobody`."""

    name = 'postgresql'

    def __init__(self, directory: str, host: str = '', port: int = 5432) -> None:
        self.port = port
        self.directory, self._host = directory, host
        self._programs = programs()
        self._environment = {**os.environ, 'LC_ALL': 'C', 'LD_LIBRARY_PATH': os.pathsep.join(
            map(str, UNPACKED.glob('usr/lib/*-linux-*')))}
        self._environment['PGPORT'] = str(port)
        self._user: dict[str, Any] = {}
        os.mkdir(directory)
        if os.geteuid() == 0:
            nobody = pwd.getpwnam('nobody')
            os.chown(directory, nobody.pw_uid, nobody.pw_gid)
            os.chmod(os.path.dirname(directory), 0o711)
            self._user = {'user': nobody.pw_uid, 'group': nobody.pw_gid, 'extra_groups': []}
        self._log = open(os.path.join(directory, 'log'), 'wb')
        self._server: subprocess.Popen[bytes] | None = None

    def _start(self, program: str, *options: str) -> subprocess.Popen[bytes]:
        libc = ctypes.CDLL(None)
        try:
            return subprocess.Popen(
                [self._programs / program, *options], cwd=self.directory, env=self._environment,
                stdin=subprocess.DEVNULL, stdout=self._log, stderr=self._log, **self._user,
                preexec_fn=lambda: libc.prctl(PR_SET_PDEATHSIG, signal.SIGINT))
        except PermissionError:
            raise ClusterError('nobody may not run %s' % (self._programs / program)) from None

    def _runs(self, program: str, *options: str) -> bool:
        return self._start(program, *options).wait() == 0

    def run(self, client: str, *options: str) -> None:
        """Run a client such as pg_dump in the server's directory, or raise ClusterError."""
        if not self._runs(client, '-h', self.directory, '-U', 'bench', *options):
            raise ClusterError('%s failed:\n%s' % (client, self.said()))

    def start(self, *options: str) -> None:
        data = os.path.join(self.directory, 'data')
        if not self._runs('initdb', '-D', data, '-A', 'trust', '-U', 'bench', '-E', 'UTF8',
                          '--no-sync'):
            raise ClusterError('initdb failed:\n' + self.said())
        if self._host:
            with open(os.path.join(data, 'pg_hba.conf'), 'a') as file:
                file.write('host bench bench samenet trust\n')
        # The same cache size as MariaDB; all other settings are defaults.
        self._server = self._start('postgres', '-D', data, '-k', self.directory,
                                   '-c', 'listen_addresses=' + self._host,
                                   '-c', 'shared_buffers=512MB', *options)
        if not poll(lambda: self._server.poll() is not None or self._runs(
                'createdb', '-h', self.directory, '-U', 'bench', 'bench'), STARTED_WITHIN) \
                or self._server.poll() is not None:
            raise ClusterError('PostgreSQL has not started:\n' + self.said())

    def said(self) -> str:
        return Path(self._log.name).read_text(errors='replace')[-2000:]

    @property
    def pid(self) -> int:
        assert self._server is not None
        return self._server.pid

    def stop(self) -> None:
        """Stop the server without waiting for clients."""
        if self._server is not None:
            self._server.send_signal(signal.SIGINT)
            try:
                self._server.wait(STOPPED_WITHIN)
            except subprocess.TimeoutExpired:
                self._server.send_signal(signal.SIGQUIT)        # its children exit too
                self._server.wait()
        self._log.close()

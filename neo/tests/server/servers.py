"""Real neoservers, with the variables of a container, each at a loopback address of its own."""
import os
import random
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

import transaction
import ZODB

from ...client.exception import ClusterUnavailable
from ...client.Storage import Storage
from ...configuration.container_volume import DISPOSABLE
from ...local.control import TO_PAGE, node_ports
from ...local.ports import Port
from ...restoring.places.interface import WRITER
from ..daemons import DEADLINE, wait_for
from ..forkserver import ROOT
from ..needs import CLUSTER, need

TIMEOUT = 150.0                 # seconds for a command, which may watch a backup for a minute
PORTS = 20000, 30000            # below those that the kernel gives to outgoing connections
LONG_AGO = 1_000_000_000        # the date of a record whose writer a test has declared silent
# Runs a program that does not watch such a record for a minute.
WITHOUT_WATCH = ('import runpy, neo.server.backups.right_to_write as rules; rules.SILENCE = 0;'
                 ' runpy.run_module(%r, run_name="__main__", alter_sys=True)')


class Server:
    """`variables` are those of its container, without `NEO_`.  `wrapper` precedes the command."""

    def __init__(self, stack: ExitStack, directory: Path, log: Path, **variables: object) -> None:
        need(CLUSTER)
        self.directory = directory
        self.host = '127.%d.%d.%d' % tuple(random.SystemRandom().sample(range(2, 250), 3))
        self.port = _reserve_ports(stack)
        self.variables = {'CONTAINER': DISPOSABLE, 'DIR': directory, 'HTTP': self.host,
                          'BIND': '%s:%d' % (self.host, self.port), **variables}
        self.wrapper: list[str] = []
        self.checkout = Path(ROOT)      # of the release that it runs
        self._log = log
        self.process: subprocess.Popen[bytes] | None = None
        stack.callback(self.kill)

    @property
    def environment(self) -> dict[str, str]:
        own = {name if name.startswith('AWS_') else 'NEO_' + name: str(value)
               for name, value in self.variables.items() if value is not None}
        return {**os.environ, 'PYTHONPATH': str(self.checkout), 'NEO_CTL_FILE': '', **own}

    def _command(self, program: str, *arguments: object) -> list[str]:
        module = 'neo.scripts.' + program
        options = ['-m', module]
        places = self.variables.get('BACKUP'), *arguments
        if self.checkout == Path(ROOT) and any(map(_was_made_silent, places)):
            options = ['-c', WITHOUT_WATCH % module]
        return [*self.wrapper, sys.executable, *options, *map(str, arguments)]

    # -- the process ------------------------------------------------------------------------------
    def start(self) -> 'Server':
        self.launch()
        self.wait_log('admin of cluster')
        return self

    def launch(self) -> None:
        with open(self._log, 'wb') as log:
            self.process = subprocess.Popen(
                self._command('neoserver'), cwd='/', env=self.environment,
                stdin=subprocess.DEVNULL, stdout=log)

    def stop(self) -> None:
        assert self.process is not None
        self.process.terminate()
        assert self.process.wait(DEADLINE) == 0, self.log()

    def kill(self) -> None:
        if self.process is not None and self.process.poll() is None:
            print(self.log())
            self.process.kill()
            self.process.wait()

    def pid_of(self, name: str) -> int:
        assert self.process is not None
        own = self.process.pid
        children = Path('/proc/%d/task/%d/children' % (own, own)).read_text().split()
        return next(int(pid) for pid in children
                    if Path('/proc', pid, 'comm').read_text().strip() == name)

    def signal(self, name: str, number: int = signal.SIGKILL) -> None:
        os.kill(self.pid_of(name), number)

    def log(self) -> str:
        return self._log.read_text()

    def wait_log(self, text: str, deadline: float = DEADLINE) -> str:
        """Return the first line with this text."""
        wait_for(lambda: text in self.log(), 'the log has %r' % text, deadline)
        return next(line for line in self.log().splitlines() if text in line)

    # -- commands, as `exec` runs them ------------------------------------------------------------
    def run(self, program: str, *arguments: object, status: int | None = 0) -> str:
        done = subprocess.run(
            self._command(program, *arguments),
            cwd='/', env=self.environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT)
        assert status in (None, done.returncode), done.stdout
        return done.stdout

    def popen(self, program: str, *arguments: object) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            self._command(program, *arguments),
            cwd='/', env=self.environment, stdin=subprocess.DEVNULL, start_new_session=True)

    def ctl(self, *arguments: object, status: int | None = 0) -> str:
        return self.run('neoctl', *arguments, status=status)

    def wait_status(self, text: str, deadline: float = DEADLINE) -> str:
        """Return the line for monitoring, once it has this text."""
        seen = ['']

        def has_text() -> bool:
            seen[0] = self.ctl('print', 'summary', '--check', status=None)
            return text in seen[0]
        try:
            wait_for(has_text, text, deadline, interval=.3)
        except AssertionError as error:
            raise AssertionError('%s, but %s' % (error, seen[0])) from None
        return seen[0]

    # -- applications -----------------------------------------------------------------------------
    def storage(self, **options: object) -> Storage:
        return Storage('%s:%d' % (self.host, self.port), 'main', **options)

    @contextmanager
    def root(self) -> Iterator[dict[str, object]]:
        with closing(ZODB.DB(self.storage(wait_timeout=DEADLINE))) as database:
            manager = transaction.TransactionManager()
            with closing(database.open(manager)) as connection, manager:
                yield connection.root()

    def edit(self, *names: str) -> float:
        """Commit each name.  Return a time at which the site had them."""
        for name in names:
            with self.root() as root:
                root[name] = True
        return time.time()

    def names(self) -> str:
        with self.root() as root:
            return ' '.join(sorted(root))

    def refuses_applications(self) -> bool:
        """Even one that only reads would show an empty or outdated site."""
        try:
            self.storage(read_only=True, wait_timeout=2).close()
        except ClusterUnavailable as error:
            return 'applications are refused' in str(error)
        return False

    def wait_backup(self, deadline: float = DEADLINE) -> None:
        """Wait until the directory has the last commit."""
        with closing(self.storage(read_only=True)) as storage:
            last = storage.lastTransaction().hex()
        self.wait_saved(last, deadline)

    def wait_saved(self, tid: str, deadline: float = DEADLINE) -> None:
        place = Path(str(self.variables['BACKUP']))
        wait_for(lambda: any(place.glob('*-%s.neobackup' % tid)), 'the backup', deadline)


def _reserve_ports(stack: ExitStack) -> int:
    """Return a port for the master.  All of the server's ports are free on every address."""
    while True:
        number = random.SystemRandom().randrange(*PORTS)
        with ExitStack() as attempt, suppress(OSError):
            for port in *node_ports(number), number + TO_PAGE:
                attempt.enter_context(closing(Port('0.0.0.0', port)))
            stack.push(attempt.pop_all())
            return number


def make_silent(backup: Path) -> None:
    """Spare the servers and commands that start from now on the wait for the backup's writer, until
    that writes again.  The product ignores the date: `Server` lowers their limit."""
    for path in (backup / WRITER).iterdir():
        os.utime(path, (LONG_AGO, LONG_AGO))


def _was_made_silent(place: object) -> bool:
    with suppress(OSError):             # it may be no directory, or its writer may be at work
        records = Path(str(place).strip('"'), WRITER).iterdir()
        return any(path.stat().st_mtime == LONG_AGO for path in records)
    return False


def files_of(backup: Path) -> set[str]:
    return {str(path.relative_to(backup)) for path in backup.rglob('*')}


def lost_site(new_server, backup, name='lost', **variables):
    """Return a stopped server whose backup has `page`."""
    server = new_server(name, BACKUP=backup, **variables).start()
    server.edit('page')
    server.wait_backup()
    server.stop()
    make_silent(backup)
    return server

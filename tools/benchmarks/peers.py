"""What tools/bench measures: each peer is servers in processes of their own, with all defaults, on
loopback, in a temporary folder."""
import ctypes
import json
import os
import resource
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections import defaultdict
from contextlib import contextmanager, nullcontext, suppress
from importlib.util import find_spec
from itertools import count
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from . import launch  # noqa: E402
from .credentials import Credentials  # noqa: E402

from neo.cluster.addresses import is_loopback  # noqa: E402
from neo.cluster.table.partition_table import PartitionTable  # noqa: E402
from neo.local.cluster import LocalCluster  # noqa: E402
from neo.local.ports import Port  # noqa: E402
from neo.local.process import Child  # noqa: E402
from neo.protocol.types import NodeState  # noqa: E402
from neo.runtime.ask import NoAnswer  # noqa: E402
from neo.tests.servers.mariadb import MariaDB  # noqa: E402
from neo.tests.servers.postgresql import PostgreSQL  # noqa: E402

LIBC = ctypes.CDLL(None)
PR_SET_PDEATHSIG = 1
CPUCLOCK_SCHED = 2          # of Linux: see clock_getcpuclockid(3)
DEFAULT_PARTITIONS = 100    # of neomaster
WORK = Path(__file__).resolve().with_name('work.py')
LOOPBACK = '127.0.0.1'
STARTED_WITHIN = 30.0       # seconds
STOPPED_WITHIN = 20.0
COMPLETE_WITHIN = 120.0


class BenchError(Exception):
    """Why nothing can be measured."""


class TooSlow(BenchError):
    pass


def end_with_parent():
    """Called in a new process."""
    LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


def family(pid):
    """Return the pids of a process and of its descendants, such as a storage's readers."""
    found = [pid]
    with suppress(OSError):
        for path in Path('/proc/%d/task' % pid).glob('*/children'):
            for child in path.read_text().split():
                found += family(int(child))
    return found


def worked(process):
    """Return the CPU seconds of a process and of its descendants, running or ended; 0 if it is
    gone."""
    seconds = 0
    for pid in family(process.pid):
        with suppress(OSError):
            # By its clock: /proc counts hundredths.
            own = time.clock_gettime(~pid << 3 | CPUCLOCK_SCHED)
            fields = Path('/proc/%d/stat' % pid).read_text().rpartition(')')[2].split()
            seconds += own + (int(fields[13]) + int(fields[14])) / os.sysconf('SC_CLK_TCK')
    return seconds


class Peer:
    """A subclass starts its servers.  `address` is what its clients are told."""

    name = ''
    address: str
    root = ROOT             # the checkout it is of
    host = storage_host = LOOPBACK
    is_encrypted = False

    def __init__(self, profiler=None):
        self.profiler = profiler
        self.servers = []
        self.clients = []       # processes
        self.workers = []
        self.turns = defaultdict(count)     # lets a workload use other data in each round
        self.late = False       # its clients were killed, since they took too long
        self.dir = tempfile.mkdtemp(prefix='bench-')
        self.credentials = Credentials(Path(self.dir, 'credentials'))

    @property
    def contact(self):
        """What `open_storage` needs to connect."""
        if self.is_encrypted:
            return '%s#%s' % (self.address, self.credentials.directory)
        return self.address

    def __enter__(self):
        try:
            if self.is_encrypted:
                self.credentials.create()
            self.start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *error):
        self.stop()

    def on_storage_host(self):
        """Return the context in which NEO's storages are started."""
        return nullcontext()

    def run(self, name, *command, env=None):
        """Start a server; what it says is kept in its folder until the end."""
        with open(os.path.join(self.dir, name + '.log'), 'wb') as log:
            server = launch.popen(command, cwd=self.dir, stdin=subprocess.DEVNULL, env=env,
                                  stdout=log, stderr=log, preexec_fn=end_with_parent)
        server.name = name
        self.servers.append(server)
        if self.profiler:
            self.profiler.watch('%s-%s' % (self.name, name), server.pid)
        return server

    def wait_for_port(self, port):
        """Until a server listens there."""
        deadline = time.monotonic() + STARTED_WITHIN
        while True:
            try:
                socket.create_connection((self.host, port), 1.0).close()
                return
            except OSError:
                self.check()
                if time.monotonic() > deadline:
                    raise BenchError('%s does not start' % self.name)
                time.sleep(0.02)

    def check(self):
        for server in self.servers:
            if server.poll() is not None:
                with open(os.path.join(self.dir, server.name + '.log')) as log:
                    raise BenchError('%s %s has ended:\n%s' % (
                        self.name, server.name, log.read()[-2000:]))

    def processes(self):
        """Its servers: each has a `name` and a `pid`."""
        return self.servers

    def wait_for_backup(self):
        """Wait until its continuous backup, if it has one, has the last commit."""

    def worked(self):
        """Seconds of a processor that servers and clients have used.  Only differences tell
        something: all that have ended are counted."""
        ended = resource.getrusage(resource.RUSAGE_CHILDREN)
        return ended.ru_utime + ended.ru_stime + sum(
            [worked(process) for process in {*self.processes(), *self.clients}])

    @contextmanager
    def limit(self, seconds):
        """Kill its clients if they take longer; TooSlow."""
        def end():
            self.late = True
            self.kill_clients()
        timer = threading.Timer(seconds, end)
        timer.start()
        try:
            yield
        except (BenchError, OSError):
            if not self.late:
                raise
        finally:
            timer.cancel()
        if self.late:
            raise TooSlow('%s takes longer than %.0f s' % (self.name, seconds))

    def new_complaints(self):
        """Return the lines that its clients have logged since the last call."""
        lines = []
        for client in self.clients:
            logged = client.log.read_text(errors='replace').splitlines()
            lines += logged[client.lines_seen:]
            client.lines_seen = len(logged)
        return lines

    def kill_clients(self):
        for client in list(self.clients):
            if client.poll() is None:       # something has gone wrong
                client.kill()
                client.wait()

    def stop(self):
        self.kill_clients()
        for server in reversed(self.servers):
            if server.poll() is None:
                server.send_signal(signal.SIGTERM)
        for server in self.servers:
            try:
                server.wait(STOPPED_WITHIN)
            except subprocess.TimeoutExpired:
                server.kill()
                server.wait()
        if self.profiler:
            self.profiler.ended()
        shutil.rmtree(self.dir, ignore_errors=True)

    # -- its clients ------------------------------------------------------------------------
    def work(self, work, *args):
        """A Worker that does this; see work.py."""
        worker = next((worker for worker in self.workers if not worker.busy), None)
        if worker is None:
            worker = Worker(self._client(sys.executable, str(WORK), self.name, self.contact))
            self.workers.append(worker)
        worker.begin(work, *args)
        return worker

    def ask(self, work, *args):
        """What this work gives."""
        return self.work(work, *args).answer()

    def dismiss(self):
        """New workers are started for what follows."""
        for worker in self.workers:
            worker.client.stdin.close()
            worker.client.wait()
        self.workers.clear()

    def _client(self, *command):
        if self.late:
            raise BenchError('there is no time left')
        errors = os.path.join(self.dir, 'client%d.log' % len(self.clients))
        with open(errors, 'wb') as log:
            client = launch.popen(command, cwd=self.dir, text=True, stderr=log,
                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                  env={**os.environ, 'NEO_BENCH_ROOT': str(self.root)})
        client.log = Path(errors)
        client.lines_seen = 0
        client.errors = lambda: Path(errors).read_text(errors='replace')[-2000:]
        self.clients.append(client)
        if self.profiler:
            self.profiler.watch('%s-client' % self.name, client.pid)
        return client


class Worker:
    """A client that does one work after another, each with a storage of its own."""

    def __init__(self, client):
        self.client, self.busy, self.work = client, False, ''

    def begin(self, *work):
        self.busy, self.work = True, ' '.join(map(str, work))
        self.say(json.dumps([str(word) for word in work]))

    def say(self, line=''):
        try:
            self.client.stdin.write(line + '\n')
            self.client.stdin.flush()
        except BrokenPipeError:
            pass                            # `hear` tells why

    def hear(self):
        """The next line, as JSON."""
        line = self.client.stdout.readline()
        if not line:
            self.client.wait()
            raise BenchError('%s failed:\n%s' % (self.work, self.client.errors()))
        return json.loads(line)

    def answer(self):
        answer = self.hear()
        self.busy = False
        return answer


class Spawn:
    """Starts commands of a checkout, as a neo.local.process.Child."""

    def __init__(self, root, on_storage_host=nullcontext):
        self.root, self.on_storage_host = root, on_storage_host

    def __call__(self, module, arguments, directory, output):
        command = str(self.root / module.rpartition('.')[2])
        host = self.on_storage_host() if command.endswith('neostorage') else nullcontext()
        with host, open(output, 'ab') as log:
            child = launch.popen(
                [sys.executable, command, *arguments], cwd=directory, stdin=subprocess.DEVNULL,
                stdout=log, stderr=log, preexec_fn=end_with_parent)
        child.reap = child.wait
        return child


def local_spawn():
    """Return the `spawn` for a LocalCluster of this checkout."""
    return Spawn(ROOT) if launch.uses_forks() else Child


class WatchedCluster(LocalCluster):

    def is_complete(self):
        """All nodes are there, and all cells up to date."""
        try:
            found = self.describe()
        except NoAnswer:
            return False
        there = [info for info in found.nodes if info.state == NodeState.RUNNING]
        # The admin is no node that others count.
        return (sum(info.id[0] in 'MS' for info in there)
                == len(self.master_daemons) + len(self.storages)
                and found.table is not None
                and not PartitionTable.unpack(found.table).out_of_date)


def as_options(files):
    return ['--%s=%s' % (name.replace('_', '-'), path) for name, path in files.items()]


class Cluster(WatchedCluster):
    """Of a checkout, whose packets may be others than those of this one."""

    def __init__(self, root, *args, storage_options=(), on_storage_host=nullcontext, **options):
        super().__init__(*args, spawn=Spawn(root, on_storage_host), **options)
        for storage in self.storages:
            storage.arguments += storage_options
        if not is_loopback(self.here.host):     # on the benchmark's own network
            for daemon in self.daemons:
                daemon.arguments += ['--insecure']
        self.neoctl = [sys.executable, str(root / 'neoctl'), '-a', str(self.admin_port),
                       *as_options(self.tls)]

    def why_not_running(self):
        found = launch.run([*self.neoctl, 'print', 'cluster'], capture_output=True, text=True)
        state = (found.stdout or found.stderr).strip()
        return None if state == 'RUNNING' else state


class NEO(Peer):
    """One master and storages on SQLite."""

    name = 'NEO'
    storages, replicas = 1, 0
    databases = cluster = None

    @property
    def tls(self):
        return {'secret_file': str(self.credentials.secret)} if self.is_encrypted else {}

    @property
    def access(self):
        """The options that a command needs beside the address."""
        return ['-c', 'bench', *as_options(self.tls)]

    def start(self):
        cluster = self.cluster = Cluster(
            self.root, self.dir, self.storages, self.replicas, DEFAULT_PARTITIONS, 'bench',
            self.host, databases=self.databases, tls=self.tls, on_storage_host=self.on_storage_host,
            storage_options=('--bind', self.storage_host))
        self.address = cluster.masters
        cluster.start()
        cluster.wait_running()
        if self.profiler:
            for daemon in cluster.daemons:
                self.profiler.watch('%s-%s' % (self.name, daemon.name), daemon.pid)

    def upgrade(self, root):
        """Restart the daemons from another checkout, and do not finalize."""
        self.cluster.terminate()
        self.cluster.here.spawn.root = root
        self.cluster.start()
        self.cluster.wait_running()

    def processes(self):
        return self.cluster.daemons

    def stop(self):
        self.kill_clients()
        if self.cluster is not None:
            self.cluster.terminate()
            self.cluster.close()
        super().stop()


def of_checkout(root, kind):
    """The same kind of peer, of another checkout."""
    return type(kind.__name__, (kind,), {'name': '%s of %s' % (kind.name, root.name), 'root': root})


class Repozo(Peer):
    """It works on the files of a FileStorage, and has no servers."""

    name = 'repozo'

    def start(self):
        pass


class ZEO(Peer):
    """A ZEO server with a FileStorage, which calls fsync for each transaction."""

    name = 'ZEO'
    port = None

    def start(self):
        if not find_spec('uvloop'):
            raise BenchError('ZEO would be slower without uvloop: pip install uvloop')
        self.port = Port(self.host)
        self.address = str(self.port)
        self.run('server', sys.executable, *self._program(), '-a', self.address,
                 '-C', self._configuration(),
                 '--pid-file', os.path.join(self.dir, 'zeo.pid'))
        self.wait_for_port(self.port.number)

    def _program(self):
        return ['-m', 'ZEO.runzeo']

    def _configuration(self):
        path = os.path.join(self.dir, 'zeo.conf')
        tls = self.credentials.zeo_section() if self.is_encrypted else ''
        with open(path, 'w') as file:
            file.write('<zeo>\n  address %s\n%s</zeo>\n<filestorage>\n  path %s/Data.fs\n'
                       '  blob-dir %s/blobs\n</filestorage>\n'
                       % (self.address, tls, self.dir, self.dir))
        return path

    def stop(self):
        super().stop()
        if self.port is not None:
            self.port.close()


class ZEOOnAsyncio(ZEO):
    """On uvloop, the server can send invalidations out of order when several clients commit."""

    name = 'ZEO, asyncio'

    def _program(self):
        script = Path(self.dir, 'serve.py')
        script.write_text("import sys\nsys.modules['uvloop'] = None\n"
                          'import ZEO.runzeo\nZEO.runzeo.main()\n')
        return [script]


class Server(MariaDB):
    """Of MariaDB, as people have it: on a disk, and with memory for what is read often."""

    def __init__(self, directory, *options):
        os.mkdir(directory)
        super().__init__('--innodb-buffer-pool-size=512M', *options, directory=directory)


class NEOMySQL(NEO):
    """A storage that keeps its data in MariaDB."""

    name = 'NEO, MariaDB'

    def start(self):
        self.server = Server(os.path.join(self.dir, 'mariadb')).__enter__()
        self.databases = [self.server.database() for _ in range(self.storages)]
        super().start()

    def processes(self):
        return [*super().processes(), self.server]

    def stop(self):
        super().stop()
        self.server.close()


class RelStoragePostgreSQL(Peer):
    """`address` is the directory of the server's socket, or HOST:PORT with TLS or a network."""

    name = 'RelStorage, PostgreSQL'
    server = port = None

    def start(self):
        directory = os.path.join(self.dir, 'postgresql')
        if self.host == LOOPBACK and not self.is_encrypted:
            self.address = directory
            self.server = PostgreSQL(directory)
        else:
            self.port = Port(self.host)
            self.address = str(self.port)
            self.server = PostgreSQL(directory, self.host, self.port.number)
        tls = self.credentials.postgresql_options(Path(directory)) if self.is_encrypted else []
        self.server.start(*tls)

    def processes(self):
        return [self.server]

    def stop(self):
        self.kill_clients()
        if self.server is not None:
            self.server.stop()
        if self.port is not None:
            self.port.close()
        super().stop()


class Profiler:
    """py-spy beside each process, into a folder: FILE.txt are collapsed stacks."""

    def __init__(self, folder):
        self.folder = Path(folder)
        self.folder.mkdir(parents=True, exist_ok=True)
        self.command = shutil.which('py-spy', path=os.pathsep.join(
            [os.path.dirname(sys.executable), os.environ.get('PATH', '')]))
        if not self.command:
            raise BenchError('--profile needs py-spy: pip install py-spy')
        self.number = 0
        self.watching = []

    def watch(self, name, pid):
        self.number += 1
        output = self.folder / ('%03d-%s.txt' % (self.number, name.replace(', ', '-')))
        self.watching.append((pid, subprocess.Popen(
            [self.command, 'record', '--nonblocking', '-r', '250', '-f', 'raw', '-o', str(output),
             '--subprocesses', '-p', str(pid)],
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)))

    def ended(self):
        """Some of what was watched has ended, and so does who watched it."""
        ended = [(pid, watching) for pid, watching in self.watching
                 if not os.path.exists('/proc/%d' % pid)]
        self.watching = [one for one in self.watching if one not in ended]
        for _, watching in ended:
            try:
                watching.wait(STOPPED_WITHIN)
            except subprocess.TimeoutExpired:
                watching.kill()
                watching.wait()

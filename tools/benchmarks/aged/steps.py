"""An operator's jobs, with the real programs of a checkout.  None has a time limit."""
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any
from zlib import crc32

from ZODB import DB
from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64, z64

from .. import launch
from ..content.backups import size_of
from ..credentials import Credentials
from ..peers import (
    DEFAULT_PARTITIONS,
    LOOPBACK,
    NEO,
    BenchError,
    Cluster,
    NEOMySQL,
    as_options,
    end_with_parent,
)
from ..rounds import Kind
from ..server import NEOServer
from .database import SAMPLES, Contents, checksum, is_garbage
from .mariadb import Databases
from .meter import Meter

from neo.client.Storage import Storage
from neo.protocol.types import NodeState

NAME = 'bench'
PATIENCE = 3600                         # seconds for a single response
SHORTEST_POLL, LONGEST_POLL = 0.05, 1.0
COMMITS_OF_A_DAY = 500
PRECISION = 0.01                        # of elapsed times


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise BenchError('%s: %s instead of %s' % (what, found, expected))


def wait(meter: Meter, condition: Callable[[], Any],
         check: Callable[[], None] = lambda: None) -> Any:
    """Measure until `condition` has a result, and return it.  `check` raises if that is in vain."""
    while True:
        result = condition()
        meter.sample()
        if result:
            return result
        check()
        time.sleep(min(max(SHORTEST_POLL, meter.seconds * PRECISION), LONGEST_POLL))


def run(meter: Meter, name: str, arguments: list[object], log: Path,
        check: Callable[[], None] = lambda: None, profiler: Any = None) -> None:
    """Run Python with these arguments, and measure until it has ended."""
    with log.open('wb') as output:
        process = launch.popen([sys.executable, *map(str, arguments)], stdin=subprocess.DEVNULL,
                               stdout=output, stderr=output, preexec_fn=end_with_parent)
    try:
        meter.watch(name, process)
        if profiler:
            profiler.watch(name, process.pid)
        # Its counters stay in /proc until it is reaped.
        wait(meter, lambda: os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT),
             check)
    finally:
        process.kill()
        process.wait()
    if process.returncode:
        raise BenchError('%s failed:\n%s' % (name, log.read_text()[-2000:]))


@contextmanager
def new_site(kind: Kind, pool: int, profiler: Any = None) -> Iterator['Site']:
    """Run an empty cluster with one storage, and delete it afterwards.
    On MariaDB, each storage has a server with a buffer pool of `pool` MiB."""
    if not issubclass(kind, NEO) or issubclass(kind, NEOServer) or kind.storages != 1:
        raise BenchError('these jobs need the system `daemons` or `mariadb`')
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix='bench-')))
        databases = Databases(directory, pool if issubclass(kind, NEOMySQL) else None)
        stack.callback(databases.close)
        tls = {}
        if kind.is_encrypted:
            credentials = Credentials(directory / 'credentials')
            credentials.create()
            tls['secret_file'] = str(credentials.secret)
        cluster = stack.enter_context(Cluster(kind.root, directory, 1, 0, DEFAULT_PARTITIONS, NAME,
                                              databases=[databases.add()], tls=tls))
        yield Site(kind.root, cluster, databases, profiler)


class Site:
    """Each job returns its Meter, or raises BenchError or ClusterError."""

    def __init__(self, root: Path, cluster: Any, databases: Databases, profiler: Any) -> None:
        self._databases = databases
        self._root, self._cluster, self._profiler = root, cluster, profiler
        self._output = cluster.directory / 'command.log'
        self._seen: set[str] = set()
        for daemon in cluster.storages:
            self._profile(daemon.name, daemon)
        self._neoctl('set', 'check-every', 'never')

    def size(self) -> int:
        """Return the bytes of all its files."""
        return size_of(self._cluster.directory)

    def migrate(self, source: Path) -> Meter:
        return self._run('neomigrate', '-s', source / 'Data.fs', '-b', source / 'blobs',
                         '-d', self._cluster.masters, '-c', NAME)

    def backup(self, directory: Path) -> Meter:
        return self._run('neobackup', directory, '-m', self._cluster.masters, '-c', NAME)

    def restore(self, directory: Path) -> Meter:
        return self._run('neobackup', '--restore', directory, '-m', self._cluster.masters,
                         '-c', NAME)

    def pack(self) -> Meter:
        return self.ask('-t', PATIENCE, 'pack')

    def shrink(self) -> Meter:
        storage, = self._cluster.storages
        meter = self.ask('shrink')
        self._wait(meter, lambda: re.search('has shrunk|no space to release', storage.log()))
        return meter

    def truncate(self) -> Meter:
        """Commit a day's changes, and measure how long it takes to remove them again."""
        with self._client(read_only=False) as storage:
            kept = storage.lastTransaction()
            with DB(storage).transaction() as connection:
                for number in range(COMMITS_OF_A_DAY):
                    connection.root.number = number
                    connection.transaction_manager.commit()
        meter = self.ask('-t', PATIENCE, 'truncate', '-y', hex(u64(kept)))
        with self._client() as storage:
            expect('the root\'s last revision is kept', storage.load(z64)[1] <= kept, True)
        return meter

    def drain(self) -> Meter:
        """Move everything to a new storage."""
        self._add_storage('storage3')
        return self.ask('drain', 'storage1')

    def ask(self, *arguments: object) -> Meter:
        """Run a command of neoctl."""
        return self._run('neoctl', '-a', self._cluster.admin_port, *arguments)

    def expect_output(self, text: str) -> None:
        """Check what the last program has printed."""
        if text not in (output := self._output.read_text()):
            raise BenchError('%r is not in the output:\n%s' % (text, output[-2000:]))

    def rebuild(self) -> Meter:
        """Add a second storage, and replicate everything to it."""
        self._add_storage('storage2')
        self._neoctl('set', 'replicas', '1')
        meter = self._begin()
        self._neoctl('tweak')
        meter.restart_clock()           # nearly all time so far was the start of neoctl
        self._wait(meter, self._is_ready)
        return meter

    def drop_second_storage(self) -> None:
        """Go back to one copy, and free the room of the other."""
        self._neoctl('set', 'replicas', '0')
        self._neoctl('drop', '-y', 'storage2')
        self._cluster.storages.pop().kill()
        self._databases.remove_last()
        self._wait(Meter(), self._is_ready)

    def check(self) -> Meter:
        master = self._cluster.master
        start, meter = len(master.log()), self._begin()
        self._neoctl('check')
        ended = self._wait(meter, lambda: re.search(
            'the check of .* has finished: (.*)\n', master.log()[start:]))
        if len(self._cluster.storages) > 1:
            expect('the result of the check', ended[1], 'all copies are equal')
        else:
            expect('the result of the check', ended[1].partition(';')[0], 'nothing wrong was found')
        return meter

    def verify(self, contents: Contents) -> None:
        """Compare the number of objects, and some transactions and blobs."""
        with self._client() as storage:
            expect('objects', len(storage), contents.objects)
            for tid, expected in contents.samples.items():
                found = checksum((u64(record.oid), record.data)
                                 for transaction in storage.iterator(p64(tid), p64(tid))
                                 for record in transaction)
                expect('the checksum of transaction %#x' % tid, found, expected)
            for (oid, tid), expected in contents.blob_samples.items():
                path = Path(storage.loadBlob(p64(oid), p64(tid)))
                expect('the checksum of blob %#x' % oid, crc32(path.read_bytes()), expected)

    def verify_pack(self, contents: Contents) -> None:
        """Compare the counts of the pack that has just run, and what it left of some objects."""
        live = contents.objects - contents.garbage
        removed = re.findall(r'storages have removed (\d+) revisions', self._output.read_text())
        if not contents.blob_samples:       # that count includes the chunks of blobs
            expect('removed revisions', sum(map(int, removed)), contents.records - live)
        with self._client() as storage:
            expect('objects', len(storage), live)
            for oid in range(0, contents.objects, contents.objects // SAMPLES + 1):
                try:
                    storage.load(p64(oid))
                    revisions = len(storage.history(p64(oid), 2))
                except POSKeyError:
                    revisions = 0
                expect('revisions of object %#x' % oid, revisions, int(not is_garbage(oid)))

    def new_warnings(self) -> list[str]:
        lines = ['%s: %s' % (daemon.name, line) for daemon in self._cluster.daemons
                 for line in daemon.log().splitlines() if re.search('WARNING|ERROR|CRITICAL', line)]
        new = [line for line in lines if line not in self._seen]
        self._seen.update(new)
        return new

    @contextmanager
    def _client(self, read_only: bool = True) -> Iterator[Any]:
        with tempfile.TemporaryDirectory(prefix='bench-') as blobs, closing(Storage(
                self._cluster.masters, NAME, read_only=read_only, wait_timeout=PATIENCE,
                blob_dir=blobs, **self._cluster.tls)) as storage:
            yield storage

    def _add_storage(self, name: str) -> None:
        new = self._cluster.daemon('neostorage', name, '--bind', LOOPBACK,
                                   '--database', self._databases.add())
        self._cluster.storages.append(new.start())
        self._profile(name, new)
        self._neoctl('add', self._node(name, NodeState.PENDING))

    def _node(self, name: str, state: int) -> str:
        """Wait until a storage is in this state, and return its id."""
        return self._wait(Meter(), lambda: [
            node.id for node in self._cluster.describe(PATIENCE).nodes
            if (node.name, node.state) == (name, state)])[0]

    def _neoctl(self, *arguments: str) -> None:
        done = launch.run([*self._cluster.neoctl, '-t', str(PATIENCE), *arguments],
                          stdin=subprocess.DEVNULL, capture_output=True, text=True)
        if done.returncode:
            raise BenchError('neoctl %s failed: %s' % (' '.join(arguments), done.stderr))

    def _profile(self, name: str, process: Any) -> None:
        if self._profiler:
            self._profiler.watch(name, process.pid)

    def _begin(self) -> Meter:
        meter = Meter()
        for daemon in self._cluster.daemons:
            meter.watch(daemon.name, daemon)
        for server in self._databases.servers:
            meter.watch(server.name, server)
        return meter

    def _run(self, program: str, *arguments: object) -> Meter:
        """Measure until the program has ended, and the cluster is ready."""
        meter = self._begin()
        command = [self._root / program, *as_options(self._cluster.tls), *arguments]
        run(meter, program, command, self._output, self._cluster.check, self._profiler)
        self._wait(meter, self._is_ready)
        return meter

    def _is_ready(self) -> bool:
        """Return whether all copies are up to date, and their databases have no work left."""
        if any(server.is_purging() for server in self._databases.servers):
            return False
        for storage in self._cluster.storages:
            stages = re.findall('bulk load: (.*)', storage.log())
            if stages and 'complete' not in stages[-1]:
                return False
        return bool(self._cluster.is_complete())

    def _wait(self, meter: Meter, condition: Callable[[], Any]) -> Any:
        return wait(meter, condition, self._cluster.check)

"""A cluster of real daemons, with its application, and what the model expects of it."""
import json
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import ZODB
from ZODB.utils import u64, z64

from ...client.Storage import Storage
from ...client.tool_storages import WorkerStorage
from ...cluster.ids import standby_key
from ...cluster.monitoring.summary import pack as pack_state
from ...local.process import Process, poll
from ...protocol.types import NodeKind
from ...runtime.ask import NoAnswer
from ..daemons import Cluster
from ..database_files import remove
from ..process.copies import stop, wait_complete
from ..zodb.reading import is_served_by_a_reader
from . import small_steps
from .clocks import Clock
from .model import EMPTY, Violation

DEADLINE = 60.0


class Site:
    """`head` is the version that it serves, unless it is the standby of `upstream`.  `oids` were
    handed out by it, or by the clusters whose history it continues.  `packed` is the version up to
    which it was packed while it served, `imported` the last one of a restore or a migration."""

    was_forced = False                  # so its backups may fork

    def __init__(self, name: str, directory: Path, true: Clock, zones: int = 0,
                 **shape: Any) -> None:
        self.name, self.clock = name, Clock(true)
        self.cluster = Cluster(name=name, directory=directory / name, admin=True, start=False,
                               spawn=self.clock.spawn, mysql=(), **shape)
        for number, storage in enumerate(self.cluster.storages if zones else []):
            storage.arguments += ['--topology', 'zone%d/%s' % (number % zones, storage.name)]
        self.head = self.packed = self.imported = EMPTY
        self.is_finalized = not shape.get('cluster_version')
        self.oids: set[int] = set()
        self.generation = 0             # how often the cluster was replaced by a new one
        self.upstream: Site | None = None
        self.orphaned = False           # its upstream was replaced
        self.copier: Process | None = None
        self._db: Any = None

    def __repr__(self) -> str:
        return self.name

    @property
    def address(self) -> tuple[str, ...]:
        return '-m', self.cluster.masters, '-c', self.name

    # -- daemons ------------------------------------------------------------------------------
    def start(self) -> None:
        self.cluster.start()
        self.wait()

    def wait(self) -> None:
        wait_complete(self.cluster, DEADLINE)

    def restart(self) -> None:
        connected = self.connected
        self.disconnect()
        self.cluster.kill()
        self.start()
        if connected:
            self.connect()

    @contextmanager
    def stopped(self) -> Iterator[None]:
        """Run `neoctl stop`, and start the cluster again afterwards."""
        connected = self.connected
        self.disconnect()
        self.wait()
        stop(self.cluster)
        yield
        self.start()
        if connected:
            self.connect()

    def force_start(self) -> None:
        self.was_forced = True
        if not poll(lambda: not self.ctl('start', '--force', '-y')[1], DEADLINE, .1):
            self.must('start', '--force', '-y')
        self.cluster.wait_running()

    def files(self, daemon: Process) -> list[Path]:
        """List the database of a storage, or the state of a master."""
        return [path for suffix in ('.sqlite*', '.state*')
                for path in self.cluster.directory.glob(daemon.name + suffix)]

    def erase(self, daemon: Process) -> None:
        for path in self.files(daemon):
            remove(path)

    def start_spare(self, lost: Process, name: str) -> str:
        """Start an empty storage instead of a lost one, and return its id."""
        cluster = self.cluster
        place = cluster.storages.index(lost)
        cluster.databases[place] = cluster.directory / (name + '.sqlite')
        cluster.storages[place] = cluster.daemon(
            'neostorage', name, '--bind', cluster.here.host, '--database', cluster.databases[place])
        return self.node_id(cluster.storages[place].start())

    def replace(self) -> None:
        """Lose all machines, and create an empty cluster at the same addresses."""
        self.close_application()
        self.cluster.kill()
        for pattern in '*.sqlite*', '*.state*':
            for path in self.cluster.directory.glob(pattern):
                remove(path)
        self.head, self.oids = EMPTY, set()
        self.generation += 1
        self.start()

    def mark_finalized(self) -> None:
        """Remove `--cluster-version`, so that a replacement is finalized too."""
        self.is_finalized = True
        for daemon in self.cluster.master_daemons:
            place = daemon.arguments.index('--cluster-version')
            del daemon.arguments[place:place + 2]

    def close(self) -> None:
        self.cluster.kill()
        self.close_application()
        self.cluster.close()

    def node_id(self, daemon: Process) -> str:
        def find() -> str:
            with suppress(NoAnswer):
                return next((node.id for node in self.cluster.describe().nodes
                             if node.name == daemon.name and node.kind != NodeKind.CLIENT), '')
            return ''
        found: str = poll(find, DEADLINE, .02)
        assert found, '%s does not know %s' % (self, daemon.name)
        return found

    def primary(self) -> Process:
        self.wait()
        primary = self.cluster.describe().primary
        found: Process = next(daemon for daemon in self.cluster.master_daemons
                              if self.node_id(daemon) == primary)
        return found

    def ctl(self, *words: str) -> tuple[str, int]:
        said, status = self.cluster.ctl(*words)
        if 'Traceback' in said:
            raise Violation('crash', 'neoctl %s: %s' % (' '.join(words), said))
        return said, status

    def must(self, *words: str) -> str:
        said, status = self.ctl(*words)
        if status:
            raise Violation('refused', '%s$ neoctl %s: %s' % (self, ' '.join(words), said))
        return said

    def holds(self) -> dict[str, Any]:
        self.wait()
        listed = json.loads(self.must('--json', 'print', 'holds'))['holds']
        return {hold['id']: hold for hold in listed}

    def holder_id(self) -> str:
        """Return its id among the holds of its upstream."""
        self.wait()
        return '%08x' % standby_key(self.cluster.describe().cluster_id)

    def expect(self, rule: str, condition: Callable[[Any], Any], seconds: float = DEADLINE) -> Any:
        """Return what `condition` gives for the cluster's description, once that is true."""
        def result() -> Any:
            with suppress(NoAnswer):
                description = self.cluster.describe()
                return description.table and condition(description)
        if not (found := poll(result, seconds, .1)):
            raise Violation(rule, '%s: %s' % (self, self.ctl('print', 'summary')[0]))
        return found

    def await_pack(self) -> None:
        self.expect('the pack does not end',
                    lambda it: (pack_state(it) or {}).get('state', 'done') == 'done')

    # -- the line to the other site: an admin node that does nothing but copy -------------------
    def prepare_copier(self, other: 'Site') -> None:
        self.copier = self.cluster.daemon(
            'neoadmin', 'copier', '--bind', '127.0.0.1:0', '--upstream-cluster', other.name,
            '--upstream-masters', other.cluster.masters, '--rescue-dir', self.cluster.directory)
        self.copier.arguments.insert(0, self.copier.module)
        self.copier.module = small_steps.__name__
        self.cluster.others.append(self.copier)

    @property
    def connected(self) -> bool:
        return self.copier is not None and self.copier.started

    def connect(self) -> None:
        if self.copier and not self.connected:
            self.copier.start().wait_up()

    def disconnect(self) -> None:
        if self.copier:
            self.copier.kill()

    # -- clients ------------------------------------------------------------------------------
    def client(self, **options: Any) -> Any:
        return Storage(self.cluster.masters, self.name, wait_timeout=DEADLINE, **options)

    def packer(self) -> Any:
        """Return a storage that packs as neoctl does, whatever `keep-history` is."""
        return WorkerStorage(self.cluster.masters, self.name, wait_timeout=DEADLINE)

    def last_tid(self) -> int:
        with closing(self.client(read_only=True)) as storage:
            return int(u64(storage.lastTransaction()))

    def is_served_by_readers(self, oids: Iterable[int]) -> bool:
        """Return whether a new client gets any of these objects from a reader."""
        with closing(self.client(read_only=True)) as storage:
            storage.load(z64)           # waits for a connection to a storage
            before = u64(storage.lastTransaction()) + 1
            return any(is_served_by_a_reader(storage._access.session, oid, before) for oid in oids)

    def empty_caches(self) -> None:
        """Make the application's next request load its objects from the storages."""
        for connection in self.db.pool:
            if not connection.opened:
                connection.cacheMinimize()
        self.db.storage._access.call(lambda core: core.cache.clear())

    @property
    def db(self) -> Any:
        """The application, which keeps running, with its caches, whatever happens."""
        if self._db is None:
            with ExitStack() as on_error:
                storage = on_error.enter_context(closing(self.client()))
                self._db = ZODB.DB(storage, pool_size=20)
                on_error.pop_all()
        return self._db

    def close_application(self) -> None:
        if self._db is not None:
            self._db.close()
            self._db = None

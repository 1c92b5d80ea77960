"""Two sites, a second database and their backups go through random operations.

After each step, the oracle checks that:

- a cluster that serves has exactly the state that the model expects;
- a standby, a backup or a request offers only a state that once existed;
- no reachable reference dangles, or leads to another object;
- the cluster version changes only by `neoctl finalize`;
- no request has taken effect twice, and no daemon or reader has crashed.

Operations that leave partial data for a while have a further oracle: operations/partial.py.

Some operations run while client processes commit (load.py).  These keep running until an operation
of another kind follows; only then does the model learn of their commits, and are states compared.

To add an operation, write a function with `@operation` in one of the modules of `operations`.  The
seed decides the steps, but the daemons are real: a race may need several runs.
"""
import itertools
import re
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import TYPE_CHECKING, Any

from transaction.interfaces import TransientError
from ZODB.FileStorage import FileStorage
from ZODB.utils import p64, u64

from ...cluster.table.cluster_version import PREVIOUS, is_finalized
from ...local.process import Process, poll
from ...protocol.types import MAX_TID, Bucket
from ..network import Network
from .client import create_graph, write_graph
from .clocks import Clock
from .load import Load, Workload
from .model import EMPTY, Model, Version, Violation, dangling, references
from .presets import DEFAULT, Preset
from .requests import Request
from .sites import DEADLINE, Site

if TYPE_CHECKING:
    from .operations.backups import Backup

STEPS = 40
ATTEMPTS = 10
PAST = 20                       # versions that are read again after a load


@dataclass
class Operation:
    run: Callable[['Life'], None]
    weight: float
    when: Callable[['Life'], object]
    then: list[str]
    load: Workload | None


OPERATIONS: dict[str, Operation] = {}


def operation(weight: float, when: Callable[['Life'], object] = bool, then: str = '',
              load: Workload | None = None) -> Callable[
        [Callable[['Life'], None]], Callable[['Life'], None]]:
    """Register a step that is possible `when` that is true.  `then` names the operations that are
    most likely to expose its mistakes: one of them often follows.  With a `load`, client
    processes commit during the step, which must not use the model or commit anything itself."""
    def register(run: Callable[['Life'], None]) -> Callable[['Life'], None]:
        OPERATIONS[run.__name__] = Operation(run, weight, when, then.split(), load)
        return run
    return register


class Life:
    """`live` is the site that applications use; `other` is its standby, or idle."""

    def __init__(self, seed: int, directory: Path, say: Callable[[str], None],
                 names: Collection[str] = (), preset: Preset = DEFAULT) -> None:
        self.seed, self.directory, self._say = seed, directory, say
        self.preset = preset
        self.names = sorted(names or preset.operations.split() or OPERATIONS)
        self.pace = 1.0                         # scales the duration of faults and of policies
        self.rnd = rnd = Random(seed)
        self.clock = Clock()                    # the true time
        self.backup_clock = Clock(self.clock)
        self.wrong_clocks: set[str] = set()     # 'backup' and 'cluster', if they ever were
        self.model = Model(self.clock.now)
        self.backups: dict[tuple[str, int], Backup] = {}
        # A running `neobackup --follow`: its site, the generation of that, and its directory.
        self.continuous: tuple[Site, int, Path, Process] | None = None
        self.prefixes: list[Bucket] = []        # that any cluster has used for blobs
        self.requests: list[Request] = []       # those that are open
        self.counted: set[str] = set()          # acknowledged requests that wrote to the catalog
        self.damaged = False                    # a copy of the live site lacks a record
        self.has_workers = False                # they may commit between two requests
        # An application that lists both sites, and the generations of their clusters.
        self.roaming: tuple[Any, set[tuple[str, int]]] | None = None
        self.has_cut_links = False
        self.commands: int | None = None        # those before the live site was left unattended
        self._load: Load | None = None
        self._numbers: Counter[str] = Counter()
        self._step = self._depth = 0
        shapes: list[dict[str, Any]] = [preset.shape, {}]
        if not preset.shape:
            shapes = [dict(storages=2, replicas=1, masters=rnd.choice([1, 3]),
                           partitions=rnd.choice([1, 3, 5]),
                           cluster_version=PREVIOUS if seed % 2 else None) for _ in range(2)]
        with ExitStack() as stack:
            self.network: Any = None
            if preset.hosts:
                hosts = max(preset.shape['masters'], preset.shape['storages'])
                self.network = stack.enter_context(closing(Network(hosts)))
            self.live, self.other, self.catalog = [
                stack.enter_context(closing(
                    Site(name, directory, self.clock, network=self.network, **shape)))
                for name, shape in zip(['paris', 'lyon', 'catalog'], [*shapes, {'partitions': 1}])]
            self._stack = stack.pop_all()

    def close(self) -> None:
        if self.roaming:
            self.roaming[0].close()
        self._stack.close()

    @property
    def sites(self) -> tuple[Site, Site]:
        return self.live, self.other

    def say(self, text: str) -> None:
        self._say('%3d %s%s' % (self._step, '  ' * self._depth, ' '.join(text.split())))

    def unique(self, prefix: str) -> str:
        self._numbers[prefix] += 1
        return '%s%d' % (prefix, self._numbers[prefix])

    # -- steps --------------------------------------------------------------------------------
    def run(self, steps: int = STEPS, seconds: float | None = None) -> None:
        """Live for so many steps, or for so many seconds if they are given."""
        self.begin()
        end = time.monotonic() + (seconds or 0)
        suggested: list[str] = []
        finalizes_at = Random('finalize %d' % self.seed).randint(1, max(1, steps))
        for self._step in itertools.count(1) if seconds else range(1, steps + 1):
            if self._step == finalizes_at:
                self.one_of(['finalize'])
            # A race in one step does not shift the random numbers of later ones.
            self.rnd = Random('%d %d' % (self.seed, self._step))
            name = self.rnd.random() < .6 and self.one_of(suggested) or self.one_of(
                self.names, weighted=True)
            suggested = OPERATIONS[name].then if name else []
            if OPERATIONS['copy_again'].when(self):
                self.do('copy_again')
            self.check()
            if seconds and time.monotonic() > end:
                break
        self.end()

    def end(self) -> None:
        self._step += 1
        self.stop_load()
        for name in self.preset.last.split():
            self.do(name)
        while self.requests:
            self.do('finish_request')
        for name in 'catch_up', 'stop_continuous_backup', 'verify_backups':
            if OPERATIONS[name].when(self):
                self.do(name)
        self.check()
        self.check_readers()

    def begin(self) -> None:
        for site in *self.sites, self.catalog:
            site.cluster.start()
        for site in *self.sites, self.catalog:
            site.wait()
        self.live.prepare_copier(self.other)
        self.other.prepare_copier(self.live)
        self.live.head = self.model.add(EMPTY, u64(self.live.db.lastTransaction()), 'root', {0: {}})
        self.serve(Request.create_folders)
        self.serve(Request.upload)
        if self.seed % 3 == 2:
            self.one_of(['set_blob_store'])
        for name in self.preset.first.split():
            self.do(name)

    def one_of(self, names: Iterable[str], weighted: bool = False) -> str | None:
        """Run one of these operations, if any is enabled and possible now; return its name."""
        possible = [name for name in names if name in self.names and OPERATIONS[name].when(self)]
        if not possible:
            return None
        name, = self.rnd.choices(
            possible, [OPERATIONS[name].weight if weighted else 1 for name in possible])
        self.do(name)
        return name

    def do(self, name: str) -> None:
        workload = OPERATIONS[name].load
        if workload is None:
            self.stop_load()
        else:
            self.start_load(workload)
        self.say(name)
        self._depth += 1
        OPERATIONS[name].run(self)
        self._depth -= 1

    # -- client processes ---------------------------------------------------------------------
    @property
    def load(self) -> Load:
        assert self._load, 'this operation was registered without a load'
        return self._load

    def start_load(self, workload: Workload) -> None:
        if self._load and self._load.workload == workload:
            return
        self.stop_load()
        if 'graph' not in references(self.live.head.objects[0]):
            self.serve(create_graph)
        self._load = Load(self.live, workload, self.unique)
        self._load.await_commits()

    def stop_load(self) -> None:
        load, site = self._load, self.live
        if load is None:
            return
        self._load = None
        self.say('the clients have committed %d times' % load.stop(self.model))
        if self.commands is None:       # else a policy may pack these versions at any time
            with closing(site.client(read_only=True)) as storage:
                for version in itertools.islice(site.head.history(), PAST):
                    if version.tid > load.packed:
                        self.model.identify(storage, version.tid, site.name)
        self.serve(write_graph)         # no lock may be left

    def pause(self, longest: float) -> None:
        """Let the clients work for up to so many seconds, most often for a short time."""
        self.load.run_for(self.pace * longest * self.rnd.random() ** 2)

    # -- applications -------------------------------------------------------------------------
    def attempt(self, work: Callable[[Request], object], site: Site, name: str,
                rnd: Random, db: Any = None) -> Request:
        """Commit a request, and retry after errors that ask for it, as Zope does."""
        for _ in range(ATTEMPTS):
            with closing(Request(site, name, rnd, db)) as request:
                try:
                    work(request)
                    request.commit()
                    return request
                except TransientError as error:
                    self.say('%s is retried: %r' % (name, error))
        raise Violation('no progress', '%s has failed %d times' % (name, ATTEMPTS))

    def serve(self, work: Callable[[Request], object], site: Site | None = None,
              db: Any = None) -> Request:
        request = self.attempt(work, site or self.live, self.unique('request'), self.rnd, db)
        self.check_reads(request)
        self.record(request)
        return request

    def record(self, request: Request) -> None:
        """Add a committed request to the model."""
        site = request.site
        if self.has_workers:
            self.record_deletions(site, before=request.tid)
        site.head = self.model.add(site.head, request.tid, request.name, request.written,
                                   request.mounted)
        self.say('%s commits %s' % (site, site.head))

    def record_deletions(self, site: Site, before: int = MAX_TID) -> None:
        """Add the transactions that have deleted garbage: they change nothing that is reachable."""
        with closing(site.client(read_only=True)) as storage:
            for found in storage.iterator(p64(site.head.tid + 1), p64(before - 1)):
                tid = u64(found.tid)
                replicated = [version for version in self.model.versions
                              if version.tid == tid and version.parent is site.head
                              and not version.written]
                site.head = replicated[-1] if replicated else self.model.add(
                    site.head, tid, 'pack', {})

    # -- commands -----------------------------------------------------------------------------
    def start(self, name: str, *arguments: object, clock: Clock | None = None,
              module: str = '') -> Process:
        """Start a program, which is killed at the end of this life at the latest."""
        process = Process(self.unique(name), module or 'neo.scripts.' + name, arguments,
                          self.directory, (clock or self.clock).spawn)
        self._stack.callback(process.kill)
        process.start()
        return process

    def command(self, name: str, *arguments: object, clock: Clock | None = None) -> tuple[str, int]:
        """Run a program to its end; return its output and exit status."""
        process = self.start(name, *arguments, clock=clock)
        status = process.wait(2 * DEADLINE)
        said = process.log().strip()
        self.say(('%s %s -> %d%s' % (name, ' '.join(map(str, arguments)), status,
                                     ' ' + said if status else '')
                  ).replace('%s/' % self.directory, ''))
        if status not in (0, 1) or 'Traceback' in said:
            raise Violation('crash', '%s: %s' % (name, said))
        return said, status

    def must(self, name: str, *arguments: object, clock: Clock | None = None) -> str:
        said, status = self.command(name, *arguments, clock=clock)
        if status:
            raise Violation('refused', '%s: %s' % (name, said))
        return said

    # -- the oracle ---------------------------------------------------------------------------
    def check(self) -> None:
        for site in *self.sites, self.catalog:
            site.cluster.check()
            for storage in site.cluster.storages:
                if 'Traceback' in storage.log():
                    raise Violation('crash', storage.tail(20))
            if site.copier and site.connected and not site.copier.runs:
                raise Violation('crash', site.copier.tail(20))
        if self._load:
            self._load.check()
            return
        for site in self.sites:
            found = self.offered_by(site)
            if not site.upstream and found is not site.head:
                raise Violation('wrong state', '%s serves %s, not %s' % (site, found, site.head))
            table = site.cluster.describe().table
            if table is not None and is_finalized(table) != site.is_finalized:
                raise Violation('wrong version', '%s has version %d' % (site, table.version))
        if self.live.head.mounted and not re.search(
                r'^pack-gc +false', self.live.must('print', 'summary'), re.M):
            raise Violation('setting lost', '%s has forgotten `pack-gc false`' % self.live)
        if self.counted:
            with self.catalog.db.transaction() as connection:
                counts = dict(connection.root())
            for name in sorted({*counts, *self.counted}):
                if counts.get(name) != 1:
                    raise Violation('not exactly once', 'the catalog has counted %s %d times' % (
                        name, counts.get(name, 0)))

    def check_readers(self) -> None:
        """Readers must serve, or the other checks would cover only the ordinary path."""
        site = self.live
        if not poll(lambda: site.is_served_by_readers(site.head.state), DEADLINE, .05):
            raise Violation('no readers', 'the readers of %s serve nothing' % site)

    def offered_by(self, site: Site) -> Version:
        """Return the version that a new client finds."""
        for _ in range(ATTEMPTS):
            with closing(site.client(read_only=True)) as storage:
                tid = u64(storage.lastTransaction())
                try:
                    return self._intact(self.model.identify(storage, tid, site.name), site.name)
                except TransientError:
                    pass
                except Violation:
                    # A standby may have been truncated or packed while it was read.
                    if not site.upstream or site.last_tid() == tid:
                        raise
        raise Violation('no progress', '%s cannot be read' % site)

    def offered_in(self, path: Path, who: str) -> Version:
        """Return the version in a FileStorage."""
        with closing(self.file_storage(path, read_only=True)) as storage:
            return self._intact(
                self.model.identify(storage, u64(storage.lastTransaction()), who), who)

    @staticmethod
    def file_storage(path: Path, **options: Any) -> Any:
        return FileStorage(str(path), blob_dir='%s.blobs' % path, **options)

    @staticmethod
    def _intact(version: Version, who: str) -> Version:
        if missing := dangling(version.state):
            raise Violation('dangling reference', '%s lacks %s at %s' % (who, missing, version))
        return version

    def check_reads(self, request: Request) -> None:
        """All that a request has read must be of one version: the last one when it began."""
        versions = [request.snapshot] if request.snapshot else self.model.versions[::-1]
        if not any(all(version.objects.get(oid) == value for oid, value in request.seen.items())
                   for version in versions):
            raise Violation('mixed reads', '%s, which began at %s, has read %.600r' % (
                request.name, request.snapshot, request.seen))

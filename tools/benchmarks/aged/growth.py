"""An operator's jobs on an aged database, and how their time and memory grow with it.

The disk holds at most two copies of the data at a time.  The jobs that copy or read all records
come before the pack.  A run takes long, so it continues after a failure with the steps that are
still possible.
"""
import shutil
import sys
import tempfile
from argparse import Namespace
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import TextIO

from ..checkouts import compile_modules
from ..peers import ROOT, BenchError, Profiler
from ..rounds import Figures, Kind, Shared, figure
from ..systems import kind_of
from . import database
from .database import Contents
from .meter import Meter
from .steps import Site, new_site

JOBS = ('import', 'print', 'log', 'top', 'inspect', 'path', 'dangling',
        'backup', 'restore', 'rebuild', 'check', 'pack', 'shrink', 'truncate', 'drain')
PRINTED = 'summary', 'node', 'pt', 'ids', 'pack', 'holds', 'blobs'
SIZES = [3.0, 30.0]                 # GB
SPACE = 2.4                         # bytes of disk per byte of data
SPACE_WITH_MARIADB = 6
POOL_PER_MB = 1.3                   # MiB of MariaDB's buffer pool in a turn
PACKED = ' after the pack'
WARNINGS = 10                       # shown for each step


class Run:
    """All steps at one size.  `meters` has those that have finished, even if they `failed` their
    verification.  `pool` is the size of a MariaDB server's buffer pool, in MiB."""

    def __init__(self, title: str, kind: Kind, jobs: list[str], pool: int,
                 profiler: Profiler | None, output: TextIO) -> None:
        self.title = title
        self.meters: dict[str, Meter] = {}
        self.failed: list[str] = []
        self._new_site = partial(new_site, kind, pool, profiler)
        self._jobs = {'import', *jobs}
        if 'restore' in jobs:
            self._jobs.add('backup')
        self._output = output

    def run(self, source: Path, contents: Contents, keeps_source: bool) -> None:
        self._say('%s: %d records of %d objects' % (self.title, contents.records, contents.objects))
        with tempfile.TemporaryDirectory(prefix='bench-') as directory:
            backup = Path(directory, 'backup')
            with self._new_site() as site:
                verify = partial(site.verify, contents)
                if not self._step(site, 'import', partial(site.migrate, source), verify):
                    return
                if not keeps_source:
                    shutil.rmtree(source)
                self._say('%s: the copy takes %.0f MB' % (self.title, site.size() / 1e6))
                self._look(site, contents)
                self._scan(site, contents)
                has_backup = self._step(site, 'backup', partial(site.backup, backup))
                if not (has_backup and 'restore' in self._jobs):
                    shutil.rmtree(backup, ignore_errors=True)
                    self._maintain(site, contents)
                    return
            with self._new_site() as site:
                verify = partial(site.verify, contents)
                if self._step(site, 'restore', partial(site.restore, backup), verify):
                    shutil.rmtree(backup)
                    self._maintain(site, contents)

    def _maintain(self, site: Site, contents: Contents) -> None:
        has_two_copies = self._step(site, 'rebuild', site.rebuild)
        if 'rebuild' in self.failed:
            return
        self._step(site, 'check', site.check)
        if has_two_copies and 'pack' in self._jobs:
            site.drop_second_storage()
        if self._step(site, 'pack', site.pack, partial(site.verify_pack, contents)):
            self._scan(site, contents, PACKED)      # with the index that a pack leaves
            self._step(site, 'shrink', site.shrink)
            self._step(site, 'truncate', site.truncate)
            self._step(site, 'drain', site.drain)

    def _look(self, site: Site, contents: Contents) -> None:
        oid = _deep_oid(contents)
        for topic in PRINTED:
            self._ask(site, 'print ' + topic, ['print', topic], '')
        self._ask(site, 'log', ['log'], '%#018x' % max(contents.samples))
        self._ask(site, 'log --oid', ['log', '--oid', oid], '0x')
        self._ask(site, 'log --grep', ['log', '--grep', 'in no description'], '')
        self._ask(site, 'top', ['top'], 'PersistentMapping')
        self._ask(site, 'inspect', ['inspect', oid], 'PersistentMapping')

    def _scan(self, site: Site, contents: Contents, when: str = '') -> None:
        reachable = contents.objects - contents.garbage
        self._ask(site, 'path' + when, ['inspect', _deep_oid(contents), '--path'],
                  'path     links/')
        self._ask(site, 'dangling' + when, ['inspect', '--dangling'],
                  'among %d reachable' % reachable)

    def _ask(self, site: Site, name: str, arguments: list[str], answer: str) -> None:
        self._step(site, name, partial(site.ask, *arguments), partial(site.expect_output, answer))

    def _step(self, site: Site, name: str, job: Callable[[], Meter],
              verify: Callable[[], None] | None = None) -> bool:
        """Return whether the job is wanted and has finished.  The name begins with the job's."""
        if name.split()[0] not in self._jobs:
            return False
        try:
            meter = self.meters[name] = job()
            self._say('%s, %s: %.1f s' % (self.title, name, meter.seconds), *meter.lines())
            if verify:
                verify()
        except Exception as error:
            self.failed.append(name)
            self._say('%s, %s FAILED: %s: %s' % (self.title, name, type(error).__name__, error))
        for warning in site.new_warnings()[:WARNINGS]:
            self._say('    ' + warning)
        return name in self.meters

    def _say(self, *lines: str) -> None:
        print(*lines, sep='\n', file=self._output, flush=True)

    def figures(self) -> Iterator[tuple[tuple[str, str], float]]:
        """Yield `((step, figure), value)` for the steps that have succeeded."""
        for step, meter in self.meters.items():
            if step not in self.failed:
                yield (step, 'Time (s)'), meter.seconds
                yield (step, 'CPU time (s)'), meter.cpu
                yield (step, 'Written (MB)'), sum(use.written for use in meter.uses.values())
                for name, use in meter.uses.items():
                    yield (step, 'Memory of %s (MB)' % name), use.memory + use.memory_of_children


def _deep_oid(contents: Contents) -> str:
    """Return that of a mapping in the deepest folder."""
    return hex(contents.objects - database.CREATED + 2)


def turn(jobs: list[str], megabytes: int, kind: Kind, shared: Shared) -> Figures:
    """Return the seconds, CPU seconds and MB of memory of the jobs, on uniform records."""
    size = shared.scale(megabytes)
    source, contents = shared.once(database.written, size)
    with tempfile.TemporaryFile('w+') as log:
        run = Run(kind.name, kind, jobs, max(32, round(size * POOL_PER_MB)), shared.profiler, log)
        run.run(source, contents, keeps_source=True)
        if run.failed:
            log.seek(0)
            raise BenchError(log.read())
    figures = {}
    for step, meter in run.meters.items():
        figures[step] = meter.seconds
        figures[step + ': CPU'] = meter.cpu
        figures[step + ': memory'] = sum(use.memory + use.memory_of_children
                                         for use in meter.uses.values())
    return figures


def table(runs: list[Run]) -> Iterator[str]:
    columns = [dict(run.figures()) for run in runs]
    yield '| Step | | %s | Growth |' % ' | '.join(run.title for run in runs)
    yield '|---' * (len(runs) + 3) + '|'
    for row in dict.fromkeys(row for column in columns for row in column):
        cells = [figure(column[row]) if row in column else '–' for column in columns]
        first, last = columns[0].get(row), columns[-1].get(row)
        factor = '%.1f ×' % (last / first) if first and last else '–'
        yield '| %s |' % ' | '.join([*row, *cells, factor])


def growth(options: Namespace) -> None:
    """Run the jobs once at each size, on mixed data."""
    system, = options.systems or ['daemons']
    kind = kind_of(system, options.measure or ROOT)
    compile_modules(kind.root)
    sizes = options.growth or SIZES
    needed = max(sizes) * (SPACE_WITH_MARIADB if system.startswith('mariadb') else SPACE)
    if shutil.disk_usage(tempfile.gettempdir()).free < needed * 1e9:
        raise BenchError('%s needs %.0f GB of free space. Set TMPDIR to a larger disk'
                         % (tempfile.gettempdir(), needed))
    runs = []
    try:
        for gigabytes in sizes:
            run = Run('%g GB' % gigabytes, kind, options.workloads, options.buffer_pool,
                      options.profiler, sys.stdout)
            runs.append(run)
            with database.written(1000 * gigabytes, is_mixed=True) as (source, contents):
                run.run(source, contents, keeps_source=False)
            if run.failed:
                raise BenchError('failed at %s: %s' % (run.title, ', '.join(run.failed)))
    finally:
        print('', *table(runs), sep='\n')

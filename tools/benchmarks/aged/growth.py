"""How time and memory grow with an aged database: `tools/bench --growth`.

The pack is last, so that every job sees all records.  The disk holds at most the source, two
copies and the backup.  A run takes long, so it continues after a failure with the steps that are
still possible.
"""
import json
import shutil
import sys
import tempfile
from argparse import Namespace
from collections.abc import Callable, Iterator
from dataclasses import asdict
from functools import partial
from pathlib import Path

from ..peers import ROOT, BenchError
from . import database
from .database import Contents
from .meter import Meter
from .relstorage_site import new_relstorage
from .steps import Site, check_file, new_site, pack_file

JOBS = ('import', 'log', 'inspect', 'path', 'dangling',
        'backup', 'rebuild', 'check', 'restore', 'pack')
SIZES = [2_000_000, 20_000_000]     # records
SPACE = 4.3                         # bytes of disk per byte of data
SPACE_WITH_MARIADB = 9
PACKED = ' after the pack'
WARNINGS = 10                       # shown for each step


def with_prerequisites(wanted: list[str]) -> set[str]:
    jobs = {'import', *wanted}
    if jobs >= {'rebuild', 'pack'}:     # a pack is measured with one copy
        jobs.add('restore')
    if 'restore' in jobs:
        jobs.add('backup')
    return jobs


class Run:
    """All steps at one size.  `meters` has those that have finished, even if they `failed` their
    verification."""

    def __init__(self, records: int, options: Namespace) -> None:
        self.records, self._profiler = records, options.profiler
        self._options = options
        self._jobs = with_prerequisites(options.workloads)
        self.title = '%g GB' % (records * database.SIZE / 1e9)
        self.meters: dict[str, Meter] = {}
        self.failed: list[str] = []
        self._output = sys.stderr if options.json else sys.stdout

    def run(self, path: Path, contents: Contents) -> None:
        options = self._options
        self._say('%s: %d records of %d objects' % (self.title, contents.records, contents.objects))
        self.run_neo(ROOT, '', path, contents)
        if options.against:
            self.run_neo(options.against, options.against.name, path, contents)
        if 'relstorage-mysql' in options.peers:
            self._run_relstorage(path, contents)
        self.run_file(path)

    def run_file(self, path: Path) -> None:
        """Run ZODB's own tools, which pack the file."""
        self._step(None, 'fsrefs', 'dangling', lambda: check_file(path))
        if self._step(None, 'FileStorage', 'pack', lambda: pack_file(path)):
            self._step(None, 'fsrefs', 'dangling' + PACKED, lambda: check_file(path))

    def run_neo(self, root: Path, peer: str, path: Path, contents: Contents) -> None:
        pool = self._options.buffer_pool if 'neo-mysql' in self._options.peers else None
        with tempfile.TemporaryDirectory(dir=path.parent) as folder:
            backup = Path(folder, 'backup')
            with new_site(root, profiler=self._profiler, pool=pool) as site:
                if not self._step(site, peer, 'import', lambda: site.migrate(path),
                                  lambda: site.verify(contents)):
                    return
                if not peer:
                    self._ask_questions(site, contents)
                has_backup = self._step(site, peer, 'backup', lambda: site.backup(backup))
                if 'rebuild' not in self._jobs or self._step(site, peer, 'rebuild', site.rebuild):
                    self._step(site, peer, 'check', site.check)
                if 'restore' not in self._jobs:
                    self._pack(site, peer, contents)
                    return
            if not has_backup:
                return
            with new_site(root, profiler=self._profiler, pool=pool) as site:
                if self._step(site, peer, 'restore', lambda: site.restore(backup),
                              lambda: site.verify(contents)):
                    shutil.rmtree(backup)
                    self._pack(site, peer, contents)

    def _pack(self, site: Site, peer: str, contents: Contents) -> None:
        if self._step(site, peer, 'pack', site.pack, lambda: site.verify_pack(contents)) and (
                not peer):
            self._ask_questions(site, contents, PACKED)

    def _ask_questions(self, site: Site, contents: Contents, when: str = '') -> None:
        oid = hex(contents.objects - database.CREATED + 1)      # an entry of the deepest folder
        reachable = contents.objects - contents.garbage
        questions = {'log': (['log'], '%#018x' % max(contents.samples)),
                     'inspect': (['inspect', oid], 'PersistentMapping'),
                     'path': (['inspect', oid, '--path'], 'path     links/'),
                     'dangling': (['inspect', '--dangling'], 'among %d reachable' % reachable)}
        if when == PACKED:              # only the scans use the index that a pack leaves
            del questions['log'], questions['inspect']
        for name, (arguments, answer) in questions.items():
            self._step(site, '', name + when, partial(site.ask, *arguments),
                       partial(site.expect_output, answer))

    def _run_relstorage(self, path: Path, contents: Contents) -> None:
        peer = 'RelStorage'
        with new_relstorage(self._options.buffer_pool) as site:
            if self._step(None, peer, 'import', lambda: site.migrate(path),
                          lambda: site.verify(contents)):
                self._step(None, peer, 'pack', site.pack, lambda: site.verify_pack(contents))

    def _step(self, site: Site | None, peer: str, name: str, job: Callable[[], Meter],
              verify: Callable[[], None] | None = None) -> bool:
        """Return whether the job is wanted and has finished.  `peer` is empty for this checkout."""
        if name.removesuffix(PACKED) not in self._jobs:
            return False
        if peer:
            name += ' of ' + peer
        try:
            meter = self.meters[name] = job()
            self._say('%s, %s: %.1f s' % (self.title, name, meter.seconds), *meter.lines())
            if verify:
                verify()
        except Exception as error:
            self.failed.append(name)
            self._say('%s, %s FAILED: %s: %s' % (self.title, name, type(error).__name__, error))
        for warning in site.new_warnings()[:WARNINGS] if site else ():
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


def table(runs: list[Run]) -> Iterator[str]:
    columns = [dict(run.figures()) for run in runs]
    yield '| Step | | %s | Growth |' % ' | '.join(run.title for run in runs)
    yield '|---' * (len(runs) + 3) + '|'
    for row in dict.fromkeys(row for column in columns for row in column):
        cells = ['%.0f' % column[row] if row in column else '–' for column in columns]
        first, last = columns[0].get(row), columns[-1].get(row)
        factor = '%.1f ×' % (last / first) if first and last else '–'
        yield '| %s |' % ' | '.join([*row, *cells, factor])


def growth(options: Namespace) -> None:
    runs = [Run(records, options) for records in options.growth or SIZES]
    has_mariadb = any(peer.endswith('-mysql') for peer in options.peers)
    space = SPACE_WITH_MARIADB if has_mariadb else SPACE
    needed = space * database.SIZE * max(run.records for run in runs)
    if shutil.disk_usage(tempfile.gettempdir()).free < needed:
        raise BenchError('%s needs %.0f GB of free space. Set TMPDIR to a larger disk' % (
            tempfile.gettempdir(), needed / 1e9))
    try:
        for run in runs:
            with database.written(run.records) as (path, contents):
                run.run(path, contents)
            if run.failed:
                raise BenchError('failed at %s: %s' % (run.title, ', '.join(run.failed)))
    finally:
        if options.json:
            print(json.dumps({run.records: {
                step: {'s': meter.seconds} | {name: asdict(use) for name, use in meter.uses.items()}
                for step, meter in run.meters.items()} for run in runs}, indent=2))
        else:
            print('', *table(runs), sep='\n')

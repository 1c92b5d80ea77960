"""What the comparison runs: one turn of each benchmark, on any checkout or other storage."""
import json
import os
import shutil
import subprocess
import sys
import tempfile
from argparse import Namespace
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from .. import moves, scaling
from ..aged import database, growth
from ..content import backups
from ..content.plone import ZOPE
from ..editors import command as editors
from ..peers import NEO, NEOTLS, ROOT, ZEO, BenchError, InProcess, NEOMySQL, Peer
from ..restores import command as restores
from ..restores import site
from ..restores.sites import NEOSite, PostgreSQLSite
from ..rounds import Servers
from ..server import NEOServer

Kind = type[Peer]
Figures = dict[str, float]
SQLITE_RECORDS = 200_000            # of 500 bytes
MARIADB_RECORDS = 100_000
BUFFER_POOL = 64                    # MiB
SITE = 100                          # MB that are backed up and restored
EDITS = 100                         # requests on the busy site
ROUNDS = 2                          # of its renames, uploads and import batches
# A continuous backup wakes up every 2 s, so it would miss a usual round of these.
WRITING = 'commit', 'commit100', 'concurrent', 'counter', 'blobs-1m'
BACKED_UP_LENGTH = 15               # usual rounds

SETUPS: dict[str, Kind] = {
    'one': scaling.cluster(scaling.Shape(1), ROOT),
    'three': scaling.cluster(scaling.Shape(3, 1), ROOT),
    'twelve': scaling.cluster(scaling.Shape(12, 1), ROOT),
    'server': NEOServer,
    'tls': NEOTLS,
    'mariadb': NEOMySQL,
    'zeo': ZEO,
    'postgresql': scaling.PG,
    'file': InProcess,
    'repozo': backups.Repozo,
    'repozo-z': backups.CompressingRepozo}


class Shared(ExitStack):
    """What several turns use: running servers, and source data that lasts for the whole run."""

    def __init__(self) -> None:
        super().__init__()
        self.servers = self.enter_context(Servers())
        self._opened: dict[object, Any] = {}

    def once[T](self, function: Callable[..., AbstractContextManager[T]], *arguments: object) -> T:
        key = function, arguments
        if key not in self._opened:
            self._opened[key] = self.enter_context(function(*arguments))
        opened: T = self._opened[key]
        return opened


class Benchmark(NamedTuple):
    """NEO's setups are measured in `pairs` of turns, and in up to `most` if one looks worse."""
    measure: Callable[[Kind, Shared], Figures]
    setups: tuple[str, ...]
    pairs: int
    most: int
    surroundings: Kind | None = None


def is_neo(setup: str) -> bool:
    return issubclass(SETUPS[setup], NEO)


def is_compared(setup: str, previous: Path) -> bool:
    """Return whether the previous release can run this setup too."""
    if setup == 'server':
        return (previous / 'neoserver').exists()
    return is_neo(setup)


# -- clients and Plone's requests -----------------------------------------------------------------
def run_row(name: str, kind: Kind, shared: Shared) -> Figures:
    row = scaling.ROWS[name]
    if row.prepare:
        row.prepare()
    length = BACKED_UP_LENGTH if name in WRITING else 1
    values = shared.servers.round(row.workload, kind, lambda count: count * length // scaling.PART,
                                  row.limit)
    return {title: value for (title, _), value in zip(row.workload.figures, values, strict=True)}


def scaling_row(name: str, *setups: str, pairs: int = 2, most: int = 10) -> Benchmark:
    return Benchmark(partial(run_row, name), setups, pairs, most, scaling.ROWS[name].surroundings)


def run_editors(scenarios: list[str], kind: Kind, shared: Shared) -> Figures:
    report = editors.Report(sys.stderr)
    ZOPE.warm_up()
    with kind() as peer:
        editors.measure(peer, scenarios, Namespace(requests=EDITS, rounds=ROUNDS, quick=False),
                        report)
    report.verify()
    return flattened(report.rows[kind.name])


def flattened(groups: dict[str, dict[str, float]]) -> Figures:
    return {'%s: %s' % (group, name): value
            for group, figures in groups.items() for name, value in figures.items()}


# -- the operator's jobs --------------------------------------------------------------------------
def run_maintenance(records: int, jobs: list[str], kind: Kind, shared: Shared) -> Figures:
    path, contents = shared.once(database.written, records)
    options = Namespace(workloads=jobs, peers=['neo-mysql'] if issubclass(kind, NEOMySQL) else [],
                        buffer_pool=BUFFER_POOL, profiler=None, json=True)
    run = growth.Run(records, options)
    if kind is InProcess:
        with tempfile.TemporaryDirectory(dir=path.parent) as directory:
            run.run_file(Path(shutil.copy(path, directory)))
    else:
        run.run_neo(kind.root, '', path, contents)
    if run.failed:
        raise BenchError('failed with %s: %s' % (kind.name, ', '.join(run.failed)))
    figures = {}
    for step, meter in run.meters.items():
        # The same job, whichever program does it.
        job = step.removesuffix(' of fsrefs').removesuffix(' of FileStorage')
        figures[job] = meter.seconds
        figures[job + ': CPU'] = meter.cpu
        figures[job + ': memory'] = sum(use.memory + use.memory_of_children
                                        for use in meter.uses.values())
    return figures


def run_move(name: str, kind: Any, shared: Shared) -> Figures:
    source = shared.once(moves.filled_source, moves.source_of(name))
    seconds, cpu = moves.move(name, kind, source)
    return {'time': seconds, 'CPU': cpu}


def run_other_backups(kind: Kind, shared: Shared) -> Figures:
    return backups.other_kinds(shared.servers.of(kind))


def run_restores(kind: Any, shared: Shared) -> Figures:
    source = shared.once(site.written, SITE)
    with kind() as peer:
        if not isinstance(peer, NEOServer):
            postgresql = PostgreSQLSite(peer, source)
            seconds = postgresql.restore()
            return {'backup': postgresql.backup.seconds, 'size': postgresql.backup.size / site.MB,
                    'lost volume': seconds, 'going back': seconds, 'going back: stop': seconds}
        neo = NEOSite(peer, source, restores.DAY, logs=None)
        figures = {'backup': neo.backup.seconds, 'size': neo.backup.size / site.MB,
                   'lost volume': neo.lose_volume_and_restore()}
        back, undone = neo.go_back_and_undo()
        return figures | {'going back': back.whole_command, 'going back: stop': back.seconds,
                          'undoing: stop': undone.seconds}


# -- failures -------------------------------------------------------------------------------------
def run_tool(root: Path, *arguments: str) -> Any:
    """Return what tools/bench of this checkout reports."""
    done = subprocess.run([sys.executable, root / 'tools' / 'bench', '--json', *arguments],
                          cwd=root, env={**os.environ, 'PYTHONPATH': str(root)},
                          stdout=subprocess.PIPE)
    if done.returncode:
        raise BenchError('tools/bench %s failed in %s' % (' '.join(arguments), root))
    return json.loads(done.stdout)


def run_own_tool(arguments: list[str], kind: Kind, shared: Shared) -> Figures:
    """The clients of these benchmarks run in the tool's process, so each checkout uses its own."""
    figures: Figures = run_tool(kind.root, *arguments)
    if figures.get('commits lost'):
        raise BenchError('%s has lost commits' % kind.name)
    return figures


CLUSTERS = 'one', 'three', 'zeo', 'postgresql'
ALL = *CLUSTERS, 'server'
BUSY = 'three', 'zeo', 'postgresql'
COPYING_JOBS = ['import', 'backup', 'restore', 'rebuild', 'check', 'pack']
# Neighbours share the servers of the setups that they have in common.
BENCHMARKS = {
    'pages': scaling_row('pages', *ALL),
    'consecutive': scaling_row('consecutive', *ALL, 'tls', 'mariadb'),
    'commit': scaling_row('commit', *ALL, 'tls', 'mariadb'),
    **{name: scaling_row(name, *ALL) for name in (
        'random', 'commit100', 'concurrent', 'counter', 'blobs-1m', 'beside-blobs')},
    **{name: scaling_row(name, *CLUSTERS, pairs=1) for name in scaling.GROUPS['links']},
    'primary': scaling_row('primary', 'one', pairs=1),
    'capacity': scaling_row('capacity', 'three', 'twelve', pairs=1),
    'scattered': scaling_row('scattered', 'three', 'twelve', pairs=1),
    'plone-pages': scaling_row('plone-pages', *ALL, 'file', pairs=1),
    'plone-edits': scaling_row('plone-edits', *ALL, pairs=1),
    'plone-files': scaling_row('plone-files', *ALL, pairs=1),
    'plone-backup': scaling_row('plone-backup', 'one', 'repozo', 'repozo-z', pairs=1, most=5),
    'other-backups': Benchmark(run_other_backups, ('one',), 1, 5, backups.WithHistory),
    'restores': Benchmark(run_restores, ('server', 'postgresql'), 1, 5),
    'editors': Benchmark(partial(run_editors, ['normal', 'edits']), BUSY, 1, 5),
    'beside-editors': Benchmark(
        partial(run_editors, ['visitors', 'reading-zope', 'renames', 'uploads', 'import']),
        BUSY, 1, 5),
    'maintenance': Benchmark(
        partial(run_maintenance, SQLITE_RECORDS, list(growth.JOBS)), ('one', 'file'), 1, 5),
    'maintenance-mariadb': Benchmark(
        partial(run_maintenance, MARIADB_RECORDS, COPYING_JOBS), ('mariadb',), 1, 5),
    **{'move-' + name: Benchmark(partial(run_move, name), ('one',), 1, 10)
       for name in moves.USUAL_MOVES},
    'move-pgjsonb': Benchmark(partial(run_move, 'pgjsonb'), ('one',), 1, 5),
    'redundancy': Benchmark(
        partial(run_own_tool, ['--redundancy', '--rounds', '3']), ('three',), 1, 5),
    'follower': Benchmark(partial(run_own_tool, ['--follower']), ('one',), 1, 5),
    'switchover': Benchmark(partial(run_own_tool, ['--switchover']), ('one',), 1, 5)}

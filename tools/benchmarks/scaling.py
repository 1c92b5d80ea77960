"""The table of `tools/bench --scaling`: NEO on more storages, beside other load, and over a
network.

Each pass runs all rows on new servers, so that a ratio's range covers the differences between
clusters of the same code.  Within a pass, the rows share their servers and data.
"""
import json
import os
import platform
import sys
import sysconfig
import time
from collections.abc import Callable
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from . import scaling_workloads as scaled
from .content import backups, blobs, plone
from .peers import NEO, ZEO, BenchError, InProcess, Peer, RelStoragePostgreSQL, of_checkout
from .rounds import Medians, Servers, figure, times_as_fast
from .surroundings import Distant
from .workloads import WORKLOADS, Workload

from neo.local.process import ClusterError

PART = 5                    # a round here is this many times shorter
MINUTES = 12
Kind = type[Peer]
PG = RelStoragePostgreSQL
RIVALS = {ZEO: 'ZEO', PG: 'PG', InProcess: 'FileStorage', backups.Repozo: 'repozo',
          backups.CompressingRepozo: 'repozo -z'}


class Shape(NamedTuple):
    storages: int
    replicas: int = 0

    def __str__(self) -> str:
        return '%d%s' % (self.storages, ', replica' if self.replicas else '')


class Row(NamedTuple):
    workload: Workload
    shapes: tuple[Shape, ...]
    rivals: tuple[Kind, ...] = ()
    surroundings: Kind | None = None
    title: str = ''         # added to those of the figures
    prepare: Callable[[], object] | None = None     # runs once, without a time limit
    limit: float = 90       # seconds for a round of one peer


def single(run: Any, title: str, unit: str) -> Workload:
    return Workload(run, 1, (title, unit))


def on_plone(workload: Workload, *rivals: Kind) -> Row:
    return Row(workload, BOTH, (*SERVERS, *rivals), plone.WithSite, prepare=plone.ZOPE.warm_up,
               limit=300)


def compared(workload: Workload) -> Row:
    return Row(workload, BOTH, SERVERS)


def over_links(workload: Workload) -> Row:
    return Row(workload, BOTH, SERVERS, Distant, ', over links')


ONE = (Shape(1),)
BOTH = Shape(1), Shape(3, 1)
GROWING = Shape(3, 1), Shape(12, 1)
SERVERS = ZEO, PG
LOADS = Workload(scaled.pages, 1, ('loads of a cold page, seen before', 'ms'),
                 ('loads of a cold page, never seen', 'ms'))
CONSECUTIVE = single(scaled.consecutive_reads, 'cold reads of consecutive oids', 'objects/s')
BESIDE_BLOBS = single(scaled.reads_beside_blobs, 'p99 of reads beside blob uploads', 'ms')
# Rows that share servers are neighbours, since servers stop after their last row.
ROWS = {
    'pages': compared(LOADS),
    'consecutive': compared(CONSECUTIVE),
    'random': compared(WORKLOADS['misses']),
    'random8': compared(WORKLOADS['misses8']),
    'commit': compared(WORKLOADS['commit']),
    'commit100': compared(WORKLOADS['commit100']),
    'concurrent': compared(WORKLOADS['concurrent']),
    'counter': compared(WORKLOADS['counter']),
    'blobs-1m': compared(blobs.transfers(1, 200)),
    'beside-blobs': compared(BESIDE_BLOBS),
    'link-pages': over_links(LOADS),
    'link-commit': over_links(WORKLOADS['commit']),
    'link-counter': over_links(WORKLOADS['counter']),
    'primary': Row(single(scaled.primary_capacity, 'primary with 16 writers and 100 listeners',
                          'commits per CPU second'), ONE),
    'capacity': Row(single(scaled.storage_capacity, 'busiest storage, commits of 10 new objects',
                           'commits per CPU second'), GROWING),
    'scattered': Row(single(scaled.scattered_capacity, 'busiest storage, edits of 40 objects',
                            'commits per CPU second'), GROWING),
    'plone-pages': on_plone(plone.PAGES, InProcess),
    'plone-edits': on_plone(plone.EDITS),
    'plone-files': on_plone(plone.FILES),
    'plone-backup': Row(backups.BACKUP, ONE, (backups.Repozo, backups.CompressingRepozo),
                        backups.WithHistory, prepare=plone.ZOPE.history, limit=600)}
GROUPS = {
    'basics': ['pages', 'consecutive', 'random', 'commit', 'commit100', 'concurrent', 'counter'],
    'blobs': ['blobs-1m', 'beside-blobs'],
    'links': ['link-pages', 'link-commit', 'link-counter'],
    'plone': ['plone-pages', 'plone-edits', 'plone-files']}


SURROUNDED: dict[tuple[Kind, Kind], Kind] = {}


def surrounded(kind: Kind, surroundings: Kind) -> Kind:
    """Return the same class each time, so that rows share its servers."""
    return SURROUNDED.setdefault(
        (kind, surroundings), type(kind.__name__, (surroundings, kind), {}))


@cache
def cluster(shape: Shape, root: Path) -> Kind:
    kind = type('NEO', (NEO,), shape._asdict())
    return kind if root is NEO.root else of_checkout(root, kind)


def columns(name: str, shape: Shape, options: Any) -> dict[str, Kind]:
    """Return the peers of one line of the table, by the title of their column."""
    row, found = ROWS[name], {}
    for title, root in ('NEO', NEO.root), ('against', options.against):
        if root:
            found[title] = cluster(shape, root)
    rivals = row.rivals if options.peers else ()
    found.update({RIVALS[kind]: kind for kind in rivals
                  if kind is not PG or find_spec('psycopg2')})
    return {title: surrounded(kind, row.surroundings) if row.surroundings else kind
            for title, kind in found.items()}


def kinds_of(name: str, options: Any) -> list[Kind]:
    return list(dict.fromkeys(kind for shape in ROWS[name].shapes
                              for kind in columns(name, shape, options).values()))


Results = dict[tuple[str, Kind], dict[int, Medians]]        # of each pass, by row and peer


def run_pass(number: int, results: Results, options: Any, servers: Servers) -> None:
    names = options.workloads
    for position, name in enumerate(names):
        start, row, kinds = time.monotonic(), ROWS[name], kinds_of(name, options)
        rounds: dict[Kind, list[list[float]]] = {kind: [] for kind in kinds}
        for turn in range(number, number + (options.rounds or 1)):
            for kind in list(rounds)[::-1 if turn % 2 else 1]:
                try:
                    rounds[kind].append(servers.round(row.workload, kind, options.scale, row.limit))
                except (BenchError, ClusterError) as e:
                    print('%s, %s: %s' % (name, kind.name, e), file=sys.stderr)
                    del rounds[kind]
        for kind, figures in rounds.items():
            results.setdefault((name, kind), {})[number] = Medians(figures)
        servers.keep({kind for later in names[position + 1:] for kind in kinds_of(later, options)})
        print('pass %d, %s: %.0f s' % (number + 1, name, time.monotonic() - start), file=sys.stderr)


def cell(unit: str, column: int, ours: dict[int, Medians], theirs: dict[int, Medians]) -> str:
    """Format the median of the passes, and the median and range of NEO's speed ratio."""
    if not theirs:
        return '–'
    text = figure(median(figures[column] for figures in theirs.values()))
    ratios = [times_as_fast(unit, ours[number][column], theirs[number][column])
              for number in ours.keys() & theirs.keys()
              if theirs is not ours and ours[number][column] and theirs[number][column]]
    if not ratios:
        return text
    return '%s (× %.2f%s)' % (text, median(ratios), ', %.2f–%.2f' % (min(ratios), max(ratios))
                              if len(ratios) > 1 else '')


def setting() -> str:
    """Describe what was measured."""
    pgo = any(flag in (sysconfig.get_config_var(name) or '') for name, flag in (
        ('CONFIG_ARGS', '--enable-optimizations'), ('PY_CORE_CFLAGS', '-fprofile-use')))
    trips = [1e3 * seconds for seconds in Distant.round_trips]
    return 'Python %s %s PGO, %d cores, ZEO %s uvloop.%s' % (
        platform.python_version(), 'with' if pgo else 'without', len(os.sched_getaffinity(0)),
        'with' if find_spec('uvloop') else 'without',
        ' Measured round-trip time of the links: %.2f ms (%.2f–%.2f).' % (
            median(trips), min(trips), max(trips)) if trips else '')


def report(results: Results, passes: int, options: Any) -> None:
    lines = [(name, shape, column, title + ROWS[name].title, unit,
              {peer: results.get((name, kind), {})
               for peer, kind in columns(name, shape, options).items()})
             for name in options.workloads
             for column, (title, unit) in enumerate(ROWS[name].workload.figures)
             for shape in ROWS[name].shapes]
    if options.json:
        print(json.dumps({'setting': setting(), 'rows': [
            {'row': name, 'title': title, 'unit': unit, **shape._asdict(), 'passes': {
                peer: [figures[column] for figures in of.values()] for peer, of in found.items()}}
            for name, shape, column, title, unit, found in lines]}, indent=2))
        return
    peers = [peer for peer in ('NEO', 'against', *RIVALS.values())
             if any(peer in line[-1] for line in lines)]
    titles = [options.against.name if peer == 'against' else peer for peer in peers]
    print(setting())
    print('× 2 means that NEO is twice as fast; medians and ranges are those of %d passes.\n'
          % passes)
    print('| | Storages | %s |\n|%s' % (' | '.join(titles), '---|' * (len(peers) + 2)))
    for _, shape, column, title, unit, found in lines:
        print('| %s, %s | %s | %s |' % (title[0].upper() + title[1:], unit, shape, ' | '.join(
            cell(unit, column, found['NEO'], found.get(peer, {})) for peer in peers)))


def scaling(options: Any, servers: Servers) -> None:
    """Run as many of the passes as fit into the time, and print the table even if interrupted."""
    rows = [ROWS[name] for name in options.workloads]
    for row in rows:
        if row.prepare:
            row.prepare()
    if options.peers and any(PG in row.rivals for row in rows) and not find_spec('psycopg2'):
        print('PostgreSQL is left out: run tools/install-postgresql', file=sys.stderr)
    results: Results = {}
    seconds = 60 * (options.minutes or MINUTES)
    start, passes = time.monotonic(), 0
    try:
        while passes < options.clusters:
            passes += 1
            run_pass(passes - 1, results, options, servers)
            if (time.monotonic() - start) / passes * (passes + 1) > seconds:
                break
    finally:
        report(results, passes, options)
    if any((name, kind) not in results
           for name in options.workloads for kind in kinds_of(name, options)):
        raise BenchError('some figures are missing; the errors are above the table')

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
from .peers import NEO, ZEO, BenchError, InProcess, Peer, RelStoragePostgreSQL, of_checkout, offers
from .rounds import Medians, Servers, figure, times_as_fast
from .surroundings import Distant, LoggedSyncs, SlowDisk
from .workloads import WORKLOADS, Workload

from neo.local.process import ClusterError

PART = 5                    # a round here is this many times shorter
RENDERING = 100e-6          # roughly the CPU seconds that Plone needs per loaded object
Kind = type[Peer]
PG = RelStoragePostgreSQL
RIVALS = {PG: 'PG', ZEO: 'ZEO', InProcess: 'FileStorage', backups.Repozo: 'repozo'}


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


def pages(title: str, *args: Any) -> Workload:
    return Workload(scaled.pages(*args), 1, (title + ', seen before', 'ms'),
                    (title + ', never seen', 'ms'))


def single(run: Any, title: str, unit: str) -> Workload:
    return Workload(run, 1, (title, unit))


def on_plone(workload: Workload, *rivals: Kind) -> Row:
    return Row(workload, BOTH, (ZEO, *rivals), plone.WithSite, prepare=plone.ZOPE.warm_up)


def plone_backup(shapes: tuple[Shape, ...]) -> Row:
    return Row(backups.BACKUP, shapes, (backups.Repozo,), backups.WithHistory,
               prepare=plone.ZOPE.history, limit=600)


ONE, THREE, REPLICATED = (Shape(1),), (Shape(3),), (Shape(3, 1),)
BOTH = ONE + REPLICATED
LOADS = pages('loads of a cold page')
RANDOM = single(scaled.random_reads(1, 7500), 'cold reads in random order', 'objects/s')
CONSECUTIVE = single(scaled.consecutive_reads, 'cold reads of consecutive oids', 'objects/s')
LINK = ', over links'
# Rows that share servers are neighbours, since servers stop after their last row.
ROWS = {
    'pages': Row(LOADS, (*ONE, *THREE, Shape(6)), (PG,)),
    'aged': Row(pages('loads of a cold page, aged site', 'aged'), THREE, (PG,)),
    'zlib': Row(pages('loads of a cold page, zc.zlibstorage', 'zlib'), THREE, (PG,)),
    'rendered': Row(pages('cold page with rendering', 'fresh', RENDERING), REPLICATED,
                    (PG, InProcess)),
    'consecutive': Row(CONSECUTIVE, BOTH, (PG,)),
    'random': Row(RANDOM, BOTH, (PG,)),
    'hot': Row(WORKLOADS['hot'], BOTH, (PG, ZEO)),
    'commit': Row(WORKLOADS['commit'], BOTH, (ZEO,)),
    'commit100': Row(WORKLOADS['commit100'], BOTH, (PG, ZEO)),
    'beside-readers': Row(Workload(
        scaled.commits_beside_readers, 1, ('commits of 10 objects beside 2 readers', 'commits/s'),
        ('reads of these 2 readers', 'objects/s')), BOTH, (PG,)),
    'counter': Row(WORKLOADS['counter'], BOTH, (ZEO,)),
    'concurrent': Row(WORKLOADS['concurrent'], BOTH, (PG, ZEO)),
    'random8': Row(single(scaled.random_reads(8, 4000), 'cold reads in random order, 8 processes',
                          'objects/s'), ONE, (PG,)),
    'primary': Row(single(scaled.primary_capacity, 'primary with 16 writers and 100 listeners',
                          'commits per CPU second'), ONE),
    'large': Row(WORKLOADS['large'], BOTH, (PG, ZEO)),
    'beside-blobs': Row(single(scaled.reads_beside_blobs, 'p99 of reads beside blob uploads', 'ms'),
                        ONE, (PG,)),
    'import': Row(WORKLOADS['import'], BOTH, (ZEO,)),
    'slow-disk': Row(Workload(
        scaled.reads_beside_commits, 1, ('median read, idle', 'ms'),
        ('median read beside a committer', 'ms'), ('that committer', 'commits/s')),
        ONE, (PG,), SlowDisk, ', 5 ms fsync'),
    'fsyncs': Row(single(scaled.syncing_storages, 'fsyncs for a commit of 10 new objects',
                         'storages'), (Shape(12, 1),), (), LoggedSyncs),
    'capacity': Row(single(scaled.storage_capacity, 'busiest storage, commits of 10 new objects',
                           'commits per CPU second'), (*REPLICATED, Shape(12, 1)), (), LoggedSyncs),
    'link-pages': Row(LOADS, REPLICATED, (PG,), Distant, LINK),
    'link-consecutive': Row(CONSECUTIVE, ONE, (PG,), Distant, LINK),
    'link-random': Row(RANDOM, ONE, (PG,), Distant, LINK),
    'link-commit': Row(WORKLOADS['commit'], BOTH, (PG, ZEO), Distant, LINK),
    'link-counter': Row(WORKLOADS['counter'], ONE, (ZEO,), Distant, LINK)}
USUAL = list(ROWS)          # the others run only if they are named
ROWS |= {
    'scattered': Row(single(scaled.scattered_capacity, 'busiest storage, edits of 40 objects',
                            'commits per CPU second'), (*REPLICATED, Shape(12, 1))),
    'site': Row(LOADS, BOTH, (ZEO,)),
    'iterate': Row(WORKLOADS['iterate'], BOTH, (ZEO,)),
    'blobs-10k': Row(WORKLOADS['blobs-10k'], BOTH, (ZEO,)),
    'blobs-1m': Row(blobs.transfers(1, 400), BOTH, (ZEO,)),
    'blobs-30m': Row(blobs.transfers(30, 15), BOTH, (ZEO,)),
    'blobs-256m': Row(blobs.transfers(256, 1), BOTH, (ZEO,)),
    'plone-pages': on_plone(plone.PAGES, InProcess),
    'plone-edits': on_plone(plone.EDITS),
    'plone-editors': on_plone(plone.EDITORS),
    'plone-files': on_plone(plone.FILES),
    'plone-backup': plone_backup(ONE),
    'plone-backup3': plone_backup(REPLICATED)}
GROUPS = {
    'basics': ['site', 'consecutive', 'random', 'hot', 'commit', 'commit100', 'counter', 'iterate',
               'blobs-10k', 'large'],
    'blobs': ['blobs-1m', 'blobs-30m', 'blobs-256m'],
    'plone': ['plone-pages', 'plone-edits', 'plone-editors', 'plone-files']}


SURROUNDED: dict[tuple[Kind, Kind], Kind] = {}


def surrounded(kind: Kind, surroundings: Kind) -> Kind:
    """Return the same class each time, so that rows share its servers."""
    return SURROUNDED.setdefault(
        (kind, surroundings), type(kind.__name__, (surroundings, kind), {}))


@cache
def cluster(shape: Shape, root: Path, readers: int | None) -> Kind:
    kind = type('NEO', (NEO,), {**shape._asdict(), 'storage_options': (
        () if readers is None else ('--readers', readers))})
    return kind if root is NEO.root else of_checkout(root, kind)


def columns(name: str, shape: Shape, options: Any) -> dict[str, Kind]:
    """Return the peers of one line of the table, by the title of their column."""
    row, found = ROWS[name], {}
    for title, root in ('NEO', NEO.root), ('against', options.against):
        if root:
            asked = name == 'random8' and options.readers is not None
            found[title] = cluster(shape, root, options.readers if asked and offers(
                root, 'neostorage', '--readers') else None)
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


def setting(passes: int) -> str:
    """Describe what was measured."""
    pgo = any(flag in (sysconfig.get_config_var(name) or '') for name, flag in (
        ('CONFIG_ARGS', '--enable-optimizations'), ('PY_CORE_CFLAGS', '-fprofile-use')))
    trips = [1e3 * seconds for seconds in Distant.round_trips]
    return 'Python %s %s PGO, %d cores, ZEO %s uvloop, passes: %d.%s' % (
        platform.python_version(), 'with' if pgo else 'without', len(os.sched_getaffinity(0)),
        'with' if find_spec('uvloop') else 'without', passes,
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
        print(json.dumps({'setting': setting(passes), 'rows': [
            {'row': name, 'title': title, 'unit': unit, **shape._asdict(), 'passes': {
                peer: [figures[column] for figures in of.values()] for peer, of in found.items()}}
            for name, shape, column, title, unit, found in lines]}, indent=2))
        return
    peers = [peer for peer in ('NEO', 'against', *RIVALS.values())
             if any(peer in line[-1] for line in lines)]
    titles = [options.against.name if peer == 'against' else peer for peer in peers]
    print('%s\n× 2 means that NEO is twice as fast; medians and ranges are those of the passes.\n'
          % setting(passes))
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
    start, passes = time.monotonic(), 0
    try:
        while passes < options.clusters:
            passes += 1
            run_pass(passes - 1, results, options, servers)
            if (time.monotonic() - start) / passes * (passes + 1) > 60 * options.minutes:
                break
    finally:
        report(results, passes, options)
    if any((name, kind) not in results
           for name in options.workloads for kind in kinds_of(name, options)):
        raise BenchError('some figures are missing; the errors are above the table')

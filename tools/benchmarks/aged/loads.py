"""Rebuilds and restores of an aged database, and rebuilds with large records: `tools/bench --aged`.

Figures are per MB of record data that the filled storages must receive.  A restore counts it once
for its speed and CPU time, and once per copy for the bytes written.
"""
import json
import os
import tempfile
from argparse import Namespace
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from ..peers import ROOT
from ..work import make_file_with_blobs
from . import database
from .meter import Meter
from .steps import Site, new_site

ROWS = {'rebuild': 'rebuild from one source',
        'restore': 'restore into one storage',
        'restore3': 'restore into three storages with a replica',
        'rebuild3': 'rebuild of one of three storages',
        'large': 'rebuild from one source, large records',
        'large3': 'rebuild of one of three storages, large records'}
SHARE = 2 / 3               # of the data, on each of three storages with a replica
Figures = dict[str, float]
Rows = Iterator[tuple[str, Meter, Figures]]


def figures(meter: Meter, megabytes: float, written: float) -> Figures:
    return {'MB/s': megabytes / meter.seconds, 'MB written per MB': written / megabytes,
            'CPU ms per MB': 1000 * meter.cpu / megabytes}


def written_by_storages(meter: Meter) -> list[float]:
    return [use.written for name, use in meter.uses.items() if name.startswith('storage')]


def rebuild(site: Site, megabytes: float) -> tuple[Meter, Figures]:
    meter = site.rebuild()
    site.check()
    return meter, figures(meter, megabytes, written_by_storages(meter)[-1])


def restore(site: Site, backup: Path, contents: database.Contents,
            copies: int) -> tuple[Meter, Figures]:
    meter = site.restore(backup)
    site.verify(contents)
    return meter, figures(meter, contents.megabytes, sum(written_by_storages(meter)) / copies)


def small_rows(root: Path, path: Path, contents: database.Contents, options: Namespace) -> Rows:
    """Where it can, a row uses the cluster that an earlier one has filled."""
    wanted, start = set(options.workloads), partial(new_site, root, profiler=options.profiler)
    with tempfile.TemporaryDirectory(prefix='bench-') as folder:
        backup = Path(folder, 'backup')
        if wanted & {'rebuild', 'restore', 'restore3'}:
            with start(1) as site:
                site.migrate(path, '--no-check')
                if wanted & {'restore', 'restore3'}:
                    site.backup(backup)
                if 'rebuild' in wanted:
                    yield 'rebuild', *rebuild(site, contents.megabytes)
        if 'restore' in wanted:
            with start(1) as site:
                yield 'restore', *restore(site, backup, contents, copies=1)
        if wanted & {'restore3', 'rebuild3'}:
            with start(3) as site:
                if 'restore3' in wanted:
                    yield 'restore3', *restore(site, backup, contents, copies=2)
                else:
                    site.migrate(path, '--no-check')
                if 'rebuild3' in wanted:
                    yield 'rebuild3', *rebuild(site, contents.megabytes * SHARE)


def large_rows(root: Path, path: Path, blobs: Path, options: Namespace) -> Rows:
    megabytes = sum(file.stat().st_size for file in (path, *blobs.rglob('*.blob'))) / 1e6
    for row, storages, share in ('large', 1, 1), ('large3', 3, SHARE):
        if row in options.workloads:
            with new_site(root, storages, options.profiler) as site:
                site.migrate(path, '--no-check', '-b', blobs)
                yield row, *rebuild(site, megabytes * share)


def all_rows(roots: list[Path], options: Namespace) -> Iterator[tuple[int, Rows]]:
    """Yield rows with the index of their checkout."""
    large = {'large', 'large3'}
    if not large.issuperset(options.workloads):
        with tempfile.TemporaryDirectory(prefix='bench-') as folder:
            path = Path(folder, 'Data.fs')
            contents = database.write(path, options.aged)
            yield from enumerate(small_rows(root, path, contents, options) for root in roots)
    if not large.isdisjoint(options.workloads):
        with tempfile.TemporaryDirectory(prefix='bench-') as folder:
            path, blobs = Path(folder, 'Data.fs'), Path(folder, 'blobs')
            make_file_with_blobs(str(path), str(blobs), options.aged * database.SIZE // 10 ** 6)
            os.sync()
            yield from enumerate(large_rows(root, path, blobs, options) for root in roots)


def text(found: Figures) -> str:
    return ', '.join('%.1f %s' % (value, unit) for unit, value in found.items())


def loads(options: Namespace) -> None:
    roots = [ROOT, *filter(None, [options.against])]
    names = ['NEO', *('NEO of ' + root.name for root in roots[1:])]
    results: dict[str, dict[str, Figures]] = {}
    for index, rows in all_rows(roots, options):
        for row, meter, found in rows:
            results.setdefault(row, {})[names[index]] = found
            if not options.json:
                print('%s, %s: %s' % (names[index], ROWS[row], text(found)), *meter.lines(),
                      sep='\n', flush=True)
    if options.json:
        print(json.dumps(results, indent=2))
    elif options.against:
        print('\n| | %s | %s | Speed |\n|---|---|---|---|' % tuple(names))
        for row, both in results.items():
            ours, theirs = both.values()
            print('| %s | %s | %s | %.2f × |' % (
                ROWS[row], text(ours), text(theirs), ours['MB/s'] / theirs['MB/s']))

"""`tools/bench --moves`: a whole `neomigrate` with its default checks, for each kind of database.

All checkouts read the same source, and each writes into a new cluster of its own.
"""
import json
import os
import sys
import tempfile
import time
from argparse import Namespace
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import ZODB
from BTrees.IOBTree import IOBTree
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob

from . import launch
from .checkouts import compile_modules
from .peers import NEO, BenchError, of_checkout
from .rounds import Medians, comparison, figure
from .workloads import Scale

if TYPE_CHECKING:           # it needs pytest, which other workloads do not
    from neo.tests.migrate.stores import Store

# The kinds of neo/tests/migrate/stores.py.  `file` is a zconfig: URI, and `free` keeps no history.
KINDS = ['file-path', 'file', 'zeo', 'postgresql', 'postgresql-free', 'mariadb', 'mariadb-free',
         'sqlite', 'sqlite-free', 'pgjsonb', 'pgjsonb-free', 'cluster']
WITHOUT_HISTORY = 'file-path-latest'
EXPORTS = ['into-file-path', 'into-postgresql']
MOVES = [*KINDS, *[kind + '-blobs' for kind in KINDS], WITHOUT_HISTORY, *EXPORTS]
USUAL_MOVES = ['file-path', 'file-path-blobs', WITHOUT_HISTORY, 'zeo', 'postgresql',
               'postgresql-free', 'postgresql-blobs', 'mariadb', 'sqlite', 'cluster', *EXPORTS]
OBJECTS = 20_000
OBJECTS_IN_ZEO = 3000           # its iterator takes a round trip for each record
PER_TRANSACTION = 200
BLOB_EVERY = 100                # objects
BLOB_SIZE = 100_000
ROUNDS = 2
FIGURES = 'whole move', 'CPU of neomigrate and the cluster'


def moves(options: Namespace) -> None:
    kinds: list[type[NEO]] = [of_checkout(options.measure, NEO) if options.measure else NEO]
    if options.against:
        kinds.append(of_checkout(options.against, NEO))
    for kind in kinds:
        compile_modules(kind.root)
    rounds = options.rounds or (1 if options.quick else ROUNDS)
    results = {}
    if not options.json:
        print('Medians.  x N: NEO is N times as fast as the other one.')
    for source in options.workloads:
        found = _measure(source, kinds, rounds, options.scale)
        results[source] = {name: dict(zip(['%s (s)' % title for title in FIGURES], medians))
                           for name, medians in found.items()}
        if not options.json:
            _show(source, found)
    if options.json:
        print(json.dumps(results, indent=2))


def _measure(name: str, kinds: list[type[NEO]], rounds: int, scale: Scale) -> dict[str, Medians]:
    found: dict[str, list[list[float]]] = {kind.name: [] for kind in kinds}
    with filled_source(source_of(name), scale) as source:
        for number in range(rounds):
            for kind in reversed(kinds) if number % 2 else kinds:
                found[kind.name].append(move(name, kind, source))
    return {peer: Medians(figures, rounds) for peer, figures in found.items()}


def source_of(name: str) -> str:
    if name in EXPORTS:
        return 'file-path-blobs'
    return 'file-path' if name == WITHOUT_HISTORY else name


@contextmanager
def _empty_store(kind: str) -> Iterator['Store']:
    from neo.tests.migrate.stores import Store
    with (tempfile.TemporaryDirectory(prefix='bench-') as directory,
          Store(kind, Path(directory)) as store):
        yield store


@contextmanager
def filled_source(source: str, scale: Scale = int) -> Iterator['Store']:
    with _empty_store(source.removesuffix('-blobs')) as store:
        objects = OBJECTS_IN_ZEO if store.server == 'zeo' else OBJECTS
        with closing(store.create_database()) as db:
            _fill(db, scale(objects), source.endswith('-blobs'))
        if store.server in ('postgresql', 'pgjsonb'):
            store.execute('VACUUM ANALYZE')     # or the first move would pay for the new tables
        yield store


def _fill(db: ZODB.DB, objects: int, with_blobs: bool) -> None:
    for first in range(0, objects, PER_TRANSACTION):
        with db.transaction() as connection:
            tree = connection.root().setdefault('tree', IOBTree())
            for key in range(first, first + PER_TRANSACTION):
                page = tree[key] = PersistentMapping(text=os.urandom(150).hex())
                if with_blobs and not key % BLOB_EVERY:
                    page['file'] = Blob(os.urandom(BLOB_SIZE))


def move(name: str, kind: type[NEO], source: 'Store') -> list[float]:
    """Return the FIGURES.  An export begins with an import, which does not count."""
    with kind() as peer:
        options = ['--no-history'] if name == WITHOUT_HISTORY else []
        figures = _neomigrate(peer, *source.arguments('-s'), '-d', peer.address, *options)
        if name not in EXPORTS:
            return figures
        with _empty_store(name.removeprefix('into-')) as destination:
            return _neomigrate(peer, '-s', peer.address, *destination.arguments('-d'))


def _neomigrate(peer: NEO, *arguments: str) -> list[float]:
    command = [sys.executable, str(peer.root / 'neomigrate'), *arguments, '-c', 'bench']
    cpu_before = peer.worked()
    began = time.perf_counter()
    ended = launch.run(command, cwd=peer.dir, capture_output=True, text=True)
    seconds = time.perf_counter() - began
    if ended.returncode:
        raise BenchError('neomigrate of %s failed:\n%s' % (peer.name, ended.stderr[-2000:]))
    return [seconds, peer.worked() - cpu_before]


def _show(source: str, found: dict[str, Medians]) -> None:
    (first, ours), *others = found.items()
    for number, title in enumerate(FIGURES):
        line = '%-22s %-38s %s %6s s' % (source, title, first, figure(ours[number]))
        for name, theirs in others:
            ratio = comparison('s', number, ours, theirs)
            line += '  %s %6s  %s' % (name, figure(theirs[number]), ratio)
        print(line, flush=True)

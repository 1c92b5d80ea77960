"""`tools/bench --moves`: a whole `neomigrate` with its default checks, from each kind of source.

All checkouts read the same source, and each writes into a new cluster of its own.
"""
import compileall
import json
import os
import re
import sys
import tempfile
import time
from argparse import Namespace
from contextlib import closing
from importlib.util import find_spec
from pathlib import Path

import ZODB
from BTrees.IOBTree import IOBTree
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob

from . import launch
from .peers import NEO, BenchError, of_checkout
from .rounds import Medians, comparison, figure
from .workloads import Scale

# The kinds of neo/tests/migrate/stores.py.  `file` is a zconfig: URI, and `free` keeps no history.
KINDS = ['file-path', 'file', 'zeo', 'postgresql', 'postgresql-free', 'mariadb', 'mariadb-free',
         'sqlite', 'sqlite-free', 'pgjsonb', 'pgjsonb-free', 'cluster']
SOURCES = KINDS + [kind + '-blobs' for kind in KINDS]
USUAL_SOURCES = ['file-path', 'file-path-blobs', 'zeo', 'postgresql', 'postgresql-free',
                 'postgresql-blobs', 'mariadb', 'sqlite', 'cluster']
if find_spec('zodb_pgjsonb'):
    USUAL_SOURCES.append('pgjsonb')
OBJECTS = 30_000
OBJECTS_IN_ZEO = 4000           # its iterator takes a round trip for each record
PER_TRANSACTION = 200
BLOB_EVERY = 100                # objects
BLOB_SIZE = 100_000
ROUNDS = 2
FIGURES = 'whole move', 'CPU of neomigrate and the new cluster'


def moves(options: Namespace) -> None:
    kinds: list[type[NEO]] = [NEO]
    if options.against:
        kinds.append(of_checkout(options.against, NEO))
    for kind in kinds:          # or a new checkout would compile its modules in each move
        compileall.compile_dir(kind.root / 'neo', rx=re.compile('/neo/tests/'), quiet=2)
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


def _measure(source: str, kinds: list[type[NEO]], rounds: int, scale: Scale) -> dict[str, Medians]:
    from neo.tests.migrate.stores import Store  # it needs pytest, which other workloads do not
    found: dict[str, list[list[float]]] = {kind.name: [] for kind in kinds}
    with (tempfile.TemporaryDirectory(prefix='bench-') as directory,
          Store(source.removesuffix('-blobs'), Path(directory)) as store):
        objects = OBJECTS_IN_ZEO if store.server == 'zeo' else OBJECTS
        with closing(store.create_database()) as db:
            _fill(db, scale(objects), source.endswith('-blobs'))
        if store.server in ('postgresql', 'pgjsonb'):
            store.execute('VACUUM ANALYZE')     # or the first move would pay for the new tables
        for number in range(rounds):
            for kind in reversed(kinds) if number % 2 else kinds:
                with kind() as peer:
                    found[kind.name].append(_move(peer, store.arguments('-s')))
    return {name: Medians(figures, rounds) for name, figures in found.items()}


def _fill(db: ZODB.DB, objects: int, with_blobs: bool) -> None:
    for first in range(0, objects, PER_TRANSACTION):
        with db.transaction() as connection:
            tree = connection.root().setdefault('tree', IOBTree())
            for key in range(first, first + PER_TRANSACTION):
                page = tree[key] = PersistentMapping(text=os.urandom(150).hex())
                if with_blobs and not key % BLOB_EVERY:
                    page['file'] = Blob(os.urandom(BLOB_SIZE))


def _move(peer: NEO, source: list[str]) -> list[float]:
    """Return the FIGURES."""
    command = [sys.executable, str(peer.root / 'neomigrate'), *source, '-d', peer.address,
               '-c', 'bench']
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

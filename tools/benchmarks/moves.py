"""A whole `neomigrate` with its default checks, for each kind of database.

All checkouts read the same source, and each writes into a new cluster of its own.
"""
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import ZODB
from BTrees.IOBTree import IOBTree
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob

from . import launch
from .peers import BenchError
from .rounds import Figures, Kind, Scale, Shared

if TYPE_CHECKING:           # it needs pytest, which other workloads do not
    from neo.tests.migrate.stores import Store

# The kinds of neo/tests/migrate/stores.py.  `file` is a zconfig: URI, and `free` keeps no history.
KINDS = ['file-path', 'file', 'zeo', 'postgresql', 'postgresql-free', 'mariadb', 'mariadb-free',
         'sqlite', 'sqlite-free', 'pgjsonb', 'pgjsonb-free', 'cluster']
WITHOUT_HISTORY = 'file-path-latest'
EXPORTS = ['into-file-path', 'into-postgresql']
# A source cluster is of the measured checkout, since a new one refuses an earlier release.
OUT_OF_NEO = [*EXPORTS, 'cluster', 'cluster-blobs']
MOVES = [*KINDS, *[kind + '-blobs' for kind in KINDS], WITHOUT_HISTORY, *EXPORTS]
OBJECTS = 20_000
OBJECTS_IN_ZEO = 3000           # its iterator takes a round trip for each record
PER_TRANSACTION = 200
BLOB_EVERY = 100                # objects
BLOB_SIZE = 100_000


def turn(name: str, kind: Kind, shared: Shared) -> Figures:
    """A move out of NEO begins with an import, which does not count."""
    source = shared.once(filled_source, source_of(name), shared.scale)
    with kind(shared.profiler) as peer:
        options = ['--no-history'] if name == WITHOUT_HISTORY else []
        figures = _neomigrate(peer, *source.arguments('-s'), '-d', peer.address, *options)
        if name not in OUT_OF_NEO:
            return figures
        peer.wait_for_backup()
        if name not in EXPORTS:
            with kind(shared.profiler) as other:
                return _neomigrate(other, '-s', _zconfig_uri(peer), '-d', other.address)
        with _empty_store(name.removeprefix('into-')) as destination:
            return _neomigrate(peer, '-s', peer.address, *destination.arguments('-d'))


def _zconfig_uri(peer: Any) -> str:
    options = ['master_nodes ' + peer.address, 'name bench', 'blob-dir %s/source-blobs' % peer.dir]
    if peer.is_encrypted:
        options.append('secret-file %s' % peer.credentials.secret)
    path = Path(peer.dir, 'source.conf')
    path.write_text('\n'.join(['%import neo.client', '<NEOStorage>', *options, '</NEOStorage>']))
    return 'zconfig:%s' % path


def source_of(name: str) -> str:
    if name in (*EXPORTS, 'cluster-blobs'):
        return 'file-path-blobs'
    if name in (WITHOUT_HISTORY, 'cluster'):
        return 'file-path'
    return name


@contextmanager
def _empty_store(kind: str) -> Iterator['Store']:
    from neo.tests.migrate.stores import Store
    with (tempfile.TemporaryDirectory(prefix='bench-') as directory,
          Store(kind, Path(directory)) as store):
        yield store


@contextmanager
def filled_source(source: str, scale: Scale) -> Iterator['Store']:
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


def _neomigrate(peer: Any, *arguments: str) -> Figures:
    command = [sys.executable, str(peer.root / 'neomigrate'), *arguments, *peer.access]
    cpu_before = peer.worked()
    began = time.perf_counter()
    ended = launch.run(command, cwd=peer.dir, capture_output=True, text=True)
    seconds = time.perf_counter() - began
    if ended.returncode:
        raise BenchError('neomigrate of %s failed:\n%s' % (peer.name, ended.stderr[-2000:]))
    return {'time': seconds, 'CPU': peer.worked() - cpu_before}

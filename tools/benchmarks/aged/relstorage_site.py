"""The same import and pack with RelStorage, which keeps history, on MariaDB."""
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ..peers import ROOT, RelStorageMySQL
from .database import Contents
from .mariadb import SmallServer
from .meter import Meter
from .steps import expect, run, wait

SCRIPT = '''import sys, time, ZODB.FileStorage, ZODB.serialize
sys.path.append(%r)
from benchmarks.work import open_storage
storage = open_storage(%r, %r)
%s
storage.close()'''
IMPORT = 'storage.copyTransactionsFrom(ZODB.FileStorage.FileStorage(%r, read_only=True))'
PACK = 'storage.pack(time.time(), ZODB.serialize.referencesf)'


@contextmanager
def new_relstorage(pool: int) -> Iterator['RelStorageSite']:
    """Run an empty server with a buffer pool of so many MiB, and delete it afterwards."""
    with tempfile.TemporaryDirectory(prefix='bench-') as folder, SmallServer(
            Path(folder, 'mariadb1'), pool, RelStorageMySQL.version_option) as server:
        server.execute('CREATE DATABASE bench')
        yield RelStorageSite(server)


class RelStorageSite:
    """Each job returns its Meter, or raises BenchError."""

    def __init__(self, server: SmallServer) -> None:
        self._server = server

    def migrate(self, path: Path) -> Meter:
        return self._run(IMPORT % str(path))

    def pack(self) -> Meter:
        return self._run(PACK)

    def verify(self, contents: Contents) -> None:
        expect('records and objects', self._counts(), (contents.records, contents.objects))

    def verify_pack(self, contents: Contents) -> None:
        live = contents.objects - contents.garbage
        expect('records and objects', self._counts(), (live, live))

    def _counts(self) -> object:
        counts, = self._server.execute(
            'SELECT COUNT(*), COUNT(DISTINCT zoid) FROM bench.object_state')
        return counts

    def _run(self, statement: str) -> Meter:
        server = self._server
        script = server.directory / 'job.py'
        script.write_text(SCRIPT % (
            str(ROOT / 'tools'), RelStorageMySQL.name, str(server.socket), statement))
        meter = Meter()
        meter.watch(server.name, server)
        run(meter, 'RelStorage', [script], script.with_suffix('.log'))
        wait(meter, lambda: not server.is_purging())
        return meter

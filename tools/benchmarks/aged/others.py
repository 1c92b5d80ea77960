"""The import and the pack of an aged database in other storages.  Each job returns its Meter."""
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ZODB.FileStorage import FileStorage

from ..peers import ROOT
from .mariadb import SmallServer
from .meter import Meter
from .steps import expect, run, wait

PACK_FILE = '''import sys, time, ZODB.FileStorage, ZODB.serialize
ZODB.FileStorage.FileStorage(sys.argv[1]).pack(time.time(), ZODB.serialize.referencesf)'''
CREATE_TABLES = '''import sys, benchmarks.work
benchmarks.work.open_storage('RelStorage, MariaDB', sys.argv[1]).close()'''
SOURCE = '<filestorage source>\npath %s\nread-only true\n</filestorage>\n'
DESTINATION = '''<relstorage destination>
<mysql>
unix_socket %s
user root
db bench
</mysql>
</relstorage>
'''


class RelStorageSite:
    """A history-preserving RelStorage on MariaDB, with its default options."""

    def __init__(self, server: SmallServer) -> None:
        self._server = server
        server.execute('CREATE DATABASE bench')
        # Its own commands cannot create the tables on MariaDB.  In this process, it would leave
        # a gevent loop that breaks the forks of --quick.
        subprocess.run([sys.executable, '-c', CREATE_TABLES, server.socket], cwd=ROOT / 'tools',
                       check=True)

    def migrate(self, path: Path) -> Meter:
        return self._run('zodbconvert', SOURCE % path)

    def pack(self) -> Meter:
        return self._run('zodbpack', '')

    def verify(self, records: int) -> None:
        (found,), = self._server.execute('SELECT COUNT(*) FROM bench.object_state')
        expect('records', found, records)

    def _run(self, program: str, source: str) -> Meter:
        server = self._server
        config = server.directory / 'storages.conf'
        config.write_text(source + DESTINATION % server.socket)
        meter = Meter()
        meter.watch(server.name, server)
        run(meter, program, ['-m', 'relstorage.' + program, config], config.with_suffix('.log'))
        wait(meter, lambda: not server.is_purging())
        return meter


@contextmanager
def new_relstorage(folder: Path, pool: int) -> Iterator[RelStorageSite]:
    # For later versions, it writes what only MySQL understands.
    with SmallServer(folder / 'mariadb', pool, '--version=5.7.40-MariaDB') as server:
        yield RelStorageSite(server)


def pack_file(path: Path) -> Meter:
    FileStorage(str(path)).close()      # saves the index, which is no part of a pack
    script = path.with_name('pack.py')
    script.write_text(PACK_FILE)
    meter = Meter()
    run(meter, 'FileStorage', [script, path], path.with_suffix('.log'))
    return meter

"""A backup and the restores of the same site, with each system's own tools."""
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ..content.backups import SITE, digest_files, run, size_of
from ..peers import BenchError, RelStoragePostgreSQL, Repozo
from ..rounds import Figures, Kind, Shared
from ..server import NEOServer
from . import site
from .site import MB, Source
from .sites import NEOSite, PostgreSQLSite

DAY = 500                   # transactions


def turn(kind: Kind, shared: Shared) -> Figures:
    source = shared.once(site.written, shared.scale(SITE))
    if issubclass(kind, NEOServer) and kind.machines == 1:
        return _with_neo(kind, source, shared)
    if issubclass(kind, RelStoragePostgreSQL):
        postgresql = shared.once(_postgresql_site, kind, source)
        backup = postgresql.back_up()
        return _with_one_restore(backup.seconds, backup.size, postgresql.restore())
    if issubclass(kind, Repozo):
        return _with_repozo(source)
    raise BenchError('restores are measured with `server`, `postgresql` and `repozo`')


def _with_neo(kind: type[NEOServer], source: Source, shared: Shared) -> Figures:
    with kind(shared.profiler) as peer:
        neo = NEOSite(peer, source, shared.scale(DAY), shared.logs)
        backup = neo.back_up()
        lost_volume = neo.lose_volume_and_restore()
        back, undone = neo.go_back_and_undo()
    return {'backup': backup.seconds, 'size': backup.size / MB, 'lost volume': lost_volume,
            'going back': back.whole_command, 'going back: stop': back.seconds,
            'undoing: stop': undone.seconds}


def _with_one_restore(backup: float, size: int, restore: float) -> Figures:
    """Return the figures of a tool that restores everything, whatever the purpose."""
    return {'backup': backup, 'size': size / MB, 'lost volume': restore, 'going back': restore,
            'going back: stop': restore}


@contextmanager
def _postgresql_site(kind: type[RelStoragePostgreSQL], source: Source) -> Iterator[PostgreSQLSite]:
    with kind() as peer:
        yield PostgreSQLSite(peer, source)


def _with_repozo(source: Source) -> Figures:
    """It ignores blobs, so cp copies them."""
    with (tempfile.TemporaryDirectory(prefix='bench-') as backup,
          tempfile.TemporaryDirectory(prefix='bench-') as restored):
        repozo = [sys.executable, '-m', 'ZODB.scripts.repozo', '-r', backup]
        saving = run(*repozo, '-B', '-f', source.path)
        saving += run('cp', '-a', source.blobs, backup)
        restoring = run(*repozo, '-R', '-o', Path(restored, 'Data.fs'))
        restoring += run('cp', '-a', Path(backup, 'blobs'), restored)
        if digest_files(Path(restored)) != digest_files(source.path.parent):
            raise BenchError('repozo has restored another history')
        return _with_one_restore(saving, size_of(Path(backup)), restoring)

"""The jobs of neobackup that the speed page does not show, on the site of the restores."""
import os
import sys
import tempfile
import time
from contextlib import closing
from functools import cache
from pathlib import Path
from typing import Any

from ZODB.FileStorage import FileStorage

from .. import launch
from ..peers import BenchError
from ..restores import site
from ..restores.site import Source
from ..rounds import Figures, Kind, Shared
from ..work import digest_history

SITE = 100                  # MB
INCREMENT = 500             # commits


def run(*command: Any) -> float:
    """Return the seconds of a command and a `sync`, since only neobackup waits for the disk."""
    os.sync()
    began = time.perf_counter()
    done = launch.run(list(map(str, command)), capture_output=True, text=True)
    if done.returncode:
        raise BenchError('%s failed:\n%s' % (command[:2], done.stderr[-2000:]))
    os.sync()
    return time.perf_counter() - began


def size_of(directory: Path) -> int:
    return sum(path.stat().st_size for path in directory.rglob('*') if path.is_file())


@cache
def digest_files(directory: Path) -> str:
    with closing(FileStorage(str(directory / 'Data.fs'), blob_dir=str(directory / 'blobs'),
                             read_only=True)) as storage:
        return digest_history(storage)


def import_site(peer: Any, source: Source) -> None:
    run(sys.executable, peer.root / 'neomigrate', '--no-check', '-s', source.path,
        '-b', source.blobs, '-d', peer.address, *peer.access)
    peer.wait_for_backup()


def turn(kind: Kind, shared: Shared) -> Figures:
    """Return the seconds of each job."""
    source = shared.once(site.written, shared.scale(SITE))
    with kind(shared.profiler) as peer:
        import_site(peer, source)
        return _through_a_bucket(peer, source) | _through_a_directory(peer, source)


def _verify(digest: str, source: Source) -> None:
    if digest != digest_files(source.path.parent):
        raise BenchError('the restored history differs from its source')


def _through_a_directory(peer: Any, source: Source) -> Figures:
    seconds = {}
    with tempfile.TemporaryDirectory(dir=peer.dir) as directory:
        neobackup = [sys.executable, peer.root / 'neobackup', Path(directory, 'backup')]
        back_up = [*neobackup, '-m', peer.address, *peer.access]
        run(*back_up)
        seconds['check'] = run(*neobackup, '--check')

        files = Path(directory, 'restored')
        files.mkdir()
        seconds['restore into a file'] = run(
            *neobackup, '--restore', '--to-filestorage', files / 'Data.fs', '-b', files / 'blobs')
        _verify(digest_files(files), source)

        with type(peer)() as restored:
            seconds['restore without history'] = run(
                *neobackup, '--restore', '--no-history', '-m', restored.address, *restored.access)

        peer.ask('day_with_blobs', INCREMENT)
        seconds['increment'] = run(*back_up)
    return seconds


def _through_a_bucket(peer: Any, source: Source) -> Figures:
    from neo.tests.servers.seaweedfs import SeaweedFS, isolate_aws  # it needs pytest
    isolate_aws(os.environ)
    with SeaweedFS(peer.dir) as store, type(peer)() as restored:
        neobackup = [sys.executable, peer.root / 'neobackup', 's3://neo/backup',
                     '--endpoint', store.endpoint]
        backup = run(*neobackup, '-m', peer.address, *peer.access)
        restore = run(*neobackup, '-m', restored.address, *restored.access, '--restore')
        _verify(restored.ask('digest_with_blobs'), source)
    return {'backup into a bucket': backup, 'restore from a bucket': restore}

"""Backups and restores of a real Plone's history.  Sizes are those of Data.fs and blobs."""
import os
import resource
import sys
import tempfile
import time
from contextlib import closing
from functools import cache
from pathlib import Path
from typing import Any

from ZODB.FileStorage import FileStorage

from .. import launch
from ..peers import BenchError, Peer
from ..work import digest_history
from ..workloads import Scale, Workload
from .meter import Meter, transfer_titles
from .plone import ZOPE

Command = list[Any]
INCREMENT = 500, 10         # commits, and objects in each


class Repozo(Peer):
    """It works on the files, and ignores blobs, so their directory is copied with cp."""

    name = 'repozo'
    options: tuple[str, ...] = ()

    def start(self) -> None:
        pass


class CompressingRepozo(Repozo):
    name = 'repozo -z'
    options = ('-z',)


class WithHistory(Peer):
    """Servers of their own, since the history is imported into an empty database."""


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
def history_size() -> int:
    return (ZOPE.history() / 'Data.fs').stat().st_size + size_of(ZOPE.history() / 'blobs')


@cache
def digest_files(directory: Path) -> str:
    with closing(FileStorage(str(directory / 'Data.fs'), blob_dir=str(directory / 'blobs'),
                             read_only=True)) as storage:
        return digest_history(storage)


def transfer(peer: Peer, *commands: Command) -> list[float]:
    def used() -> float:
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    before = used()
    with Meter(peer) as meter:
        seconds = sum(run(*command) for command in commands)
    return meter.transfer(history_size(), seconds, used() - before)


def with_repozo(peer: Any, source: Path, backup: Path) -> tuple[list[float], str]:
    repozo = [sys.executable, '-m', 'ZODB.scripts.repozo', '-r', backup]
    figures = transfer(peer, [*repozo, '-B', *peer.options, '-f', source / 'Data.fs'],
                       ['cp', '-a', source / 'blobs', backup])
    with tempfile.TemporaryDirectory(dir=peer.dir) as restored:
        figures += transfer(peer, [*repozo, '-R', '-o', os.path.join(restored, 'Data.fs')],
                            ['cp', '-a', backup / 'blobs', restored])
        return figures, digest_files(Path(restored))


def import_once(peer: Any, source: Path) -> None:
    if next(peer.turns['backup']) == 0:
        run(sys.executable, peer.root / 'neomigrate', '--no-check', '-s', source / 'Data.fs',
            '-b', source / 'blobs', '-d', peer.address, *peer.access)


def with_neobackup(peer: Any, source: Path, backup: Path) -> tuple[list[float], str]:
    import_once(peer, source)
    neobackup = [sys.executable, peer.root / 'neobackup', backup, '-c', 'bench']
    figures = transfer(peer, [*neobackup, '-m', peer.address])
    with type(peer)() as restored:
        figures += transfer(restored, [*neobackup, '-m', restored.address, '--restore'])
        return figures, restored.ask('digest_with_blobs')


def verify(digest: str) -> None:
    if digest != digest_files(ZOPE.history()):
        raise BenchError('the restored history differs from %s' % ZOPE.history())


def back_up_and_restore(peer: Peer, scale: Scale) -> list[float]:
    source = ZOPE.history()
    method = with_repozo if isinstance(peer, Repozo) else with_neobackup
    with tempfile.TemporaryDirectory(dir=peer.dir) as backup:
        figures, digest = method(peer, source, Path(backup))
        verify(digest)
        return [*figures, size_of(Path(backup)) / history_size()]


def other_kinds(peer: Any) -> dict[str, float]:
    """Return the seconds of neobackup's other jobs.  This adds commits to the peer's data."""
    import_once(peer, ZOPE.history())
    seconds = through_a_bucket(peer)
    with tempfile.TemporaryDirectory(dir=peer.dir) as directory:
        neobackup = [sys.executable, peer.root / 'neobackup', Path(directory, 'backup')]
        back_up = [*neobackup, '-m', peer.address, '-c', 'bench']
        run(*back_up)
        seconds['check'] = run(*neobackup, '--check')

        files = Path(directory, 'restored')
        files.mkdir()
        seconds['restore into a file'] = run(
            *neobackup, '--restore', '--to-filestorage', files / 'Data.fs', '-b', files / 'blobs')
        verify(digest_files(files))

        with type(peer)() as restored:
            seconds['restore without history'] = run(
                *neobackup, '--restore', '--no-history', '-m', restored.address, '-c', 'bench')

        peer.ask('commits', *INCREMENT)
        seconds['increment'] = run(*back_up)
    return seconds


def through_a_bucket(peer: Any) -> dict[str, float]:
    from neo.tests.servers.seaweedfs import SeaweedFS, isolate_aws  # it needs pytest
    isolate_aws(os.environ)
    with SeaweedFS(peer.dir) as store, type(peer)() as restored:
        neobackup = [sys.executable, peer.root / 'neobackup', 's3://neo/backup',
                     '--endpoint', store.endpoint, '-c', 'bench']
        backup = run(*neobackup, '-m', peer.address)
        restore = run(*neobackup, '-m', restored.address, '--restore')
        verify(restored.ask('digest_with_blobs'))
    return {'backup into a bucket': backup, 'restore from a bucket': restore}


BACKUP = Workload(back_up_and_restore, 1, *transfer_titles('backup of Plone data'),
                  *transfer_titles('restore of Plone data'),
                  ('size of that backup per byte', 'bytes'))

"""Mixins that put any peer of tools/bench on a slow disk or behind a network."""
import atexit
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import cache
from pathlib import Path
from typing import Any

from .network import CLIENTS, SERVER, STORAGES, Network
from .peers import BenchError, Peer

SYNC_DELAY = 0.005          # seconds
ROUND_TRIP = 0.0005


@cache
def compiled(name: str, *options: str) -> str:
    """Compile a C file of this package, and return the path of the result."""
    directory = tempfile.mkdtemp(prefix='bench-')
    atexit.register(shutil.rmtree, directory)
    os.chmod(directory, 0o755)              # PostgreSQL may run as another user
    path = os.path.join(directory, Path(name).stem)
    try:
        subprocess.run(['cc', '-O2', *options, '-o', path, Path(__file__).with_name(name)],
                       check=True)
    except (OSError, subprocess.CalledProcessError) as e:
        raise BenchError('cannot compile %s: %s' % (name, e)) from None
    return path


@contextmanager
def observing_syncs(**variables: str) -> Iterator[None]:
    """Preload syncs.c into the processes that are started meanwhile."""
    before = dict(os.environ)
    os.environ.update(variables, LD_PRELOAD=compiled('syncs.c', '-shared', '-fPIC'))
    try:
        yield
    finally:
        os.environ.clear()
        os.environ.update(before)


class SlowDisk(Peer):

    def __enter__(self) -> Any:
        with observing_syncs(BENCH_SYNC_DELAY='%.0f' % (1e6 * SYNC_DELAY)):
            return super().__enter__()


class LoggedSyncs(Peer):
    """The file `sync_log` gets a pid for each sync."""

    def __enter__(self) -> Any:
        self.sync_log = Path(self.dir, 'syncs')
        self.sync_log.touch()
        with observing_syncs(BENCH_SYNC_LOG=str(self.sync_log)):
            return super().__enter__()


class Distant(Peer):
    """Clients, the server or master, and the storages are on three hosts."""

    host, storage_host = SERVER, STORAGES
    round_trips: list[float] = []           # as measured on each network so far

    def __enter__(self) -> Any:
        try:
            self.network = Network(compiled('relay.c'), ROUND_TRIP)
        except BenchError:
            shutil.rmtree(self.dir)
            raise
        self.round_trips.append(self.network.round_trip)
        with self.network.on(SERVER):
            return super().__enter__()

    def on_storage_host(self) -> AbstractContextManager[None]:
        return self.network.on(STORAGES)

    def _client(self, *command: str) -> Any:
        with self.network.on(CLIENTS):
            return super()._client(*command)

    def stop(self) -> None:
        super().stop()
        self.network.close()

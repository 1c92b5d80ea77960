"""A mixin that puts any peer of tools/bench behind a network."""
import atexit
import os
import shutil
import subprocess
import tempfile
from contextlib import AbstractContextManager
from functools import cache
from pathlib import Path
from typing import Any

from .network import CLIENTS, SERVER, STORAGES, Network
from .peers import BenchError, Peer

ROUND_TRIP = 0.0005         # seconds


@cache
def compiled(name: str) -> str:
    """Compile a C file of this package, and return the path of the result."""
    directory = tempfile.mkdtemp(prefix='bench-')
    atexit.register(shutil.rmtree, directory)
    path = os.path.join(directory, Path(name).stem)
    try:
        subprocess.run(['cc', '-O2', '-o', path, Path(__file__).with_name(name)],
                       check=True)
    except (OSError, subprocess.CalledProcessError) as e:
        raise BenchError('cannot compile %s: %s' % (name, e)) from None
    return path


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

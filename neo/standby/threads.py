"""A follower with real connections."""
import logging
import os
import random
import shlex
import socket
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from typing import Any, NamedTuple

from ..client.session.access import Session
from ..cluster.addresses import readable
from ..cluster.nodes.discovery import Seek
from ..cluster.nodes.roles import FOLLOWER
from ..protocol.limits import UPSTREAM_TIMEOUT
from ..protocol.types import ClientKind
from ..runtime.security.protection import protection
from ..runtime.system import clock
from ..runtime.threads.threaded import ThreadedNode
from .connection import Core
from .follower import AGAIN, Follower
from .rescue import Rescuer, rescue


class Cluster(NamedTuple):
    name: str
    masters: list[tuple[str, int]]
    files: dict[str, Any]       # as `protection` and `Storage` take them


class ThreadHost:
    """`name` is the admin node's name; removed transactions are saved in `directory`."""

    def __init__(self, here: Cluster, there: Cluster, name: str, directory: str,
                 log: Callable[[int, str], None]) -> None:
        self._here, self._there, self._name, self._directory = here, there, name, directory
        self._log = log
        self._seeks: dict[bool, Seek] = {}      # by `is here`; they follow changes of the masters

    def run(self) -> None:
        while True:
            try:
                with self._session(self._here) as here, self._session(self._there) as there:
                    Follower(self, here, there).run()
            except Exception:           # the admin node continues with a new follower
                self.log(logging.ERROR, 'restarting replication: ' + traceback.format_exc())
                self.sleep(AGAIN)

    @contextmanager
    def _session(self, cluster: Cluster) -> Iterator[Session]:
        is_here = cluster is self._here
        core = Core(random.Random(), cluster.name, cluster.masters, 0, UPSTREAM_TIMEOUT,
                    name=(FOLLOWER + '%s of %s' % (self._name, self._here.name))[:255],
                    slow_after=0, read_only=not is_here,
                    client_kind=ClientKind.WORKER if is_here else ClientKind.STANDBY)
        core.seek.know(self._seeks.get(is_here, core.seek).masters)
        self._seeks[is_here] = core.seek
        threads = ThreadedNode(
            core, log=lambda level, text: self.log(level, 'as a client of %s: %s' % (
                cluster.name, text)), certificates=protection(**cluster.files), free=core.free)
        with closing(threads):
            yield Session(core, threads)

    def now(self) -> float:
        return clock.now()

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def log(self, level: int, message: str) -> None:
        self._log(level, message)

    def keep(self, after: int, last: int) -> str:
        name, _, files = self._here
        masters = self._seeks[True].masters
        addresses = [readable(address) for address in masters]
        with closing(Rescuer(addresses, name, read_only=True, cache_size=0, **files)) as storage:
            path = rescue(storage, after, last, self._directory)
        return '%s on %s, where `neoctl print rescued %s` lists them' % (
            path, socket.gethostname(), shlex.quote(os.path.dirname(os.path.abspath(path))))

"""Real processes that become slow, and an application that notices."""
import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import ZODB
from persistent.mapping import PersistentMapping
from transaction import TransactionManager

from ..local.process import Child
from .daemons import wait_for
from .forkserver import Fork
from .needs import need_program

PACE = .05                      # seconds from one commit of the application to the next
PROMPT = .5                     # seconds: no commit of a healthy cluster takes so long
IN_A_ROW = 60                   # prompt commits, which span more than a cycle of each fault


@contextmanager
def cycle(begin: Callable[[], object], bad: float, end: Callable[[], object],
          good: float) -> Iterator[None]:
    """Let a fault come and go, for so many seconds each."""
    cured = threading.Event()

    def repeat() -> None:
        while not cured.is_set():
            begin()
            cured.wait(bad)
            end()
            cured.wait(good)
    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        cured.set()
        thread.join()


def swapping(process: Any) -> Any:
    """Let a process run for a tenth of the time."""
    return cycle(partial(process.signal, signal.SIGSTOP), 1.8,
                 partial(process.signal, signal.SIGCONT), .2)


class SlowDisk:
    """The disk of the daemon with this name.  Give `spawn` to its Cluster."""

    def __init__(self, directory: Path, name: str) -> None:
        need_program('cc')
        self._name = name
        self._library, self._settings = directory / 'slow_disk.so', directory / 'slow_disk'
        subprocess.run(['cc', '-O1', '-shared', '-fPIC', '-o', self._library,
                        Path(__file__).with_name('slow_disk.c')], check=True)

    @property
    def variables(self) -> dict[str, str]:
        return {'LD_PRELOAD': str(self._library), 'SLOW_DISK': str(self._settings)}

    def spawn(self, module: str, arguments: list[str], *more: Any) -> Any:
        if self._name not in arguments:
            return Fork(module, arguments, *more)
        with mock.patch.dict(os.environ, self.variables):
            return Child(module, arguments, *more)

    def set(self, seconds: float, bytes_per_second: float = float('inf')) -> None:
        """Let each sync take so many seconds, and write at this rate."""
        new = self._settings.with_suffix('.new')
        new.write_text('%d %d' % (seconds * 1e6, 1024e6 / bytes_per_second))
        new.replace(self._settings)


class Editor:
    """Changes an object in each of twelve partitions, again and again.  `run` is the number
    of consecutive oids that share a partition."""

    def __init__(self, cluster: Any, tries: int = 5, run: int = 1) -> None:
        self._tries = tries
        self._db = ZODB.DB(cluster.client())
        with self._db.transaction() as connection:
            pages = [PersistentMapping(count=0) for _ in range(12 * run)]
            for page in pages:
                connection.add(page)
            connection.root.pages = pages[::run]
        self.durations: list[float] = []    # of its commits
        self._error: Exception | None = None
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self) -> 'Editor':
        self._thread.start()
        return self

    def __exit__(self, *exc_info: Any) -> None:
        self._stop.set()
        self._thread.join()
        if exc_info[0] is None:
            assert self._error is None
            with self._db.transaction() as connection:
                assert {page['count'] for page in connection.root.pages} == {len(self.durations)}

    def _run(self) -> None:
        manager = TransactionManager()
        connection = self._db.open(manager)

        def edit() -> None:
            for page in connection.root.pages:
                page['count'] += 1
        try:
            while not self._stop.wait(PACE):
                began = time.monotonic()
                manager.run(edit, tries=self._tries)
                self.durations.append(time.monotonic() - began)
        except Exception as error:
            self._error = error

    def wait_until_prompt(self, count: int = IN_A_ROW) -> None:
        """Wait for so many new commits in a row that are not delayed."""
        first = len(self.durations)

        def is_prompt() -> bool:
            assert self._error is None
            latest = self.durations[first:][-count:]
            return len(latest) == count and max(latest) < PROMPT
        wait_for(is_prompt, 'commits are prompt', 60)

"""Gets the content of a blob in a bucket, from another cached revision if one has the same."""
import os
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from hashlib import sha256
from threading import RLock
from typing import IO
from weakref import WeakValueDictionary

from ...bucket.content import BLOCK
from ...bucket.names import Reference
from ...bucket.tasks import Task
from ...runtime.system.locks import reentrant_lock
from .buckets import Buckets

REMEMBERED = 10_000             # cached files

Write = Callable[[IO[bytes]], None]


class NotCached(Exception):
    """The file that had this content was evicted or changed."""


class Downloads:

    def __init__(self, buckets: Buckets) -> None:
        self._buckets = buckets
        self._places: dict[bytes, str] = {}     # by SHA-256
        self._running = WeakValueDictionary[tuple[int, int, str], Task[None]]()
        self._starting: dict[int, RLock] = {}   # by process

    def remember(self, digest: bytes, place: str) -> None:
        """Note where the cache has this content, or will have it."""
        if len(self._places) >= REMEMBERED:
            self._places.clear()
        self._places[digest] = place

    def fetch(self, era: int, place: str, reference: Reference, size: int,
              save: Callable[[Write], None]) -> None:
        """Call `save(write)`; `write` puts the verified content into an empty file, which is meant
        for `place`.  Threads that want the same file share one download, and its failure."""
        with suppress(NotCached):
            if reference.digest in self._places:
                save(partial(self._copy, reference.digest))
                return self.remember(reference.digest, place)
        client, process = self._buckets.client(reference.bucket), os.getpid()
        download = partial(client.download, reference, size, scope=self._buckets.scope)

        def start() -> Task[None]:
            with self._starting.setdefault(process, reentrant_lock()):
                task = self._running.get((process, era, place))
                if task is None or task.done.is_set():
                    task = self._running[process, era, place] = Task(partial(save, download))
                return task
        client.prepare()
        self._buckets.wait(client.bucket, reference.digest, start)
        self.remember(reference.digest, place)

    def _copy(self, digest: bytes, file: IO[bytes]) -> None:
        with suppress(KeyError, OSError), open(self._places[digest], 'rb', 0) as cached:
            found = sha256()
            while data := cached.read(BLOCK):
                found.update(data)
                file.write(data)
            if found.digest() == digest:
                return
        raise NotCached

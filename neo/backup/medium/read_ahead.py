"""Reading small files of a remote medium before they are needed."""
import threading
from collections import deque
from collections.abc import Callable, Generator, Hashable, Iterable
from contextlib import suppress
from functools import partial
from typing import Generic, TypeVar

from ...client.blobs.bucket.tasks import Task
from ...protocol.limits import MiB

Key = TypeVar('Key', bound=Hashable)
FILES, BYTES = 16, 16 * MiB     # that are read ahead at most


class Order(Generic[Key]):
    """Keys with the sizes of their files.  They are not listed unless one is needed."""

    def __init__(self, files: Callable[[], Iterable[tuple[Key, int]]]) -> None:
        self._list = files
        self.files: list[tuple[Key, int]] = []
        self._places: dict[Key, int] | None = None

    @property
    def places(self) -> dict[Key, int]:
        """Python 3.11's `cached_property` would hold a global lock during the requests."""
        if self._places is None:
            self.files = list(dict.fromkeys(self._list()))
            self._places = {key: at for at, (key, _) in enumerate(self.files)}
        return self._places


class ReadAhead(Generic[Key]):
    """`read(key, size)` yields the verified pieces of a file, or raises `damage`.  The window grows
    while it proves useful, so a reader that picks a few files wastes little.  Threads may share
    it."""

    def __init__(self, read: Callable[[Key, int], Iterable[bytes]],
                 damage: type[Exception]) -> None:
        self._read, self._damage, self._lock = read, damage, threading.Lock()
        self._orders = deque[Order[Key]](maxlen=2)      # a reader may lag behind
        self._tasks: dict[tuple[Key, int], Task[list[bytes]]] = {}      # oldest first
        self._window = 1

    def expect(self, files: Callable[[], Iterable[tuple[Key, int]]]) -> None:
        """Note the order in which files will probably be read."""
        with self._lock:
            self._orders.appendleft(Order(files))

    def forget(self) -> None:
        """Files may have changed."""
        with self._lock:
            self._tasks.clear()

    def read(self, key: Key, size: int) -> Generator[bytes, None, None]:
        pieces = None
        with suppress(self._damage):    # the reader gets all that precedes it
            if self._orders and (task := self._advance(key, size)):
                pieces = task.result()
        yield from self._read(key, size) if pieces is None else pieces

    def _advance(self, key: Key, size: int) -> Task[list[bytes]] | None:
        with self._lock:
            task = self._tasks.pop((key, size), None)
            if task:
                self._window = min(FILES, 2 * self._window)
            elif size <= BYTES:
                self._window = max(1, self._window // 2)
            for order in self._orders:
                if key in order.places:
                    start = order.places[key] + 1
                    self._start(order.files[start:start + self._window])
                    break
            if task:
                self._tasks[key, size] = task           # it may be verified first, and then read
            while len(self._tasks) > 4 * FILES or sum(size for _, size in self._tasks) > 2 * BYTES:
                del self._tasks[next(iter(self._tasks))]
            return task

    def _start(self, files: list[tuple[Key, int]]) -> None:
        room = BYTES
        for file in files:
            room -= file[1]
            if room < 0:
                break
            started = self._tasks.pop(file, None)       # it becomes the newest
            self._tasks[file] = started or Task(partial(self._whole, *file))

    def _whole(self, key: Key, size: int) -> list[bytes]:
        return list(self._read(key, size))

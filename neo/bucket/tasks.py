"""Concurrent transfers in somebody else's process.

Each task has a daemon thread (or greenlet) of its own, which ends with it.  So no pool has to
survive a fork, and nothing delays the exit of the interpreter."""
import os
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress

from ..errors import NEOStorageError
from ..runtime.system.locks import Once
from ..runtime.threads.fork_and_exit import is_exiting
from ..runtime.threads.threaded import raise_copy

TICK = .5                       # seconds


class Cancelled(NEOStorageError):
    """Nobody needs the result any more."""


class Scope:
    """The tasks that are cancelled together: with `cancel`, with their `parent`, or by a fork,
    which greenlets survive."""

    def __init__(self, parent: 'Scope | None' = None) -> None:
        self._parent, self._process, self._cancelled = parent, os.getpid(), False

    @property
    def is_inherited(self) -> bool:
        return self._process != os.getpid()

    def cancel(self) -> None:
        self._cancelled = True

    def check(self) -> None:
        if self._cancelled or self.is_inherited:
            raise Cancelled('the blob transfer was cancelled, or this process was forked during it')
        if self._parent is not None:
            self._parent.check()


def _blocks_new_threads() -> bool:
    """A signal handler or a finalizer may run inside `Thread.start` or `threading.enumerate`, which
    hold a lock that every new thread needs.  Python has no public way to find that out."""
    with suppress(AttributeError):
        return bool(threading._active_limbo_lock._is_owned())   # type: ignore[attr-defined]
    return False


class Task[Result]:
    """Calls `function` in the background, or at once if no thread can be started."""

    def __init__(self, function: Callable[[], Result]) -> None:
        self._scope, self.done = Scope(), Once()
        self._error: BaseException | None = None
        if not (is_exiting() or _blocks_new_threads()):
            with suppress(RuntimeError):
                threading.Thread(target=self._run, args=(function,), name='neo blob transfer',
                                 daemon=True).start()
                return
        self._result = function()
        self.done.set()

    def _run(self, function: Callable[[], Result]) -> None:
        try:
            self._result = function()
        except BaseException as error:
            self._error = error
        finally:
            self.done.set()

    def wait(self, tick: Callable[[], object] = int) -> None:
        """Wait for its end, and call `tick` now and then meanwhile."""
        while not self.done.wait(TICK):
            self._scope.check()
            tick()

    def result(self, tick: Callable[[], object] = int) -> Result:
        self.wait(tick)
        if isinstance(self._error, NEOStorageError):
            raise_copy(self._error)     # the original would keep the caller's frames in a cycle
        if self._error is not None:
            raise self._error
        return self._result


def in_order[Item, Result](function: Callable[[Item, Scope], Result], items: Iterable[Item],
                           width: int, parent: Scope | None = None) -> Iterator[Result]:
    """Yield the results in order, with `width` calls in progress.  The remaining calls are
    cancelled when one fails, or when the iterator is closed."""
    scope, running = Scope(parent), deque[Task[Result]]()

    def start(item: Item) -> Task[Result]:
        return Task(lambda: function(item, scope))
    try:
        for item in items:
            if len(running) == width:
                yield running.popleft().result()
            running.append(start(item))
        while running:
            yield running.popleft().result()
    finally:
        scope.cancel()

"""The driver's replacement for epoll on other systems than Linux (docs/design/portability.md)."""
import errno
import os
import select
from contextlib import ExitStack
from math import ceil
from types import ModuleType

from .system.greenlets import IN, OUT, HasFileno, is_shared, untouched
from .waker import Waker

Masks = dict[int, int]          # by descriptor


class PortablePoller:
    """Has the methods of epoll that the driver uses, and `wait` instead of a descriptor.

    Several threads may wait while another one changes the descriptors.  Each waits on a snapshot,
    and a change ends its wait early.  Each has its own Waker, so none can consume another's wakeup.
    There is no lock, because a signal handler may reenter anywhere."""

    def __init__(self) -> None:
        self.closed = False
        self._select = untouched()
        self._masks: Masks = {}
        # For an application thread and the background thread: descriptors may run out later.
        self._wakers = [Waker(), Waker()]
        self._idle = list(self._wakers)

    def register(self, file: HasFileno, mask: int) -> None:
        self._masks[file.fileno()] = mask
        self._wake_all()

    modify = register

    def unregister(self, file: HasFileno) -> None:
        del self._masks[file.fileno()]
        self._wake_all()

    def poll(self, seconds: float | None, _limit: int) -> list[tuple[int, int]]:
        """Return all ready descriptors with their events: a limit would starve the last ones."""
        if seconds != 0:
            self.wait([], seconds)
        return _ready(self._select, self._snapshot(), 0)

    def wait(self, others: list[HasFileno], seconds: float | None) -> None:
        """Wait until a descriptor is ready or has changed, or one of `others` is readable."""
        try:
            waker = self._idle.pop()
        except IndexError:
            waker = Waker()
            self._wakers.append(waker)
        try:
            waker.drain()               # before the snapshot, so that no change is missed
            masks = self._snapshot()
            for file in waker, *others:
                masks[file.fileno()] = IN
            if is_shared():
                _wait_in_greenlet(masks, seconds)
            else:
                _ready(self._select, masks, seconds)
        finally:
            self._idle.append(waker)

    def close(self) -> None:
        self.closed = True
        for waker in self._wakers:
            waker.close()

    def _snapshot(self) -> Masks:
        if self.closed:
            raise ValueError('the poller is closed')
        return self._masks.copy()

    def _wake_all(self) -> None:
        for waker in self._wakers:
            waker.wake()


def _wait_in_greenlet(masks: Masks, seconds: float | None) -> None:
    """Wait on duplicates, because another greenlet may close a socket that the hub watches."""
    with ExitStack() as cleanup:
        copies = {}
        for descriptor, mask in masks.items():
            copy = os.dup(descriptor)
            cleanup.callback(os.close, copy)
            copies[copy] = mask
        _ready(select, copies, seconds)


def _ready(module: ModuleType, masks: Masks, seconds: float | None) -> list[tuple[int, int]]:
    """Wait with this `select` module.  Omit descriptors that were closed since the snapshot."""
    if not hasattr(module, 'poll'):     # with eventlet, and in some builds for macOS
        return _selected(module, masks, seconds)
    poll = module.poll()
    for descriptor, mask in masks.items():
        poll.register(descriptor, mask)
    found = poll.poll(None if seconds is None else ceil(seconds * 1000))
    return [(descriptor, mask) for descriptor, mask in found if not mask & module.POLLNVAL]


def _selected(module: ModuleType, masks: Masks, seconds: float | None) -> list[tuple[int, int]]:
    reading = [descriptor for descriptor, mask in masks.items() if mask & IN]
    writing = [descriptor for descriptor, mask in masks.items() if mask & OUT]
    try:
        readable, writable, _ = module.select(reading, writing, [], seconds)
    except OSError as error:
        if error.errno != errno.EBADF:
            raise
        return []
    found = dict.fromkeys(readable, IN)
    for descriptor in writable:
        found[descriptor] = found.get(descriptor, 0) | OUT
    return list(found.items())

"""Leader/followers: one waiting thread polls for all, and the others sleep.

A thread that waits for an answer becomes the reader, unless there already is one.  In that case it
sleeps until its answer arrives or reading is handed over to it.  A single thread therefore never
waits for another.  Only the poll runs without the lock.
"""
import threading
from collections.abc import Callable
from math import inf
from typing import TYPE_CHECKING, Any

from ..system import clock
from .gil_delays import GilDelays
from .guarded import Guarded

if TYPE_CHECKING:
    from ...client.core.node import ClientNode

NAP = 1.0               # the longest sleep before a thread rechecks its state
STUCK = 0.1             # a reader that ignores pending input for this long is replaced


class Waiter:
    """A thread that waits for an operation, or the background thread."""

    __slots__ = 'operation', 'wakeup', 'thread', 'outer'

    def __init__(self, operation: Any, thread: int | None) -> None:
        self.operation = operation
        # A lock that is released to wake the thread, while it sleeps.
        self.wakeup: threading.Lock | None = None
        self.thread = thread
        # The reader, in the same thread, that this call interrupted.
        self.outer: Waiter | None = None


class Reading(Guarded):
    """The logic of waiting threads.  A subclass provides the background thread
    (`_start_background`, `_call_background`), which reads when no other thread does."""

    def __init__(self, node: 'ClientNode', closed: Callable[[str], Exception],
                 lost: Callable[[str], Exception], reentered: Callable[[str], Exception],
                 lock_timeout: float) -> None:
        super().__init__(closed, lost, reentered, lock_timeout)
        self.node = node
        self._driver: Any = None
        self._lines: list[tuple[int, str]] = []         # (level, message), to be logged
        self._waiters: dict[int, Waiter] = {}           # id(operation) -> …
        self._reader: Any = None        # a Waiter, or None
        self._polls = False             # the reader is in its poll, or about to be
        self._poll_until = inf          # when that poll times out
        self._last_read = 0.0           # when an application thread last read
        self._turns = 0                 # how many times input was processed
        self._seen = -1, 0.0            # that count at the last check, and since when
        self._background: Any = None    # a Waiter, while that thread runs
        self._background_waker: Any = None              # interrupts its poll
        self.gil_delays = GilDelays()

    def _start_background(self) -> None:
        raise NotImplementedError

    def _call_background(self) -> None:
        raise NotImplementedError

    # -- whose turn it is to read -----------------------------------------------------------
    def _wait(self, waiter: Waiter) -> None:
        while not waiter.operation.done:
            if self.end is not None:
                self._check_end()
            if self._reader is waiter:
                self._read(waiter)
            elif waiter.wakeup is not None:
                self._sleep(waiter)
            else:
                self._do(self._read_or_sleep, (waiter,))

    def _sleep(self, waiter: Waiter) -> None:
        wakeup = waiter.wakeup
        if wakeup is not None and not wakeup.acquire(timeout=NAP):
            self._do(self._replace_stuck_reader, (waiter,))

    def _read_or_sleep(self, waiter: Waiter) -> None:
        """Become the reader, unless another application thread is."""
        reader = self._reader
        if waiter.operation.done or reader is waiter:
            return
        if reader is None or reader is self._background:
            if reader is not None and self._polls:
                self.gil_delays.wake_early(self.node.now)
                self._background_waker.wake()
            self._give_reading(waiter)
        elif reader.thread == waiter.thread:
            # A finalizer or a signal handler is calling; the interrupted call resumes afterwards.
            waiter.outer = reader
            self._give_reading(waiter)
        else:
            self._prepare_sleep(waiter)

    def _prepare_sleep(self, waiter: Waiter) -> None:
        wakeup = threading.Lock()
        wakeup.acquire()
        waiter.wakeup = wakeup

    def _give_reading(self, reader: Waiter) -> None:
        self._reader = reader
        self._polls = True
        self._poll_until = self._driver.next()

    def _leave(self, waiter: Waiter) -> None:
        """Stop waiting, and hand reading over to another waiting thread, if any."""
        self._waiters.pop(id(waiter.operation), None)
        if self._reader is not waiter:
            return
        self._reader = None
        self._polls = False
        self._last_read = self.node.now
        if self.end is not None:
            return
        if self._background.thread is None:
            self._start_background()
        outer = waiter.outer
        if outer is not None:
            self._driver.waker.wake()   # it may be about to poll although it is done
            if id(outer.operation) in self._waiters:
                self._give_reading(outer)
                return
        if self._waiters:
            self._hand_over()

    def _hand_over(self) -> None:
        for other in self._waiters.values():
            if other.wakeup is not None:
                self._give_reading(other)
                self._wake(other)
                break

    def _wake(self, waiter: Waiter) -> None:
        wakeup, waiter.wakeup = waiter.wakeup, None
        if wakeup is not None:
            wakeup.release()
        elif waiter is self._reader and self._polls:
            self._driver.waker.wake()

    def _wake_reader(self) -> None:
        """Wake the reader if necessary: another thread consumed the input of its poll, including
        any wakeup."""
        operation = self._reader.operation
        if operation is not None and operation.done:
            self._driver.waker.wake()
        else:
            self._wake_if_due()

    def _wake_if_due(self) -> None:
        """Wake the reader if its poll would last past the next deadline."""
        if self._driver.next() < self._poll_until:
            self._driver.waker.wake()

    # -- reading ----------------------------------------------------------------------------
    def _read(self, waiter: Waiter) -> None:
        turns = self._turns
        try:
            ready = self._driver.poll(min(self._poll_until, self.node.now + NAP))
        except (OSError, ValueError):
            self._check_end()           # closed meanwhile
            raise
        self._do(self._process_input, (waiter, ready, turns))

    def _process_input(self, waiter: Waiter, ready: Any, turns: int) -> None:
        if self._reader is waiter:      # otherwise another thread has taken over
            self._polls = False
            if turns != self._turns:
                ready = self._driver.poll(0)    # another thread has processed some of it
            self._turn(ready)
            if waiter.operation.done or self.end is not None:
                self._leave(waiter)
            else:
                self._give_reading(waiter)

    def _turn(self, ready: Any) -> None:
        self._turns += 1
        if not ready:
            self.node.now = clock.now()     # no event supplies the time
        self._driver.turn(ready)
        self._dispatch()

    def _dispatch(self) -> None:
        """Wake the threads whose operations are done, and have log lines delivered."""
        node = self.node
        if node.completed:
            completed, node.completed = node.completed, []
            for operation in completed:
                waiter = self._waiters.pop(id(operation), None)
                if waiter is not None and (waiter.wakeup is not None or self._polls):
                    self._wake(waiter)
        if self._lines:
            self._call_background()
        if self._driver.exit is not None and self.end is None:
            self._shut(0, self._driver.exit[1])

    # -- a reader that is held up -----------------------------------------------------------
    def _reader_is_stuck(self) -> bool:
        """Return whether the reader is blocked elsewhere, perhaps in a signal handler that waits
        for one of our waiters, or was interrupted before it could hand over."""
        turns, since = self._seen
        now = clock.now()
        if turns != self._turns:
            self._seen = self._turns, now
            return False
        if now - since < STUCK:
            return False
        return bool(self._driver.next() < now or self._driver.poll(0))

    def _replace_stuck_reader(self, waiter: Waiter) -> None:
        if self._reader not in (None, waiter, self._background) and self._reader_is_stuck():
            self._take_over(waiter)
            waiter.wakeup = None

    def _take_over(self, successor: Waiter) -> None:
        self._prepare_sleep(self._reader)
        self._give_reading(successor)

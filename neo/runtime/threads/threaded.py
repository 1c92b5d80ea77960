"""One client core, driven by the threads of an application (docs/architecture.md, "A node").

A thread that asks for something takes the lock, calls the core and sends what it yields.  How it
waits for the answer, and reads for the others meanwhile, is in `polling.py`; the thread that
reads when nobody else does is in `background_thread.py`.

The lock has rules of its own (`guarded.py`), as the process is not ours.
"""
import _thread
import logging
import os
import threading
from contextlib import suppress

from ..driver import Driver, Waker
from ..system import clock
from ..system.locks import Once
from .background_thread import Background
from .fork_and_exit import is_exiting, register
from .guarded import LOCK_TIMEOUT
from .polling import Waiter

MOST_TURNS = 1000       # to take in what has come: others may send without an end
CLOSE_TIMEOUT = 5.0


class ThreadedNode(Background):
    """Drives `node`, a client core: its methods give operations, and must not raise; it appends
    those that end later to `completed`.

    `closed(message)`, `lost(message)` and `reentered(message)` make the exceptions of calls that
    come, or still wait, when the node is closed or lost, and of those that come, from a finalizer
    or a signal handler, in the middle of another one of the same thread.

    `log(level, message)` is called without the lock, by a thread that has no part in any call; so
    is `tell()`, whenever `news()` is true.  Both may use `call` and `run`.

    Nothing is opened before the first call, so that a fork before it is harmless.  In a child of a
    later fork the node is lost, and what it has inherited is dropped.
    """

    def __init__(self, node, closed=RuntimeError, lost=RuntimeError, reentered=RuntimeError,
                 log=None, news=None, tell=None, lock_timeout=LOCK_TIMEOUT, certificates=None,
                 free=lambda: None):
        super().__init__(node, closed, lost, reentered, lock_timeout, log=log, news=news, tell=tell)
        self._process = os.getpid()
        self._certificates = certificates
        self._free = free               # called with the lock, once the node is closed or lost
        self._released = Once()         # all is closed
        self._released.set()
        register(self)

    # -- calls ------------------------------------------------------------------------------
    def run(self, function, *args):
        """Call `function(*args)`, which gives an operation of the core; wait till it is done.

        Gives the operation, or raises its error."""
        waiter = Waiter(None, _thread.get_ident())
        try:
            operation = self._do(self._call, (function, args, waiter))
            if not operation.done:
                self._wait(waiter)
        except self._errors[:2]:
            operation = waiter.operation
            if operation is None or not operation.done:
                raise                   # else it had ended before the node did
        finally:
            # It is still there after an error or a signal, or if another thread has got its answer.
            if self._reader is waiter or id(waiter.operation) in self._waiters:
                self._do(self._leave, (waiter,), ended=True)
        if operation.error is not None:
            raise_copy(operation.error)
        return operation

    def call(self, function, *args):
        """What `function(*args)` gives, called with the lock held; nothing is waited for."""
        return self._do(self._call, (function, args))

    def take_in(self):
        """Give the node what has come already, without waiting for more."""
        if self._driver is not None:
            self._do(self._take_in)

    def poke(self):
        """Have it looked whether there is `news`.  May be called anywhere, even in a finalizer."""
        if self._background_waker is not None:
            self._background_waker.wake()

    def reached(self, address):
        """Return the socket address at which the node has reached `address`, without the lock."""
        return self._driver.reached(address)

    @property
    def driver(self):
        """The Driver, for code that holds the lock and has sockets of its own to watch."""
        return self._driver

    @property
    def lost(self):
        """It has to be replaced."""
        return self.end is not None and self.end[0] is self._errors[1]

    def _take_in(self):
        # Not left to a thread that reads: it may have to wait for the processor before it does.
        self.node.now = now = clock.now()
        due = self._driver.next() <= now
        for _ in range(MOST_TURNS):     # each takes a part only, if there is much
            ready = self._driver.poll(0)
            if not (ready or due or self._driver.has_more()):
                break
            due = False
            self._turn(ready)
        if self._polls:
            self._wake_reader()

    def _call(self, function, args, waiter=None):
        """With a `waiter`, for the operation that it gives."""
        if self._driver is None:
            self._start()
        node = self.node
        node.now = clock.now()
        result = function(*args)
        if node.has_effects():
            self._driver.act()
            if self._polls:
                self._wake_if_due()
            elif waiter is None:
                self._call_background()         # nobody reads what is answered
        if node.completed or self._lines or self._driver.exit is not None:
            self._dispatch()
        if waiter is not None and not result.done:
            waiter.operation = result
            self._waiters[id(result)] = waiter
            self._read_or_sleep(waiter)
        return result

    def _start(self):
        driver = Driver(lambda level, message: self._lines.append((level, message)),
                        certificates=self._certificates)
        driver.node = self.node
        standby = threading.Lock()
        standby.acquire()
        self._standby, self._background_waker = standby, Waker()
        self._driver, self._background = driver, Waiter(None, None)
        self._last_read = clock.now()
        released = Once()
        self._start_background()
        self._released = released       # if this is cut off, nobody needs to wait for it
        self.node.start(clock.now())

    # -- the end ----------------------------------------------------------------------------
    def _lose(self, reason):
        if self.end is None:
            self._lines.append((logging.WARNING, 'reconnecting to the cluster: %s' % reason))
        self._shut(1, 'reopening the client\'s connections: %s' % reason)
        self._busy = False

    def close(self):
        """Close everything.  Threads that wait get the exception made by `closed`."""
        if _thread.get_ident() in (self._owner, self._keeper) and self._is_reentered():
            self._close_asked = True    # by a signal handler: what it came between sees to it
            return
        self._do(self._shut, (0, 'it is closed'), ended=True)
        for waiter in self._background, self._reader:
            if waiter is not None and waiter.thread == _thread.get_ident():
                return                  # this came between, or is done by who was told something
        self._released.wait(CLOSE_TIMEOUT)

    def _shut(self, error, reason):
        if self.end is None:
            self.end = self._errors[error], reason
        if self._driver is None:
            return
        self._driver.waker.wake()
        self._background_waker.wake()
        if self._standby.locked():
            self._standby.release()
        if not self._served.locked() and self._background is not None:
            self._start_background()
        for waiter in list(self._waiters.values()):
            self._wake(waiter)
        if is_exiting() and not self._served.locked():
            self._release()

    def _release(self):
        """Close the sockets.  Who is held up, if anybody, will find them closed."""
        self._reader = self._background = None
        self._driver.hang_up()
        if self.attached is not None:
            self.attached.hang_up()
        self._background_waker.close()
        self._free()
        self._released.set()

    def at_exit(self):
        """The interpreter ends, and with it threads in the background, wherever they are: one could
        have the lock.  So there is none from now on, and finalizers may still use the node.  Called
        by itself."""
        if self._background_waker is not None:
            self._background_waker.wake()
            with suppress(RuntimeError):        # another thread has released it
                self._standby.release()
            if self._served.acquire(timeout=CLOSE_TIMEOUT):
                self._served.release()

    def after_fork(self):
        """In the child: forget everything, and say nothing to anybody.  Called by itself, maybe
        more than once."""
        if self._process == os.getpid():
            return                      # it was made here, before that was noticed
        self._lock, self._served = threading.Lock(), threading.Lock()
        self._released.set()
        self._owner = self._keeper = None
        if self._driver is None and not self._busy:
            self._process = os.getpid()
            return                      # nothing was opened
        self._busy = False
        self.end = self._errors[1], 'it was opened before this process was forked'
        self._waiters = {}
        self._reader = self._background = None
        if self.attached is not None:
            self.attached.close()
        with suppress(Exception):       # somebody was at work on it when it was copied
            self._driver.close()
            self._background_waker.close()


def raise_copy(error: BaseException) -> None:
    """Raise a copy: one error may end the operations of many threads, and each has its own
    traceback."""
    try:
        fresh = type(error).__new__(type(error), *error.args)
        fresh.__dict__.update(error.__dict__)
    except Exception:
        fresh = error.with_traceback(None)
    try:
        raise fresh.with_traceback(error.__traceback__) from error.__cause__
    finally:
        del fresh, error

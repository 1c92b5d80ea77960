"""The loop of a daemon: one thread, one node, one epoll (docs/architecture.md, "A node").

    loop = Loop(log)
    address = loop.listen('127.0.0.1', 0)       # before the node, which has to know it
    sys.exit(loop.run(Storage(rnd, engine, cluster, masters, address)))
"""
import errno
import gc
import logging
import signal
import socket
import threading
import traceback
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from ...master.leading.state import StateError
from ...protocol import limits
from ...protocol.versions import READ
from ...storage.engine.interface import EngineError
from ..driver import IN, Driver
from ..network import listening, host_addresses
from ..network.connection import tune
from ..system import clock

STOP = signal.SIGTERM, signal.SIGINT
REOPEN = signal.SIGHUP, signal.SIGUSR1
NO_RESOURCES = errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM


class Interrupted(BaseException):
    """Ends the loop from within a turn that cannot be completed, after it was told to stop."""


class Loop(Driver):
    """`log` is a neo.runtime.system.logs.Log."""

    # For a storage with readers: `hand_over(socket, the bytes sent on it)` passes a read connection
    # to one, and `on_reload()` is called on SIGHUP.
    hand_over: Any = None
    on_reload: Any = None
    on_failure: Any = None      # takes the error with which the database or the state file fails

    def __init__(self, log, lookup=host_addresses.lookup, certificates=None):
        super().__init__(self._write, lookup, certificates)
        self._logs = log
        self._listeners = {}            # socket -> function(number, socket): a Stream
        self._stopping = False
        self.is_told_to_stop = False    # remains true
        self._reopening = False

    def listen(self, host, port, make=None):
        """Begin to listen; gives `(host, port)` with the real port.  Raises ListenError.

        Who connects is served by `make(number, socket)`, another kind of Stream than a Connection.
        """
        sockets, port = listening.listen(host, port)
        self._listeners.update(dict.fromkeys(sockets, make or self.connection))
        return host, port

    def listen_for_reads(self, name):
        """Hand over all connections to the abstract Unix socket of this name.  Raise OSError."""
        self._listeners[listening.listen_locally(name)] = None

    def run(self, node, release=None):
        """Drive `node` until it exits, fails, or is told to stop; gives the exit status.

        In the main thread, SIGTERM and SIGINT stop it with status 0, SIGHUP and SIGUSR1 reopen the
        log, and have it read new certificates.  All sockets are closed afterwards, after
        `release()`: who sees that this process is gone may rely on what that has given back.
        """
        self.node = node
        try:
            with self._signals(), _tuned_gc():
                try:
                    return self._run()
                finally:
                    if release is not None:
                        release()
        finally:
            self.close()

    def stop(self):
        """Make `run` return 0, as SIGTERM does; for any thread."""
        self._stopping = self.is_told_to_stop = True
        self.waker.wake()

    def close(self):
        for listener in self._listeners:
            listener.close()
        self._listeners.clear()
        super().close()

    # -- running ----------------------------------------------------------------------------
    def _run(self):
        try:
            self._listen_again()
            self.node.start(clock.now())
            self.act()
            while self.exit is None:
                self.turn(self.poll(self.next()))
                if self._reopening:
                    self._reopening = False
                    self._logs.reopen()
                    if self._certificates is not None:
                        self._certificates.reload(self._write)
                    if self.on_reload is not None:
                        self.on_reload()
                if self._stopping and self.exit is None:
                    self._stopping = False
                    self._stop()
        except Interrupted as interrupted:
            self._write(logging.INFO, str(interrupted))
            return 0
        except (EngineError, StateError) as error:
            # The disk or the server of a database, and no defect: it says all that operators need.
            self._write(logging.DEBUG, traceback.format_exc())
            self._logs.fail(' '.join(str(error).split()))
            if self.on_failure:
                self.on_failure(error)
            return 1
        except Exception as error:
            # What the node wanted done in this turn is not: it may rest on what is wrong now.
            text = '%s: %s' % (type(error).__name__, error)
            self._logs.fail('stopped by an error: ' + text.replace('\n', ' '), exc_info=True)
            return 1
        status, message = self.exit
        if status:
            self._logs.fail(message)
        elif message:
            self._write(logging.INFO, message)
        self.flush_all(clock.now() + limits.CLOSE_GRACE)
        return status

    def _stop(self):
        ends_itself = self.node.told_to_end(clock.now())
        self.act()
        if ends_itself:
            return                      # unless it is told again
        if self.exit is None:
            self.exit = 0, 'stopped'

    def _write(self, level, message):
        # A node is known by its id once it has one.
        id = getattr(self.node, 'id', None)
        if id:
            self._logs.name = id
        self._logs(level, message)

    # -- accepting --------------------------------------------------------------------------
    def _listen_again(self):
        for listener in self._listeners:
            self.watch(listener, IN, partial(self._accept, listener))

    def _accept(self, listener, mask, now):
        happened = []
        for _ in range(limits.ACCEPTS_PER_TURN):
            try:
                sock, _address = listener.accept()
            except (BlockingIOError, InterruptedError):
                break
            except OSError as error:
                if error.errno in NO_RESOURCES:
                    self._listen_later(error)
                    break
                continue        # this one is gone already
            if self._listeners[listener] is None:
                with sock:
                    self.hand_over(sock, b'')
                continue
            sock.setblocking(False)
            tune(sock)
            connection = self.add(partial(self._listeners[listener], socket=sock))
            if connection.lasts is not None:
                self.deadlines.set(partial(self._drop, connection), now + connection.lasts)
                brief = [it for it in self._connections.values() if it.lasts is not None]
                if len(brief) > limits.MAX_PAGES:
                    self._drop(brief[0])
            elif self.hand_over is not None:
                self._await_prefix(connection, b''.join(connection.output), 0)
            event = connection.opened()
            if event is not None:
                happened.append((now, event))
        return happened

    def _await_prefix(self, connection, greeting, seen):
        descriptor = connection.socket.fileno()
        self._streams.pop(descriptor, None)
        self._handlers[descriptor] = partial(self._peek, connection, greeting, seen)

    def _peek(self, connection, greeting, seen, mask, now):
        """Hand over a connection that begins with READ, of which `seen` bytes had arrived before.
        Leave any other untouched."""
        sock, first = connection.socket, b''
        try:
            first = sock.recv(len(READ), socket.MSG_PEEK)
        except BlockingIOError:
            if mask == IN:
                return ()               # the event was for a previous owner of the descriptor
        except OSError:
            pass
        in_part = seen < len(first) < len(READ) and READ.startswith(first)
        if in_part or seen:
            # The next event comes with more bytes, or with the end of the connection.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, len(first) + 1 if in_part else 1)
        if in_part:
            self._await_prefix(connection, greeting, len(first))
            return ()
        if first != READ or connection.closing:
            self._streams[sock.fileno()] = connection
            self._handlers[sock.fileno()] = partial(self._ready, connection)
            return self._ready(connection, mask, now)
        connection.flush()
        self._drop(connection, hang_up=False)
        with sock, suppress(OSError):
            sock.recv(len(READ))
            self.hand_over(sock, greeting)
        return (now, connection.closed('it is a read connection')),

    def _listen_later(self, error):
        # Who waits to be accepted would wake the loop again and again.
        self._write(logging.ERROR, 'cannot accept connections: %s' % error.strerror)
        for listener in self._listeners:
            self.unwatch(listener)
        self.deadlines.set(self._listen_again, clock.now() + limits.ACCEPT_PAUSE)

    # -- signals ----------------------------------------------------------------------------
    @contextmanager
    def _signals(self):
        if threading.current_thread() is not threading.main_thread():
            yield
            return
        before = {number: signal.signal(number, self._signalled) for number in STOP + REOPEN}
        wakeup = signal.set_wakeup_fd(self.waker.writer.fileno(), warn_on_full_buffer=False)
        try:
            yield
        finally:
            signal.set_wakeup_fd(wakeup)
            for number, handler in before.items():
                signal.signal(number, handler)

    def _signalled(self, number, frame):
        if number in STOP:
            self._stopping = self.is_told_to_stop = True
        else:
            self._reopening = True


@contextmanager
def _tuned_gc():
    """Packets live short and hold no cycles: what is there at the start is never looked at again,
    and new objects less often than by default."""
    thresholds = gc.get_threshold()
    gc.collect()
    gc.freeze()
    gc.set_threshold(20_000, 50, 100)
    try:
        yield
    finally:
        gc.set_threshold(*thresholds)
        gc.unfreeze()

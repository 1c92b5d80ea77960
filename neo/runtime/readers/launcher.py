"""The launcher: a copy of the storage's process, made before the database is opened, that forks the
readers.

The storage cannot fork them itself later, because a child must not inherit an SQLite connection.
Nor can it start a new interpreter, which might import another release of NEO.
"""
import ctypes
import gc
import os
import select
import signal
import socket
import traceback
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from ...protocol import limits
from ..security.protection import Protection
from . import channel

PR_SET_PDEATHSIG, PR_SET_NAME = 1, 15
# Terminals and service managers signal whole groups.  The storage acts for all its processes.
IGNORED = signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1

Serve = Callable[[socket.socket, int, Any], int]


class Launcher:
    """Each reader runs `serve(channel, slot, source)`, and exits with the result."""

    def __init__(self, serve: Serve, secured: Protection) -> None:
        self.channel, theirs = channel.pair()
        with theirs:
            self._pid = _fork(b'neo-launcher', theirs, lambda: _launch(theirs, serve, secured))

    def start(self, slot: int, source: Any) -> socket.socket | None:
        """Start a reader, once its predecessor is gone; return the channel to it, or None."""
        ours, theirs = channel.pair()
        with theirs:
            if channel.send(self.channel, (channel.START, slot, source), theirs):
                return ours
        ours.close()
        return None

    def stop(self, slot: int) -> None:
        channel.send(self.channel, (channel.STOP, slot))

    def reload(self) -> None:
        channel.send(self.channel, (channel.RELOAD,))

    def close(self) -> None:
        """End the launcher and all readers, and wait until they have released the database."""
        if self.channel.fileno() < 0:
            return
        with self.channel:
            self.channel.shutdown(socket.SHUT_WR)
            poll = select.poll()
            poll.register(self.channel, select.POLLIN)
            poll.poll(limits.CLOSE_GRACE * 1000)
        with suppress(ProcessLookupError, ChildProcessError):
            os.kill(self._pid, signal.SIGKILL)
            os.waitpid(self._pid, 0)


def _launch(orders: socket.socket, serve: Serve, secured: Protection) -> int:
    readers: dict[int, int] = {}        # slot -> pid
    orders.setblocking(True)
    while True:
        try:
            (order, *arguments), passed = channel.receive(orders)
        except EOFError:
            _kill(list(readers.values()))
            return 0
        if secured is not None:
            secured.reload(lambda level, message: None)         # the storage logs problems
        if order != channel.RELOAD and arguments[0] in readers:
            _kill([readers.pop(arguments[0])])
        if passed is not None:
            # If this fails, the storage sees the channel close, and tries again.
            with passed, suppress(OSError):
                readers[arguments[0]] = _fork(
                    b'neo-reader', passed, partial(serve, passed, *arguments))


def _kill(pids: list[int]) -> None:
    for pid in pids:
        os.kill(pid, signal.SIGKILL)
    for pid in pids:
        os.waitpid(pid, 0)


def _fork(name: bytes, kept: socket.socket, run: Callable[[], int]) -> int:
    """Call `run` in a child that dies with this process, and has only the standard streams and
    `kept` open.  Return its pid."""
    parent = os.getpid()
    blocked = signal.pthread_sigmask(signal.SIG_BLOCK, IGNORED)
    try:
        pid = os.fork()
        if pid:
            return pid
        status = 1
        try:
            gc.freeze()                 # the parent's objects stay shared, and close no files
            for number in IGNORED:
                signal.signal(number, signal.SIG_IGN)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            prctl = ctypes.CDLL(None).prctl
            prctl(PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL))
            prctl(PR_SET_NAME, name)
            with suppress(OSError):             # without /proc
                for descriptor in map(int, os.listdir('/proc/self/fd')):
                    if descriptor > 2 and descriptor != kept.fileno():
                        os.closerange(descriptor, descriptor + 1)
            if os.getppid() == parent:
                status = run()
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(status)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, blocked)

"""A child that is forked rather than started anew.  It shares its parent's modules, which saves
memory, and has the same release even if the package was replaced meanwhile."""
import ctypes
import gc
import logging
import os
import signal
import socket
import sys
import traceback
from collections.abc import Callable
from contextlib import suppress

from .control import Message, receive, send

PR_SET_PDEATHSIG, PR_SET_NAME = 1, 15
HANDLED = signal.SIGTERM, signal.SIGINT, signal.SIGQUIT, signal.SIGHUP, signal.SIGCHLD


class Channel:
    """One end of the connection between a parent and its child.  Neither end ever waits."""

    def __init__(self, end: socket.socket) -> None:
        end.setblocking(False)
        self.socket = end

    def send(self, **message: object) -> None:
        with suppress(OSError):         # the other process has exited, or hangs
            send(self.socket, message)

    def received(self) -> Message:
        """Return the latest value of each field that has arrived since the last call."""
        fields: Message = {}
        while True:
            try:
                message = receive(self.socket)
            except ConnectionResetError:
                continue                # the other process has left a message unread
            except OSError:
                return fields
            if message is None:
                return fields
            fields.update(message)


Main = Callable[[Channel], int]         # returns the exit status


def fork(name: str, main: Main) -> tuple[int, Channel]:
    """Run `main` in a child that does not outlive this process.  Return its pid, and a channel."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    parent = os.getpid()
    gc.freeze()                         # a collection in the child would copy all shared pages
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, HANDLED)
    try:
        with theirs:
            pid = os.fork()
            if not pid:
                _run_child(name, main, theirs, parent, mask)
    except OSError:
        ours.close()
        raise
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    return pid, Channel(ours)


def _run_child(name: str, main: Main, end: socket.socket, parent: int, mask: set[int]) -> None:
    status = 1
    try:
        _leave_parent(name, end.fileno())
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        if os.getppid() == parent:
            status = main(Channel(end))
    except SystemExit as leaving:
        status = leaving.code if isinstance(leaving.code, int) else 1
    except BaseException:
        traceback.print_exc()
    finally:
        with suppress(OSError):
            sys.stdout.flush()
            sys.stderr.flush()
        os._exit(status)


def _leave_parent(name: str, kept: int) -> None:
    os.setsid()                         # Ctrl-C is for the parent, which knows the order
    prctl = ctypes.CDLL(None).prctl
    prctl(PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL))
    prctl(PR_SET_NAME, name.encode())
    signal.set_wakeup_fd(-1)
    for number in HANDLED:
        signal.signal(number, signal.SIG_DFL)
    logging.getLogger().handlers.clear()        # their threads are not here
    os.closerange(3, kept)
    for descriptor in map(int, os.listdir('/proc/self/fd')):
        if descriptor > kept:
            os.closerange(descriptor, descriptor + 1)

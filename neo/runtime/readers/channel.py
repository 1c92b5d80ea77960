"""Messages between the processes of one storage: tuples of plain values, and at most one socket.

Both ends are forks of the same process, so the format has no version.
"""
import marshal
import socket
from array import array
from typing import Any

from ...cluster.placement import Placement
from ...protocol.limits import KiB
from ...storage.readers.shared import Admitted, Change, Grant, Left, Stopped

# From the storage to the launcher, …
START, STOP = 'start', 'stop'
# … to a reader, and RELOAD to both; …
CHANGE, CONNECTION, PING, RELOAD = 'change', 'connection', 'ping', 'reload'
REOPEN = 'reopen'
# … from a reader.
PONG, LOG = 'pong', 'log'

LONGEST = 64 * KiB              # a Grant of MAX_PARTITIONS has 50 KB
CHANGES = Grant, Stopped, Admitted, Left


def pair() -> tuple[socket.socket, socket.socket]:
    """Return the two ends of a channel, which do not block."""
    return socket.socketpair(type=socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)


def send(channel: socket.socket, message: tuple[Any, ...], passed: Any = None) -> bool:
    """Return False if the channel is full or closed.  The caller still has to close `passed`."""
    rights = [] if passed is None else [
        (socket.SOL_SOCKET, socket.SCM_RIGHTS, array('i', [passed.fileno()]))]
    try:
        channel.sendmsg([marshal.dumps(message)], rights, socket.MSG_NOSIGNAL)
    except OSError:
        return False
    return True


def receive(channel: socket.socket) -> tuple[Any, socket.socket | None]:
    """Return the next message, or None, and its socket, which is lost if this process has too many
    open files.  Raise EOFError once the other end is closed."""
    try:
        data, descriptors, _, _ = socket.recv_fds(channel, LONGEST, 1)
    except BlockingIOError:
        return None, None
    except ConnectionResetError:
        # The other end has left messages unread.  Its own last ones follow this error.
        return receive(channel)
    if not data:
        raise EOFError
    return marshal.loads(data), socket.socket(fileno=descriptors[0]) if descriptors else None


def message_of(change: Change) -> tuple[Any, ...]:
    return CHANGE, CHANGES.index(type(change)), *[
        tuple(value) if type(value) is Placement else value for value in change]


def change_of(kind: int, *values: Any) -> Change:
    change = CHANGES[kind](*values)
    if isinstance(change, Grant):
        return change._replace(placement=Placement(*change.placement))
    return change

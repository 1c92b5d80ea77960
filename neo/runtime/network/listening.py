"""Listening sockets: one for each address of a host, all on the same port."""
import errno
import socket
from contextlib import suppress
from typing import Any

from ...cluster.addresses import readable
from ...protocol import limits
from .host_addresses import Candidates, resolve


class ListenError(Exception):
    """Listening failed; the one-line message says where and why.  `in_use` means that the address
    is local, but another process has it."""

    def __init__(self, message: str, in_use: bool = False) -> None:
        super().__init__(message)
        self.in_use = in_use


def listen(host: str, port: int) -> tuple[list[socket.socket], int]:
    """Return `(listening sockets, port)`, with one socket per address of `host`.  Port 0 picks a
    free port.  `::` stands for all addresses of both families.  Raise ListenError on failure."""
    try:
        candidates = resolve((host, port), socket.AI_PASSIVE)
        if host == '::':
            # One socket for both would depend on a sysctl, and fail in a kernel without IPv6.
            candidates += resolve(('0.0.0.0', port), socket.AI_PASSIVE)
        # A port that is free on one address may be in use on the next.
        for _ in range(0 if port else 2):
            with suppress(OSError):
                return _bind_all(candidates, port)
        return _bind_all(candidates, port)
    except (OSError, OverflowError, UnicodeError) as error:
        raise cannot_listen((host, port), error)


def cannot_listen(address: tuple[str, int], error: Exception) -> ListenError:
    reason = getattr(error, 'strerror', None) or error
    return ListenError('cannot listen on %s: %s' % (readable(address), reason),
                       in_use=getattr(error, 'errno', None) == errno.EADDRINUSE)


def listen_locally(name: str) -> socket.socket:
    """Listen on the abstract Unix socket of this name.  Raise OSError on failure."""
    return _bind(socket.AF_UNIX, '\0' + name, False)


def _bind_all(candidates: Candidates, port: int) -> tuple[list[socket.socket], int]:
    sockets: list[socket.socket] = []
    failure = OSError('the host name has no address')
    for family, sockaddr in candidates:
        try:
            one = _bind(family, (sockaddr[0], port) + sockaddr[2:], len(candidates) > 1)
        except OSError as error:
            failure = error
            if error.errno == errno.EADDRINUSE:
                break
        else:
            sockets.append(one)
            port = one.getsockname()[1]
    # Ignore an address family that this machine lacks, as long as another one works.
    if sockets and failure.errno != errno.EADDRINUSE:
        return sockets, port
    for one in sockets:
        one.close()
    raise failure


def _bind(family: int, sockaddr: Any, several: bool) -> socket.socket:
    listener = socket.socket(family, socket.SOCK_STREAM)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6 and several:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        listener.bind(sockaddr)
        listener.listen(limits.BACKLOG)
        listener.setblocking(False)
    except BaseException:
        listener.close()
        raise
    return listener

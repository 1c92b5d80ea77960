"""Sockets that listen: at a name or a number, at one port for all of its addresses."""
import errno
import socket
from typing import Any

from ..cluster.addresses import readable
from ..protocol import limits
from .host_addresses import Candidates, resolve


class ListenError(Exception):
    """An address can't be listened at; the message says which, and why, in one line.  `in_use`: it
    is an address of this machine, and somebody else has it."""

    def __init__(self, message: str, in_use: bool = False) -> None:
        super().__init__(message)
        self.in_use = in_use


def listen(host: str, port: int) -> tuple[list[socket.socket], int]:
    """`(listening sockets, port)`, one per address that `host` stands for; port 0: any.

    Raises ListenError."""
    try:
        candidates = resolve((host, port), socket.AI_PASSIVE)
        more = 0 if port else 2
        while True:
            try:
                return _bind_all(candidates, port)
            except OSError:
                # A port found free at one address may be used at the next one.
                if not more:
                    raise
                more -= 1
    except (OSError, OverflowError, UnicodeError) as error:
        raise ListenError('cannot listen on %s: %s' % (
            readable((host, port)), getattr(error, 'strerror', None) or error),
            in_use=getattr(error, 'errno', None) == errno.EADDRINUSE)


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
    # An address of a kind that this machine lacks does not matter as long as there is another.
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

"""Resolves host names, and decides in which order to try their addresses."""
import os
import socket
import threading
from collections.abc import Callable, Iterable
from typing import Any

Address = tuple[str, int]               # a host name or IP address, and a port
Candidates = list[tuple[int, Any]]      # (family, socket address)
LOOPBACK = {'0.0.0.0': '127.0.0.1', '::': '127.0.0.1'}  # IPv6 may be disabled
OWN_NODES = 'NEOSERVER_NODES'           # a variable, so that workers inherit it


class NoNameServer(str):
    """The reason why a lookup failed without saying anything about the name."""


def reach_directly(name: str, ports: Iterable[int], bound: str) -> None:
    """Connect to these nodes of a neoserver where they are `bound`, without a lookup of their name.
    Swarm resolves that only while the container is healthy, and it may lead to another one."""
    os.environ[OWN_NODES] = ' '.join([LOOPBACK.get(bound, bound), name, *map(str, ports)])


def _direct_host(host: str, port: int) -> str:
    words = os.environ.get(OWN_NODES, '').split()
    if words[1:2] == [host] and str(port) in words[2:]:
        return words[0]
    return host


def resolve(address: Address, flags: int) -> Candidates:
    host, port = address
    if not flags & socket.AI_PASSIVE:
        host = _direct_host(host, port)
    if '\0' in host:                    # the system would ignore the rest
        raise UnicodeError('null character in the host name')
    infos = socket.getaddrinfo(host or None, port, type=socket.SOCK_STREAM, flags=flags)
    return [(family, sockaddr) for family, _type, _proto, _name, sockaddr in infos]


def with_port(candidates: Candidates, port: int) -> Candidates:
    """Return the same addresses with another port.  IPv6 addresses keep their scope."""
    return [(family, (sockaddr[0], port, *sockaddr[2:])) for family, sockaddr in candidates]


def lookup(address: Address, done: Callable[[Candidates, str | None], Any]) -> None:
    """Resolve an address, and call `done(candidates, reason)`: immediately for an IP address, and
    later, from another thread, for a name, because DNS may be slow."""
    try:
        done(resolve(address, socket.AI_NUMERICHOST), None)
    except (OSError, OverflowError, UnicodeError):
        thread = threading.Thread(target=_lookup_name, args=(address, done), daemon=True,
                                  name='NEO name lookup')
        try:
            thread.start()
        except RuntimeError as error:   # the system cannot start another thread
            done([], str(error))


def _lookup_name(address: Address, done: Callable[[Candidates, str | None], Any]) -> None:
    try:
        candidates = resolve(address, 0)
    except (OSError, OverflowError, UnicodeError) as error:
        reason = getattr(error, 'strerror', None) or str(error)
        is_temporary = getattr(error, 'errno', None) == socket.EAI_AGAIN
        done([], NoNameServer(reason) if is_temporary else reason)
    else:
        done(candidates, None)


class Reached:
    """Remembers the outcome of the last connection to each address."""

    def __init__(self) -> None:
        self._last: dict[Address, tuple[Any, bool]] = {}        # socket address, and success

    def connected(self, address: Address, sockaddr: Any) -> None:
        """Record that something accepted the TCP connection."""
        self._last[address] = sockaddr, False

    def accepted(self, address: Address, sockaddr: Any) -> None:
        """Record that the peer was the intended node."""
        self._last[address] = sockaddr, True

    def last(self, address: Address) -> Any:
        """Return the socket address of the last connection to this address."""
        return self._last[address][0]

    def in_order(self, address: Address, candidates: Candidates) -> Candidates:
        """Order the candidates.  The last one used comes first if it was the intended node, and
        last if it accepted the connection but went no further."""
        sockaddr, well = self._last.get(address, (None, True))
        for place, (_family, candidate) in enumerate(candidates):
            if candidate == sockaddr:
                place += not well
                return candidates[place:] + candidates[:place]
        return candidates

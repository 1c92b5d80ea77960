"""Ends a stalled connection whose name has moved on, rather than waiting for its timeout."""
import _socket
import errno
import socket
from collections import deque
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Any

from ...protocol import limits
from ..system import clock
from .host_addresses import Address, Candidates


class Rechecker:
    """Carries out Recheck effects.  `lookup` is as for a Caller, `wake()` has `finish` called in
    the driver's thread, and `remember(address, candidates)` passes on what a lookup has found."""

    def __init__(self, lookup: Callable[..., None], wake: Callable[[], None],
                 remember: Callable[[Address, Candidates], None]) -> None:
        self._lookup, self._wake, self._remember = lookup, wake, remember
        self._due: dict[Address, float] = {}    # infinite while a lookup is under way
        # Other threads append to this.
        self._looked_up: deque[tuple[Address, Any, Candidates]] = deque()

    def begin(self, address: Address, connection: Any) -> None:
        now = clock.now()
        self._due = {other: due for other, due in self._due.items() if due > now}
        if address not in self._due:
            self._due[address] = inf
            self._lookup(address, partial(self._found, address, connection))

    def _found(self, address: Address, connection: Any, candidates: Candidates,
               reason: str | None) -> None:
        self._looked_up.append((address, connection, candidates))
        self._wake()

    def finish(self, lose: Callable[[Any, str], None]) -> None:
        """Call `lose(connection, reason)` for each connection that was found to be obsolete."""
        while self._looked_up:
            address, connection, candidates = self._looked_up.popleft()
            self._due[address] = clock.now() + limits.RECHECK_INTERVAL
            self._remember(address, candidates)
            reason = _why_obsolete(connection.socket, address[0], candidates)
            if reason is not None:
                lose(connection, reason)


def _why_obsolete(connected: Any, name: str, candidates: Candidates) -> str | None:
    try:
        own, peer = connected.getsockname(), connected.getpeername()
    except OSError:
        return None                     # it has ended meanwhile
    # A name that does not resolve proves nothing.
    if candidates and all(sockaddr[0] != peer[0] for _, sockaddr in candidates):
        return '%s has moved from %s to %s' % (name, peer[0], candidates[0][1][0])
    if _is_gone(connected.family, own):
        return 'this machine no longer has the address %s' % own[0]
    return None


def _is_gone(family: int, own: Any) -> bool:
    try:
        probe = _socket.socket(family, socket.SOCK_DGRAM)
        try:
            probe.bind((own[0], 0, *own[2:]))
        finally:
            probe.close()
    except OSError as error:
        return error.errno == errno.EADDRNOTAVAIL
    return False

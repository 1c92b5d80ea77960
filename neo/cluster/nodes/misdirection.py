"""Connections that reach another node than the intended one (docs/design/addresses.md).

A host name can be out of date for a while, and its old address can belong to any node of any
cluster by then.
"""
import re
from hashlib import sha256

from ...protocol import limits
from ..addresses import is_address, readable

Address = tuple[str, int]
ANOTHER_NODE = 'another node answers at its address'


def callee_text(address: Address) -> str:
    """Return how an Identify names the master that it is meant for."""
    text = readable(address)
    return text if len(text.encode()) <= limits.MAX_DATABASE else sha256(text.encode()).hexdigest()


def names_a_storage(callee: str) -> bool:
    """Return whether an Identify with this `database` is meant for a storage."""
    return re.fullmatch(r'S\d+', callee) is not None


def can_move(address: Address) -> bool:
    """Return whether the host is a name, which may lead to another machine later."""
    return not is_address(address[0]) and address[0] != 'localhost'


class Refusals:
    """Decides whether a refusal that claims to be final comes from the intended master.

    At a host name, it is believed only once it has lasted for STALE_NAME.  A daemon that has been
    accepted knows that its configuration is right, and never believes it.  A client that has never
    been accepted believes it at once, since somebody is waiting for it to open.
    """

    def __init__(self, of_daemon: bool) -> None:
        self._of_daemon, self._was_accepted = of_daemon, False
        self._series: dict[Address, tuple[float, float]] = {}       # the first and the last time

    def accepted(self) -> None:
        self._was_accepted = True
        self._series.clear()

    def is_final(self, now: float, address: Address) -> bool:
        """Record a refusal at this address, and return whether to believe it."""
        if not can_move(address) or not (self._of_daemon or self._was_accepted):
            return True
        self._series = {other: times for other, times in self._series.items()
                        if now - times[1] < limits.STALE_NAME / 2}
        first, _ = self._series.get(address, (now, now))
        self._series[address] = first, now
        return now - first >= limits.STALE_NAME and not (self._of_daemon and self._was_accepted)

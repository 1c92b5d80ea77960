"""The storages that a client cannot reach, as reported to the primary."""
from typing import TYPE_CHECKING

from ...protocol import limits
from ...protocol.packets import CannotReach
from ...protocol.types import Unreached

if TYPE_CHECKING:
    from .client import Client


class UnreachableReport:
    """A connection that is restored within UNREACHABLE_AFTER is not reported."""

    def __init__(self) -> None:
        self._failing_since: dict[str, float] = {}      # by storage id
        self.reported: dict[str, str] = {}              # storage id -> reason

    def connecting(self, client: 'Client', id: str) -> None:
        self._failing_since.setdefault(id, client.now)

    def failed(self, client: 'Client', id: str, reason: str) -> None:
        if client.now - self._failing_since.get(id, client.now) >= limits.UNREACHABLE_AFTER:
            self.report(client, id, reason)

    def report(self, client: 'Client', id: str, reason: str) -> None:
        if self.reported.get(id) != reason:
            self.reported[id] = reason
            self._send(client)

    def withdraw(self, client: 'Client', id: str) -> None:
        """Withdraw the report: the storage answers again, or the primary knows that it is down."""
        self._failing_since.pop(id, None)
        if self.reported.pop(id, None) is not None:
            self._send(client)

    def _send(self, client: 'Client') -> None:
        client.report(CannotReach(tuple([
            Unreached(id, reason[:limits.MAX_FAILURE])
            for id, reason in self.reported.items()][:limits.MAX_NODES]), client.read_only))

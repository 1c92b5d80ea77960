"""The storages that a client cannot reach, as reported to the primary."""
from typing import Any

from ...protocol import limits
from ...protocol.packets import CannotReach
from ...protocol.types import Unreached


class UnreachableReport:
    """A connection that is back within UNREACHABLE_AFTER costs no message."""

    def __init__(self) -> None:
        self._failing_since: dict[str, float] = {}      # by storage id
        self.reported: dict[str, str] = {}              # storage id -> reason

    def connecting(self, client: Any, id: str) -> None:
        self._failing_since.setdefault(id, client.now)

    def failed(self, client: Any, id: str, reason: str) -> None:
        if client.now - self._failing_since.get(id, client.now) >= limits.UNREACHABLE_AFTER:
            self.report(client, id, reason)

    def report(self, client: Any, id: str, reason: str) -> None:
        if self.reported.get(id) != reason:
            self.reported[id] = reason
            self._send(client)

    def withdraw(self, client: Any, id: str) -> None:
        """The storage answers again, or the primary knows that it is down."""
        self._failing_since.pop(id, None)
        if self.reported.pop(id, None) is not None:
            self._send(client)

    def _send(self, client: Any) -> None:
        client.report(CannotReach(tuple([
            Unreached(id, reason[:limits.MAX_FAILURE])
            for id, reason in self.reported.items()][:limits.MAX_NODES]), client.read_only))

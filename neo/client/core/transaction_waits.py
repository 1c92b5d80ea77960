"""What the application waits for in a transaction: its begin, room to store more, and the votes."""
from typing import Any

from ..exception import ClusterUnavailable
from . import outages
from .operation import Operation


class Begin(Operation):
    """Result: a Transaction."""

    __slots__ = 'imposed',

    def __init__(self, imposed: int | None) -> None:
        super().__init__()
        self.imposed = imposed
        self.since = 0.0                # it does not wait yet

    def resume(self, client: Any) -> None:
        if client.can_begin():
            transaction = client.new_transaction(self.imposed)
            transaction.waited = self.waited
            transaction.took = client.now - self.since if self.since else 0.0
            self.succeed(client, transaction)
        else:
            client.operations.stall(self)
            client.ttids.refill(client)


class Waiting(Operation):
    """The application waits for a transaction.  Locks of others may take as long as they do; of
    patience with storages that are not there, a transaction has as much as any other operation,
    in all."""

    __slots__ = 'transaction', 'internal'

    def __init__(self, transaction: Any, internal: bool = False) -> None:
        super().__init__()
        self.transaction = transaction
        self.internal = internal

    def _missing(self) -> list[str]:
        return [part.storage for part in self.transaction.parts.values() if part.peer is None]

    def look(self, client: Any) -> None:
        outages.look(client, self.transaction)

    def counts(self, client: Any) -> bool:
        return bool(self._missing())

    def account(self, seconds: float) -> float:
        self.transaction.waited += seconds
        return self.transaction.waited

    def lacks(self, client: Any) -> Any:
        missing = self._missing()
        return missing and (
            client.links.missing(missing) or client.missing()
            or 'waiting for ' + ', '.join(missing))

    def waits_for(self, client: Any) -> str:
        transaction = self.transaction
        parts = transaction.parts.values()
        return self.lacks(client) or 'waiting for %s in transaction %#x' % (client.links.describe(
            [part.storage for part in parts if part.is_cut_off()]
            or [part.storage for part in parts if part.asked or part.unacked])
            or 'an earlier import', transaction.ttid)

    def expired(self, client: Any) -> None:
        self.transaction.fail(client, ClusterUnavailable(client.unavailable(self)))

    def finished(self, client: Any) -> None:
        self.transaction.worked = client.now
        self.transaction.took += client.now - self.since
        if self.transaction.importing is not None:
            self.transaction.importing.vote_ended(client, self)

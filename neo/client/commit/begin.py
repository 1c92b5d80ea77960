"""Waiting until a transaction can begin: it needs a running cluster and a ttid."""
from ..core.operation import Operation
from .transactions import Committer


class Begin(Operation):
    """Result: a Transaction."""

    __slots__ = 'imposed',

    def __init__(self, imposed: int | None) -> None:
        super().__init__()
        self.imposed = imposed
        self.since = 0.0                # it does not wait yet

    def resume(self, client: Committer) -> None:
        if client.can_begin():
            transaction = client.new_transaction(self.imposed)
            transaction.waited = self.waited
            transaction.took = client.now - self.since if self.since else 0.0
            self.succeed(client, transaction)
        else:
            client.stall_write(self)
            client.ttids.refill(client)

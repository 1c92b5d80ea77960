"""Transparent retry of an open transaction: under the next primary if the primary was lost
(docs/design/transactions.md), or under the same one if a storage did not know its table yet.

The client still has all that was written: records and checks in the previous Transaction, blobs in
their files.  The driver stores them again with the same base serials, which storages compare with
the current ones."""
from ..exception import PrimaryLost, StoreAgain, TransactionFailed
from .begin import Begin
from .states import FINISHING
from .transactions import Committer, Transaction, patience

TIMES = 10                      # attempts, if one primary after another is lost


def primary_lost(client: Committer, reason: str) -> None:
    """Fail all open transactions; they may be retried under the next primary."""
    error = PrimaryLost('the primary was lost: %s' % reason, client.outcomes.era)
    for transaction in list(client.transactions.values()):
        client.promises.primary_lost(client, transaction)
        if transaction.state < FINISHING:
            (transaction.importing or transaction).fail(client, error)


class BeginAgain(Begin):
    """Result: an empty Transaction that replaces the `previous` one."""

    __slots__ = 'previous',

    def __init__(self, previous: Transaction) -> None:
        super().__init__(previous.imposed)
        self.previous = previous
        if previous.promise is not None and isinstance(previous.error, StoreAgain):
            previous.promise.holder = self

    def resume(self, client: Committer) -> None:
        if client.can_begin():
            fault = _fault(client, self.previous)
            if fault is not None:
                self.fail(client, TransactionFailed(
                    'the transaction cannot be retried: %s' % fault))
                return
        elif self.previous.promise is not None and not client.may_write:
            client.operations.stall(self)       # it has voted, and so outwaits a fallback
            return
        super().resume(client)
        if self.done and self.error is None:
            promise = self.previous.promise
            if promise is not None:
                self.result.promise, promise.holder = promise, self.result
            self.result.reservation = self.previous.reservation
            self.result.took += self.previous.took
            self.result.gil += self.previous.gil
            self.result.took_to_conflict = self.previous.took_to_conflict
            if self.previous.is_routed:
                # From here on, a pack cannot remove what an undo restores.
                self.result.keep_routing(client)
                self.result.undoes, self.result.undone = self.previous.undoes, self.previous.undone

    def finished(self, client: Committer) -> None:
        if self.error is None:
            client.activity.retries += 1
        else:
            client.promises.end(client, self.previous.promise, self)

    def patience(self, client: Committer) -> float:
        return patience(client, self.previous)


def _fault(client: Committer, previous: Transaction) -> str | None:
    if not isinstance(previous.error, StoreAgain):
        return 'it had already ended'
    if previous.error.era != client.outcomes.era:
        return 'the cluster was reverted to an earlier state'
    packed_since = previous.undoes and previous.table.packed != client.table.packed
    if packed_since and (previous.undone <= client.table.packed or previous.imposed is not None):
        return 'the transaction that it undoes may have been packed since'
    return None

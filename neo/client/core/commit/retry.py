"""A transaction that was open when the primary was lost is begun again under the next one
(docs/design/transactions.md), and under the same one where a storage knew too little.

All that it has written is still here: its records and checks in the former Transaction, blobs in
their files.  Who drives it stores them anew, with the same bases: storages compare these with what
is current now.
"""
from typing import Any

from ...exception import PrimaryLost, StoreAgain, TransactionFailed
from .states import FINISHING
from .transaction_waits import Begin, patience

TIMES = 10                      # that it is begun, if one primary after another is lost


def primary_lost(client: Any, reason: str) -> None:
    """All that are open end here, and may go on under the next one."""
    error = PrimaryLost('the primary was lost: %s' % reason, client.outcomes.era)
    for transaction in list(client.transactions.values()):
        client.promises.primary_lost(client, transaction)
        if transaction.state < FINISHING:
            (transaction.importing or transaction).fail(client, error)


class BeginAgain(Begin):
    """Result: a Transaction, which is empty."""

    __slots__ = 'former',

    def __init__(self, former: Any) -> None:
        super().__init__(former.imposed)
        self.former = former
        if former.promise is not None and isinstance(former.error, StoreAgain):
            former.promise.holder = self

    def resume(self, client: Any) -> None:
        if client.can_begin():
            fault = _fault(client, self.former)
            if fault is not None:
                self.fail(client, TransactionFailed(
                    'the transaction can\'t be begun again: %s' % fault))
                return
        super().resume(client)
        if self.done and self.error is None:
            promise = self.former.promise
            if promise is not None:
                self.result.promise, promise.holder = promise, self.result
            self.result.took += self.former.took
            self.result.took_to_conflict = self.former.took_to_conflict
            if self.former.is_routed:
                # What an undo restores is not packed from here on.
                self.result.keep_routing(client)
                self.result.undoes, self.result.undone = self.former.undoes, self.former.undone

    def finished(self, client: Any) -> None:
        if self.error is None:
            client.activity.retries += 1
        else:
            client.promises.end(client, self.former.promise, self)

    def patience(self, client: Any) -> float:
        return patience(client, self.former)


def _fault(client: Any, former: Any) -> str | None:
    """Why it would not be the same transaction, or None."""
    if not isinstance(former.error, StoreAgain):
        return 'it had ended already'
    if former.error.era != client.outcomes.era:
        return 'the cluster was brought back to an earlier state'
    if former.undoes and former.table.packed != client.table.packed and (
            former.undone <= client.table.packed or former.imposed is not None):
        return 'what it undoes may have been packed since'
    return None

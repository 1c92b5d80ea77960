"""Transactions that had voted when the primary was lost (docs/design/transactions.md, "A vote is a
promise").

Storages reserve their locks (neo/storage/commit/reservations.py) until the retried transaction
votes, or until the promise ends."""
from typing import Protocol

from ...cluster.nodes.node import Peer, handles
from ...protocol.packets import HasVoted
from ...protocol.types import NodeKind, TableKey
from .outages import Routed, Router
from .states import FINISHING, VOTED, TransactionState


class Promiser(Router, Protocol):
    """The client, as its promises need it."""

    promises: 'Promises'
    taken: TableKey

    def take_table(self) -> None: ...


class Voter(Routed, Protocol):
    """A Transaction that may have voted."""

    state: TransactionState
    error: Exception | None
    abandoned: bool
    promise: 'Promise | None'


class Promise:
    """Passed on from a transaction to its BeginAgain, and from that to the next transaction."""

    __slots__ = 'holder', 'era', 'ttids', 'claimed'

    def __init__(self, holder: object, era: int) -> None:
        self.holder, self.era = holder, era
        self.ttids: tuple[int, ...] = ()        # under which storages may have reserved locks
        self.claimed: dict[tuple[str, int], None] = {}      # (storage, ttid) of actual reservations

    def add(self, transaction: Voter) -> None:
        if transaction.ttid not in self.ttids:
            self.ttids += transaction.ttid,


class Promises:

    def __init__(self) -> None:
        self.open: dict[Promise, None] = {}     # an ordered set

    def primary_lost(self, client: Promiser, transaction: Voter) -> None:
        """Make a promise if the transaction has voted.  Call this before it fails."""
        self._make(client, transaction)

    def finish_refused(self, client: Promiser, transaction: Voter) -> bool:
        """Handle a vote that some storages have lost.  Return whether it may be retried."""
        if self._make(client, transaction) is None:
            return False
        self.keep_locks(client, transaction)
        return True

    def keep_locks(self, client: Promiser, transaction: Voter) -> None:
        """Leave the locks to the successor, when retrying under the same primary."""
        promise = transaction.promise
        assert promise is not None
        promise.add(transaction)
        for storage, part in transaction.parts.items():
            # The storage counts these locks and those of the successor toward its limit.
            fits = 2 * (len(part.oids) + 2 * len(transaction.checks)) <= client.amounts.max_locked
            if fits:
                promise.claimed[storage, transaction.ttid] = None
            else:
                client.links.abort(client, storage, transaction.ttid)
        transaction.parts.clear()

    def _make(self, client: Promiser, transaction: Voter) -> Promise | None:
        if transaction.error is not None or transaction.abandoned:
            return None
        if transaction.promise is None:
            if transaction.state not in (VOTED, FINISHING) or (
                    transaction.imposed is not None or transaction.importing is not None):
                return None
            transaction.promise = Promise(transaction, client.outcomes.era)
            self.open[transaction.promise] = None
        transaction.promise.add(transaction)
        return transaction.promise

    def end(self, client: Promiser, promise: Promise | None, holder: object) -> None:
        """Release what is still reserved, unless `holder` has passed the promise on."""
        if promise is not None and promise.holder is holder and promise in self.open:
            del self.open[promise]
            promise.holder = None
            for storage, ttid in promise.claimed:
                client.links.abort(client, storage, ttid)
            if client.taken is not None:
                client.take_table()


@handles(HasVoted, sender=NodeKind.STORAGE)
def asked_what_has_voted(client: Promiser, peer: Peer, packet: HasVoted, request_id: int) -> None:
    asked, needed = set(packet.ttids), []
    for promise in client.promises.open:
        for ttid in promise.ttids:
            if ttid in asked and promise.era == client.outcomes.era:
                promise.claimed[peer.id, ttid] = None
                needed.append(ttid)
    client.answer(peer, request_id, HasVoted.Answer(tuple(needed)))

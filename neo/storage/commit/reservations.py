"""The locks of voted transactions outlast their primary (docs/design/transactions.md, "A vote is a
promise").

A reservation has only locks, and can never be committed.  Its client begins the transaction again
under the next primary, and the vote of that successor takes the locks over.
"""
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from ...cluster.ids import term_of
from ...cluster.nodes.context import Context
from ...cluster.nodes.node import Node, Peer
from ...protocol.limits import CLIENT_PATIENCE
from ...protocol.packets import Error, HasVoted
from ..base import Client, StorageBase
from .transaction import LOCKED, LOCKING, RESERVATION, RESERVED, VOTED, Transaction
from .transactions import Transactions

UNCLAIMED = 'unclaimed'         # timer


class Reservation(Transaction):

    __slots__ = ()

    def __init__(self, txn: Transaction) -> None:
        # The id of a client is valid for one term.  Until it is back, a stand-in has its identity.
        super().__init__(txn.ttid, Client(txn.client.id, txn.client.identity), RESERVATION)
        self.state, self.writes, self.checks = RESERVED, txn.writes, txn.checks

    def locks(self) -> int:
        return 0                        # else they would count twice, with those of its successor


class Reservations:
    """`release(client, ttids)` ends reservations that their client no longer needs."""

    def __init__(self, node: StorageBase, transactions: Transactions,
                 release: Callable[[Client, list[int]], None],
                 on_expiry: Callable[[], None]) -> None:
        self._node, self._transactions = node, transactions
        self._release, self._on_expiry = release, on_expiry
        self._dormant: dict[int, Reservation] = {}      # by ttid, while the storage does not serve
        self._unclaimed: dict[bytes, list[Reservation]] = {}    # by the identity of the client

    def term_ends(self) -> None:
        """Remember the locks of all that has voted, before the storage forgets its transactions."""
        self._unclaimed = {}
        for txn in self._transactions.by_ttid.values():
            if txn.state is RESERVED or txn.state in (VOTED, LOCKING, LOCKED) and not txn.imposed:
                self._dormant[txn.ttid] = Reservation(txn)

    def committed(self, ttids: Iterable[int]) -> None:
        """Forget the transactions that the recovery has committed."""
        for ttid in ttids:
            self._dormant.pop(ttid, None)

    def term_begins(self) -> None:
        """Take the locks again, before any client is admitted."""
        node = self._node
        dormant, self._dormant = self._dormant, {}
        for txn in dormant.values():
            txn.writes, txn.checks = self._readable(txn.writes), self._readable(txn.checks)
            # In the same term, the cluster has gone on without this storage.
            if (txn.writes or txn.checks) and term_of(txn.ttid) != node.term:
                self._transactions.reserve(txn)
                self._unclaimed.setdefault(txn.client.identity, []).append(txn)
        if self._unclaimed:
            node.set_timer(UNCLAIMED, node.now + CLIENT_PATIENCE)

    def _readable(self, by_oid: dict[int, Any]) -> dict[int, Any]:
        node = self._node
        return {oid: by_oid[oid] for oid in node.placement.within(by_oid, node.readable)}

    def admitted(self, client: Client, peer: Peer) -> None:
        """Ask a client which of its reservations it still needs.  A transaction may have had the
        vote of this storage but not of all others, or its abort may have been lost."""
        for txn in self._unclaimed.pop(client.identity, ()):
            txn.client, txn.heard = client, self._node.now
            client.transactions[txn.ttid] = txn
        ttids = tuple([txn.ttid for txn in client.transactions.values() if txn.state is RESERVED])
        if ttids:
            self._node.ask(peer, HasVoted(ttids), Claim(ttids, partial(self._release, client)))

    def expire(self) -> None:
        """Release the locks of clients that have not reconnected."""
        unclaimed, self._unclaimed = self._unclaimed, {}
        for reservations in unclaimed.values():
            for txn in reservations:
                self._node.log('the client of voted transaction %#x has not reconnected: its locks'
                               ' are released', txn.ttid)
                self._transactions.forget(txn)
        self._on_expiry()


class Claim(Context):
    """The context of HasVoted.  If the connection is lost, the client is asked on the next one."""

    def __init__(self, ttids: tuple[int, ...], release: Callable[[list[int]], None]) -> None:
        self._ttids, self._release = ttids, release

    def answered(self, node: Node, peer: Peer, answer: HasVoted.Answer) -> None:
        needed = set(answer.ttids)
        self._release([ttid for ttid in self._ttids if ttid not in needed])

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        self._release(list(self._ttids))

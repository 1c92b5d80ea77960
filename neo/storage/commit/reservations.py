"""The locks of voted transactions outlast their primary (docs/design/transactions.md, "A vote is a
promise").

A reservation has only locks, and can never be committed.  Its client begins the transaction again
under the next primary, and the vote of that successor takes the locks over.
"""
from collections.abc import Iterable
from typing import Any

from ...cluster.context import Context
from ...cluster.ids import term_of
from ...protocol.limits import CLIENT_PATIENCE
from ...protocol.packets import HasVoted
from .. import serve_clients
from .transaction import LOCKED, LOCKING, RESERVATION, RESERVED, VOTED, Transaction

UNCLAIMED = 'unclaimed'         # timer


class Reservation(Transaction):

    __slots__ = ()

    def __init__(self, txn: Transaction) -> None:
        # The id of a client is valid for one term.  Until it is back, a stand-in has its identity.
        super().__init__(txn.ttid, serve_clients.Client(txn.client.id, txn.client.identity),
                         RESERVATION)
        self.state, self.writes, self.checks = RESERVED, txn.writes, txn.checks

    def locks(self) -> int:
        return 0                        # else they would count twice, with those of its successor


class Reservations:

    def __init__(self, node: Any) -> None:
        self._node = node
        self._dormant: dict[int, Reservation] = {}      # by ttid, while the storage does not serve
        self._unclaimed: dict[bytes, list[Reservation]] = {}    # by the identity of the client

    def term_ends(self) -> None:
        """Remember the locks of all that has voted, before the storage forgets its transactions."""
        self._unclaimed = {}
        for txn in self._node.transactions.by_ttid.values():
            if txn.state is RESERVED or (txn.state in (VOTED, LOCKING, LOCKED)
                                         and txn.client.reserves and not txn.imposed):
                self._dormant[txn.ttid] = Reservation(txn)

    def committed(self, ttids: Iterable[int]) -> None:
        """The recovery has kept these transactions."""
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
                node.transactions.reserve(txn)
                self._unclaimed.setdefault(txn.client.identity, []).append(txn)
        if self._unclaimed:
            node.set_timer(UNCLAIMED, node.now + CLIENT_PATIENCE, _expire)

    def _readable(self, by_oid: dict[int, Any]) -> dict[int, Any]:
        rows, partitions = self._node.readable, self._node.partitions
        return {oid: serial for oid, serial in by_oid.items() if oid % partitions in rows}

    def admitted(self, client: Any) -> None:
        """Ask a client which of its reservations it still needs.  A transaction may have had the
        vote of this storage but not of all others, or its abort may have been lost."""
        client.reserves = client.peer.knows(HasVoted)
        if client.reserves:
            for txn in self._unclaimed.pop(client.identity, ()):
                txn.client, txn.heard = client, self._node.now
                client.transactions[txn.ttid] = txn
            ttids = tuple([txn.ttid for txn in client.transactions.values()
                           if txn.state is RESERVED])
            if ttids:
                self._node.ask(client.peer, HasVoted(ttids), Claim(client, ttids))

    def expire(self) -> None:
        """Clients that are not back by now are taken for dead."""
        unclaimed, self._unclaimed = self._unclaimed, {}
        for reservations in unclaimed.values():
            for txn in reservations:
                self._node.log('the client of voted transaction %#x has not reconnected: its locks'
                               ' are released', txn.ttid)
                self._node.transactions.forget(txn)
        serve_clients.tell(self._node)


def _expire(node: Any) -> None:
    node.reservations.expire()


class Claim(Context):
    """The context of HasVoted.  If the connection is lost, the client is asked on the next one."""

    __slots__ = '_client', '_ttids'

    def __init__(self, client: Any, ttids: tuple[int, ...]) -> None:
        self._client, self._ttids = client, ttids

    def answered(self, node: Any, peer: Any, answer: Any) -> None:
        self._keep(node, set(answer.ttids))

    def refused(self, node: Any, peer: Any, error: Any) -> None:
        self._keep(node, set())

    def _keep(self, node: Any, needed: set[int]) -> None:
        serve_clients.end_transactions(node, self._client,
                                       [ttid for ttid in self._ttids if ttid not in needed])
        serve_clients.tell(node)

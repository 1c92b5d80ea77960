"""The locks that a retry reserves before it reads (docs/design/retries.md).

A lease has no data, and nothing depends on it: the retry's commit is checked like any other.  So it
may end at any time, and its client is never blamed for it.
"""
from collections.abc import Iterable
from math import inf

from ...protocol import limits
from ...protocol.packets import ReservationEnded, Reserve
from ..base import Client, StorageBase
from .transaction import LEASED, VOTER, Transaction, rank_of
from .transactions import Transactions

LEASE = 'lease'                 # timer


class Lease(Transaction):
    """Its `ttid` is a number that only its client knows it by."""

    __slots__ = 'seconds', 'deadline', 'has_started'

    def __init__(self, client: Client, packet: Reserve, seconds: float, deadline: float) -> None:
        super().__init__(packet.number, client)
        self.rank = (*rank_of(VOTER, packet.number, packet.ticket), client.id)
        self.state = LEASED
        self.writes = dict.fromkeys(packet.written)     # without serials, nothing is compared
        self.checks = dict.fromkeys(packet.checked)
        self.seconds = seconds          # from the moment when all storages have granted it
        self.deadline = deadline
        self.has_started = False


class Leases:
    """After each call, the caller must notify the transactions that have got their locks."""

    def __init__(self, node: StorageBase, transactions: Transactions) -> None:
        self._node = node
        self._transactions = transactions
        self.by_client: dict[Client, dict[int, Lease]] = {}     # no inner dict is empty
        self.vote_timeout = limits.VOTE_TIMEOUT                 # the primary's; 0: no limit
        self._due = inf                 # when the timer fires

    def find(self, client: Client, number: int) -> Lease | None:
        return self.by_client.get(client, {}).get(number)

    def add(self, client: Client, packet: Reserve) -> bool:
        """Queue a lease for its locks.  Return False if it is refused."""
        cap = min(packet.cap / 1000, self.vote_timeout or inf)
        duration = packet.duration / 1000
        seconds = min(cap, limits.LEASE_FACTOR * duration + limits.LEASE_MARGIN)
        lease = Lease(client, packet, seconds, self._node.now + cap)
        if duration > cap or not self._has_room_for(lease):
            return False
        self.by_client.setdefault(client, {})[lease.ttid] = lease
        self._transactions.begin_lease(lease)
        self._wake_at(lease.deadline)
        return True

    def _has_room_for(self, lease: Lease) -> bool:
        """Leases have their own limits, so that they never cause a commit to be refused."""
        others = self.by_client.get(lease.client, {})
        if lease.ttid in others or len(others) >= limits.MAX_RESERVATIONS:
            return False
        locks = lease.locks() + sum(other.locks() for other in others.values())
        return bool(locks <= self._node.amounts.max_locked)

    def start(self, client: Client, number: int) -> None:
        lease = self.find(client, number)
        if lease is not None and not lease.has_started:
            lease.has_started = True
            lease.deadline = self._node.now + lease.seconds
            self._wake_at(lease.deadline)

    def release(self, client: Client, numbers: Iterable[int]) -> None:
        for number in numbers:
            lease = self.find(client, number)
            if lease is not None:
                self._end(lease)

    def release_all(self, client: Client) -> None:
        self.release(client, list(self.by_client.get(client, ())))

    def yield_to(self, successor: Transaction) -> None:
        """Revoke the leases that would delay a transaction whose vote was a promise."""
        for lease in self._all():
            if not successor.waiting.isdisjoint(lease.oids()):
                self._revoke(lease)

    def revoke_all(self) -> None:
        for lease in self._all():
            self._revoke(lease)

    def term_ends(self) -> None:
        """Forget all leases.  The lock table is discarded as a whole."""
        self.by_client = {}

    def expire(self) -> None:
        # A timer may fire a rounding error early.
        now = self._node.now + 1e-3
        self._due = inf
        for lease in self._all():
            if lease.deadline <= now:
                self._revoke(lease, has_expired=True)
            else:
                self._wake_at(lease.deadline)

    def _wake_at(self, deadline: float) -> None:
        if deadline < self._due:
            # No timer is set for longer than the event loop can sleep.
            self._due = min(deadline, self._node.now + limits.VOTE_TIMEOUT)
            self._node.set_timer(LEASE, self._due)

    def _all(self) -> list[Lease]:
        return [lease for leases in self.by_client.values() for lease in leases.values()]

    def _revoke(self, lease: Lease, has_expired: bool = False) -> None:
        self._end(lease)
        self._node.send(lease.client.peer, ReservationEnded(lease.ttid, has_expired))

    def _end(self, lease: Lease) -> None:
        leases = self.by_client[lease.client]
        del leases[lease.ttid]
        if not leases:
            del self.by_client[lease.client]
        self._transactions.end_lease(lease)

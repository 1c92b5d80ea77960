"""Clients that block others: a frozen, partitioned or endless one does not keep its locks forever.

A transaction that waits, here or elsewhere, is not silent: its client is asked what it waits for,
and if that is the cluster, its timeout restarts.  A client without any sign of life is reported
sooner, because its transaction cannot continue here; but later than a daemon would be, because a
client's process has other work.
"""
from ...cluster.nodes.context import Context
from ...cluster.nodes.node import Node, Peer
from ...protocol.limits import CLIENT_PATIENCE, LOCK_PATIENCE, SILENCE_TOLD, WATCH_INTERVAL
from ...protocol.packets import ClientIsSilent, DoesWait, Error, TransactionBlocks
from ..base import Client, StorageBase
from .transaction import LEASED, Transaction
from .transactions import Transactions

SILENCE = 'silence'             # timer
CHECKS = 4                      # per LOCK_PATIENCE


class Question(Context):

    def __init__(self, silence: 'Silence', txn: Transaction) -> None:
        self._silence, self._txn = silence, txn

    def answered(self, node: Node, peer: Peer, answer: DoesWait.Answer) -> None:
        self._txn.questioned = False
        if answer.waits:
            self._txn.heard = node.now
        if not answer.waits or node.now - self._txn.wanted_since >= LOCK_PATIENCE:
            self._silence.report_blocking(self._txn)

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        self.lost(node, peer)

    def lost(self, node: Node, peer: Peer) -> None:
        self._txn.questioned = False


class Silence:

    def __init__(self, node: StorageBase, transactions: Transactions) -> None:
        self._node, self._transactions = node, transactions
        self._due: float | None = None          # when the timer fires
        self._blocking: frozenset[Transaction] = frozenset()    # at the last check

    def watch(self) -> None:
        if self._due is None:
            silent = any(map(self._is_silent, self._node.clients.values()))
            self._due = self._node.now + (WATCH_INTERVAL if silent else LOCK_PATIENCE / CHECKS)
            self._node.set_timer(SILENCE, self._due)

    def check(self) -> None:
        """Examine the blocking transactions, when it is due or a client has just fallen silent."""
        # Clients are not blamed for the time in which this storage itself was stalled.
        late = 0 if self._due is None else max(0, self._node.now - self._due)
        self._due = None
        locks = self._transactions.locks
        wanted = [txn for txn in locks.wanted() if txn.state is not LEASED]     # those expire
        for txn in self._blocking.difference(wanted):
            txn.blocks_since = None     # its timeout restarts if it blocks again
        self._blocking = frozenset(wanted)
        if locks.contended:
            for txn in wanted:
                self._examine(txn, late)
            self.watch()

    def _examine(self, txn: Transaction, late: float) -> None:
        now, client = self._node.now, txn.client
        if txn.blocks_since is None:
            txn.wanted_since = now
        else:
            txn.blocks_since = min(now, max(txn.heard, txn.blocks_since) + late)
        if txn.tid is None and self._is_silent(client) and (
                now - client.peer.heard >= CLIENT_PATIENCE):
            self.report(client)
        elif txn.tid is not None or (txn.waiting and txn.asked != txn.round):
            txn.blocks_since = None             # it is finishing, or rightly waits itself
        elif txn.blocks_since is None:
            txn.blocks_since = now
            self._question(txn)
        else:
            silent = now - txn.blocks_since
            if self._primary_decides(txn):
                if silent >= LOCK_PATIENCE / 2:
                    self.report_blocking(txn)
                self._question(txn)
            elif silent >= LOCK_PATIENCE:
                self.report(client)

    def _primary_decides(self, txn: Transaction) -> bool:
        """Return whether the primary applies the timeout.  The vote of a client that cannot be
        reached from here ends only with that client."""
        return txn.client.peer is not None and self._node.master is not None

    def report_blocking(self, txn: Transaction) -> None:
        """Report a blocking transaction that is idle, unresponsive, or has waited for long."""
        if txn.blocks_since is not None and self._primary_decides(txn):
            self._node.send(self._node.master, TransactionBlocks(
                txn.client.id, txn.ttid, int(self._node.now - max(txn.heard, txn.blocks_since))))

    def _is_silent(self, client: Client) -> bool:
        """Return False if the primary is silent too: this storage may be the one cut off."""
        master = self._node.master
        return client.peer is not None and client.peer.silent and (
            master is not None and self._node.now - master.heard < SILENCE_TOLD - WATCH_INTERVAL)

    def _question(self, txn: Transaction) -> None:
        peer = txn.client.peer
        if peer is not None and not txn.questioned:
            txn.questioned = True
            self._node.ask(peer, DoesWait(txn.ttid), Question(self, txn))

    def report(self, client: Client,
               why: str = 'blocks other transactions and does not respond') -> None:
        """Ask the primary to disconnect the client."""
        node = self._node
        if not client.reported and node.master is not None:
            client.reported = True
            node.log('%s %s', client.id, why)
            node.send(node.master, ClientIsSilent(client.id))

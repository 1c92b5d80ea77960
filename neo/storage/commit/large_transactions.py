"""Transactions that are too large to be locked in one turn: most of the work is done beforehand, in
slices, while others are served.  Object locks are a different matter: see locks.py."""
from collections import deque
from collections.abc import Callable

from ...protocol.limits import SLICE_FIRST
from ..base import StorageBase
from .transaction import Transaction
from .transactions import Transactions

PREPARE = 'prepare'             # background work


class Preparing:

    def __init__(self, node: StorageBase, transactions: Transactions) -> None:
        self._node, self._transactions = node, transactions
        self.queue: deque[tuple[Transaction, Callable[[Transaction], None]]] = deque()

    def begin(self, txn: Transaction, done: Callable[[Transaction], None]) -> None:
        """Call `done(txn)` once it is ready to be locked: at once, if it is small and the first.

        Transactions are locked in the order of their tids.  After a crash, a locked one proves that
        no earlier one is missing (replication/last_read.py)."""
        if not self.queue and self._transactions.prepare(txn, SLICE_FIRST):
            done(txn)
        else:
            self._node.lazily()
            self.queue.append((txn, done))
            self._node.want_slices(PREPARE)

    def slice(self, amount: int) -> None:
        txn, done = self.queue[0]
        if self._transactions.prepare(txn, amount):
            self.queue.popleft()
            done(txn)
            self._lock_small_ones()
        else:
            self._node.lazily()
        if not self.queue:
            self._node.no_slices(PREPARE)

    def _lock_small_ones(self) -> None:
        """Lock those that have only waited for their turn, so that they share one fsync."""
        while self.queue and not self.queue[0][0].in_engine:
            txn, done = self.queue.popleft()
            done(txn)

    def stop(self) -> None:
        self.queue.clear()
        self._node.no_slices(PREPARE)

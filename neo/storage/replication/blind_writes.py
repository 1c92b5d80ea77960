"""Long transactions that write to partitions while these are replicated.

Their writes were not checked for conflicts here, because the current revisions were missing.  If
the partition became readable anyway, it might become the only copy, and a conflict would go
unnoticed.  Most such transactions end before replication does.  The others are checked now, so that
no upload or hung client keeps a partition unreadable.

A vote that conflicts with the replicated data cannot be withdrawn here.  Its client has learned of
the conflict from another copy: if it does not react, the primary disconnects it.
"""
from ...protocol.limits import FILL_PATIENCE
from ..base import StorageBase
from ..commit.silent_clients import Silence
from ..commit.transaction import ENDED, OPEN, VOTED, VOTING, Transaction
from ..commit.transactions import Transactions
from .watermarks import Cells

BLIND = 'blind'                 # timer, and background work
DELAY = 2.0                     # seconds within which most transactions end


class Blind:

    def __init__(self, node: StorageBase, transactions: Transactions, cells: Cells,
                 silence: Silence) -> None:
        self._node, self._transactions = node, transactions
        self._cells, self._silence = cells, silence
        self._is_set = False            # the timer
        self._left: list[Transaction] = []      # to be checked, the next one last
        self._partitions: frozenset[int] = frozenset()      # of that one …
        self._oids: list[int] | None = None     # … and what it has locked; None: not begun
        self._conflicts: dict[Transaction, float] = {}      # since when their votes conflict

    def schedule(self) -> None:
        """Note that replicated partitions wait for transactions to end."""
        if not self._is_set and not self._left:
            self._is_set = True
            self._node.set_timer(BLIND, self._node.now + DELAY)

    def timer(self) -> None:
        self._is_set = False
        self._left = [txn for txn in self._transactions.by_ttid.values()
                      if not txn.blind.isdisjoint(self._cells.current())]
        self._conflicts = {txn: since for txn, since in self._conflicts.items()
                           if txn.blind and txn.state is not ENDED}
        if self._left:
            self._node.want_slices(BLIND)

    def slice(self, amount: int) -> bool:
        """Check some locks of the next transaction; return whether its check is finished."""
        node, transactions, txn = self._node, self._transactions, self._left[-1]
        if self._oids is None:
            self._partitions = txn.blind.intersection(self._cells.current())
            self._oids = list(txn.oids())
            transactions.doubted = frozenset()
        oids = node.placement.within(self._oids[-amount:], self._partitions)
        del self._oids[-amount:]
        agrees = txn.state in (OPEN, VOTING, VOTED) and transactions.compare_again(txn, oids)
        if agrees and self._oids:
            return False
        if agrees:
            txn.blind -= self._partitions - transactions.doubted
        elif txn.state is VOTED and (
                node.now - self._conflicts.setdefault(txn, node.now) >= FILL_PATIENCE):
            self._silence.report(txn.client, 'keeps partitions from becoming readable: its'
                                 ' transaction %#x conflicts with them' % txn.ttid)
        self._left.pop()
        self._oids = None
        if not self._left:
            node.no_slices(BLIND)
        return True

    def stop(self) -> None:
        self._left, self._oids, self._conflicts = [], None, {}
        self._node.no_slices(BLIND)

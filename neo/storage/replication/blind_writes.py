"""Transactions that write to rows which are being filled, and do not end soon.

What they have locked there was not compared with what is current, which was not here.  If the row
were readable all the same, it might become the only copy, and nobody would see a conflict.  Most of
them have ended when it is copied.  With the others that is compared now: no upload, and nobody who
hangs, keeps a row from being read for as long as it lasts.

A vote that conflicts with what was copied can't be taken back here.  Its client has heard of the
conflict from another copy: if it does nothing about that, the primary disconnects it.
"""
from typing import Any

from ...protocol.limits import FILL_PATIENCE
from .. import serve_clients
from ..commit.transaction import ENDED, OPEN, VOTED, VOTING, Transaction

BLIND = 'blind'                 # timer, and name of this background work
PATIENCE = 2.0                  # seconds in which most have ended


class Blind:

    def __init__(self, node: Any) -> None:
        self._node = node
        self._is_set = False            # the timer
        self._left: list[Transaction] = []      # to be looked at, the next one last
        self._rows: frozenset[int] = frozenset()        # of that one …
        self._oids: list[int] | None = None     # … and what it has locked; None: it is not begun
        self._conflicts: dict[Transaction, float] = {}      # since when their votes do

    def holds_up(self) -> None:
        """Rows that have been copied wait for the end of transactions."""
        if not self._is_set and not self._left:
            self._is_set = True
            self._node.set_timer(BLIND, self._node.now + PATIENCE, _look)

    def look(self) -> None:
        """The timer has come."""
        self._is_set = False
        copied = self._node.filling.copied.keys()
        self._left = [txn for txn in self._node.transactions.by_ttid.values()
                      if not txn.blind.isdisjoint(copied)]
        self._conflicts = {txn: since for txn, since in self._conflicts.items()
                           if txn.blind and txn.state is not ENDED}
        if self._left:
            self._node.want_slices(BLIND)

    def slice(self, amount: int) -> None:
        node, txn = self._node, self._left[-1]
        transactions = node.transactions
        if self._oids is None:
            self._rows, self._oids = txn.blind.intersection(node.filling.copied), list(txn.oids())
            transactions.doubted = frozenset()
        oids = [oid for oid in self._oids[-amount:] if oid % node.partitions in self._rows]
        del self._oids[-amount:]
        agrees = txn.state in (OPEN, VOTING, VOTED) and transactions.compare_again(txn, oids)
        if agrees and self._oids:
            return
        if agrees:
            txn.blind -= self._rows - transactions.doubted
        elif txn.state is VOTED and (
                node.now - self._conflicts.setdefault(txn, node.now) >= FILL_PATIENCE):
            node.silence.report(txn.client, 'keeps rows from becoming readable, by transaction %#x'
                                ' that conflicts with them' % txn.ttid)
        self._left.pop()
        self._oids = None
        if not self._left:
            node.no_slices(BLIND)
        serve_clients.tell(node)

    def stop(self) -> None:
        """The primary is lost."""
        self._left, self._oids, self._conflicts = [], None, {}
        self._node.no_slices(BLIND)


def _look(node: Any) -> None:
    node.blind.look()

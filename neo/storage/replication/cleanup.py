"""Partitions that have moved to other storages are removed here, in slices.

Clients that do not have the new table yet may continue their transactions, so more data may arrive.
It is removed in later passes, until no more can arrive.
"""
from ...cluster.formatting import rows_text
from ...cluster.table.partition_table import PartitionTable
from ...protocol.types import ClusterState
from ..base import StorageBase
from ..commit.transactions import Transactions
from ..conditions import Conditions
from ..engine.interface import BrokenData

LEFTOVERS = 'leftovers'         # background work, and timer
WAIT = 5.0                      # seconds between two passes


class Cleanup:
    """The partitions, `state.leftovers`, are durable; the progress is not."""

    def __init__(self, node: StorageBase, transactions: Transactions,
                 conditions: Conditions) -> None:
        self._node, self._state = node, node.state
        self._transactions, self._conditions = transactions, conditions
        self._after: tuple[int, int] | None = None      # last removed (tid, oid); None: all are
        self._start: int | None = None          # a tid: the same for metadata
        self._next_tid = 0                      # where the next pass begins
        self._open: set[int] | None = None      # ttids that may still write there; None: any
        self._last = False                      # is this the last pass?
        self._is_replaced = False               # no operator has given up this data, so it stays

    def table_committed(self, before: PartitionTable | None, table: PartitionTable,
                        is_replaced: bool) -> None:
        id, state = self._node.id, self._state
        had = [] if before is None else [partition for partition, cells in enumerate(before.rows)
                                         if id in cells]
        moved = tuple(sorted(partition for partition in {*state.leftovers, *had}
                             if id not in table.rows[partition]))
        if moved != state.leftovers or is_replaced != self._is_replaced:
            self._is_replaced = is_replaced
            state.put(leftovers=moved)
            self._node.lazily()
            self.begin()

    def begin(self) -> None:
        self._next_tid, self._open = 0, None
        self.stop()
        if self._is_due():
            self._node.log('removing %s, which moved to other storages',
                           rows_text(self._state.leftovers))
            self.next_pass()

    def _is_due(self) -> bool:
        return bool(self._state.leftovers and self._node.phase == ClusterState.RUNNING
                    and not self._is_replaced)

    def stop(self) -> None:
        self._node.no_slices(LEFTOVERS)

    def next_pass(self) -> None:
        """Remove what arrived since the last pass, unless a new table has started one meanwhile."""
        node, transactions = self._node, self._transactions
        if self._is_due() and LEFTOVERS not in node.background:
            self._last = not self._may_be_written()
            self._after, self._start = (self._next_tid, -1), self._next_tid
            self._next_tid = min([transactions.last_tid + 1, *transactions.locked.values()])
            node.want_slices(LEFTOVERS)

    def _may_be_written(self) -> bool:
        if not self._node.writable.isdisjoint(self._state.leftovers):
            self._open = None
            return True
        there = {*self._transactions.by_ttid, *self._transactions.settled}
        self._open = there if self._open is None else self._open & there
        return bool(self._open)

    def slice(self, amount: int) -> None:
        node = self._node
        part = node.placement, self._state.leftovers, amount
        try:
            if self._after is not None:
                self._after = node.engine.remove_records(self._after, *part)
            else:
                self._start = node.engine.remove_transactions(self._start, *part)
        except BrokenData as error:
            self._conditions.broken(error)      # the data is harmless, and stays until a restart
            self.stop()
        else:
            if self._start is None:
                self._end_pass()
        node.lazily()

    def _end_pass(self) -> None:
        node = self._node
        self.stop()
        if self._last:
            node.log('%s removed', rows_text(self._state.leftovers))
            self._state.put(leftovers=())
        else:
            node.set_timer(LEFTOVERS, node.now + WAIT)

"""Cells that a change takes away, and that stay for a while, as FEEDING.

    written    a transaction is open that may have written to them, and not to the new cells
    compared   they are in partitions that are compared with a copy that the operator has named
    needed     they may have what no other one has any more (last_copies.py)
"""
from ....cluster.table.partition_table import PartitionTable
from ....protocol.types import CellState, TableKey
from ...members import Members
from ...past_cells import BEFORE_ALL
from ...tables import Tables
from ..checks.checking import Checking
from ..commit.blocking_clients import BlockingClients
from .last_copies import LastCopies


class KeptCells:

    def __init__(self, members: Members, tables: Tables, checking: Checking,
                 last_copies: LastCopies, blocking: BlockingClients) -> None:
        self._members, self._tables, self._checking = members, tables, checking
        self._last_copies, self._blocking = last_copies, blocking
        self._latest = tables.in_force.key  # of the table that was seen last
        # For transactions that are routed by this table, or an older one; None: there are none.
        self._routed: TableKey | None = BEFORE_ALL
        self._others = True                 # some stay for another reason
        self._due = False                   # that reason may have changed
        self.unread: list[int] = []       # partitions in which they stay until the others were read

    def oldest(self) -> TableKey:
        """Return the key of the oldest table with which a transaction may be routed."""
        return min([peer.data.taken for peer in self._members.clients.values()],
                   default=self._latest)

    def table_changed(self) -> None:
        self._latest = self._tables.in_force.key

    def request_review(self) -> None:
        """Request a review: partitions may have been compared or repaired."""
        self._due = self._others

    def may_go(self) -> bool:
        return self._due or self._routed is not None and self._routed < self.oldest()

    def begin(self) -> None:
        """Reset the reasons for keeping cells; `keep` determines them again."""
        self._routed, self._others, self._due = None, False, False

    def waits_for(self) -> TableKey:
        """Return the table that clients must have taken before moved partitions are removed."""
        # A change that was only a dry run, or was refused, keeps nothing there.
        if self._routed is None or not any(
                CellState.FEEDING in cells.values() for cells in self._tables.in_force.rows):
            return BEFORE_ALL
        return self._routed._replace(ptid=self._routed.ptid + 1)

    def keep(self, before: PartitionTable, table: PartitionTable) -> PartitionTable:
        """Return the successor of `table` that restores the cells of `before` that must stay, or
        `table` itself if there are none."""
        all_cells, oldest = list(table.rows), self.oldest()
        present, past = self._tables.in_force.readable, self._tables.past
        held = self._checking.held_rows()
        kept, self.unread = self._last_copies.kept(before, table)
        for partition, cells in enumerate(table.rows):
            gone = [id for id in before.readable[partition] if id not in cells]
            # A client that cannot reach the other cell does not write to it before it is read.
            late = gone and any(id not in present[partition]
                                or not past.was_readable(partition, id, oldest)
                                for id in table.readable[partition])
            if late:
                self._routed = oldest
                self._blocking.watch()
            if gone and partition in held or partition in kept:
                self._others = True
            if late or partition in held:
                cells = cells | dict.fromkeys(gone, CellState.FEEDING)
            if partition in kept:
                cells = kept[partition] | cells
            all_cells[partition] = cells
        return table if all_cells == table.rows else table.with_rebuild(before.rebuild, all_cells)

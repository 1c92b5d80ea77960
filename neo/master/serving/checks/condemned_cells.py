"""What happens to a wrong cell, and to all cells that may have replicated from it
(docs/design/copies.md)."""
from collections.abc import Collection

from ....cluster.table.partition_table import PartitionTable
from ....protocol.types import CellState
from ...tables import Cell


class Untouched:
    """Out-of-date cells that have replicated nothing since they were last readable, because their
    storages have been absent."""

    def __init__(self, table: PartitionTable) -> None:
        self._table = table
        self._cells: set[Cell] = set()

    def table_changed(self, table: PartitionTable, present: Collection[str]) -> None:
        """Update after a table commit or a newly ready storage; `present` are those connected."""
        left = {(partition, id) for id, partitions in table.out_of_date.items()
                for partition in partitions
                if id in self._table.readable[partition]}
        self._cells = {(partition, id) for partition, id in self._cells | left if id not in present}
        self._table = table

    def __contains__(self, cell: Cell) -> bool:
        return cell in self._cells


def condemned(table: PartitionTable, present: Collection[str], partition: int, bad: Collection[str],
              good: Collection[str], untouched: Untouched) -> list[Cell]:
    """Return the cells that must no longer be read or written: the `bad` ones, and all others not
    found `good`, which may have replicated from them.  A good one must be `present`."""
    if not any(id in table.readable[partition] and id in present for id in good):
        return []
    return [(partition, id) for id, state in table.rows[partition].items()
            if state != CellState.CORRUPTED and id not in good
            and (id in bad or (partition, id) not in untouched)]

"""Cells to be removed, and whether the remaining copies were verified (docs/design/copies.md).

    take       a tweak or a drop removes a cell that was complete: it may have the last intact copy
               of a record whose corruption or loss elsewhere is still undetected
    read       that is known once the copies were compared, or once a new copy has replicated the
               whole partition from the only readable one, unless `rebuild-after` removes the cell
    go         the next table is without it, unless it is needed (last_copies.py), or all that were
               read go as well

An out-of-date cell that catches up becomes FEEDING, and is compared like the readable ones.  One
that cannot catch up is removed once the others are verified.
"""
from collections.abc import Collection, Iterable
from typing import Any

from ....cluster.table.partition_table import READABLE, PartitionTable
from ....protocol.types import CellState
from ...tables import Cell, Tables


def taken(wanted: PartitionTable, table: PartitionTable) -> set[Cell]:
    """Return the unreadable cells that `table` has and `wanted` does not."""
    return {(partition, id) for partition, cells in enumerate(table.rows)
            for id, state in cells.items()
            if state not in READABLE and id not in wanted.rows[partition]}


class Departures:
    """Lasts one term: the next primary verifies the copies again, and keeps out-of-date cells."""

    def __init__(self, tables: Tables) -> None:
        self._tables = tables
        self._taken: set[Cell] = set()      # unreadable, and no longer wanted
        # {partition that is losing a cell: the storages whose copies were found equal}
        self._read: dict[int, set[str]] = {}
        # {partition with an out-of-date cell: the storages that it may have replicated from}
        self._sources: dict[int, set[str]] = {}
        self._replaced: set[str] = set()    # storages that lose all their cells at once, later
        self.by_policy: set[int] = set()    # partitions with their cells, or with stand-ins
        self.table_changed()

    def tweaked(self, taken: set[Cell]) -> None:
        """Mark exactly these cells for removal."""
        self._taken = taken

    def kept(self, taken: set[Cell]) -> None:
        """Mark these cells for removal too: the storages that they were to replace are staying."""
        self._taken |= taken

    def table_changed(self) -> None:
        table = self._tables.in_force
        self._replaced = {replacement.old for replacement in table.rebuild.replacements}
        self.by_policy = {stand_in.row for stand_in in table.rebuild.stand_ins}.union(
            *map(table.rows_of, self._replaced))
        self._taken = {(partition, id) for partition, id in self._taken
                       if table.rows[partition].get(id, CellState.UP_TO_DATE) not in READABLE}
        self._read = {partition: ids.intersection(table.rows[partition])
                      for partition, ids in self._read.items() if self.is_left(table, partition)}
        self._sources = {partition: {*self._sources.get(partition, ()), *table.readable[partition]}
                         for partitions in table.out_of_date.values() for partition in partitions}

    def out_of_date(self, table: PartitionTable) -> set[Cell]:
        """Return the cells that are to be removed before they have caught up."""
        return self._taken | {(partition, id) for id in table.leaving
                              for partition in table.out_of_date.get(id, ())}

    def is_left(self, table: PartitionTable, partition: int) -> bool:
        """Return whether a cell of this partition is to be removed."""
        return any(state == CellState.FEEDING or id in table.leaving
                   or (partition, id) in self._taken or id in self._replaced
                   for id, state in table.rows[partition].items())

    def filled(self, cells: Iterable[Cell]) -> None:
        """Count each new cell as equal to its source, if it can have had only one."""
        for partition, id in cells:
            sources = self._sources.get(partition, set())
            is_copied = self._tables.past.is_copied(partition, id)
            if is_copied and len(sources) == 1 and partition not in self.by_policy:
                self.compared(partition, {id, *sources})

    def compared(self, partition: int, ids: Collection[str]) -> None:
        if self.is_left(self._tables.newest, partition):
            equal = self._read.setdefault(partition, set())
            if equal.isdisjoint(ids):
                equal.clear()           # nothing shows that the two groups are equal
            equal.update(ids)

    def differ(self, partition: int) -> None:
        """Keep all copies until the partition is verified again: some are being replaced."""
        self._read.pop(partition, None)

    def were_read(self, partition: int, cells: dict[str, Any]) -> bool:
        return any(cells.get(id) in READABLE for id in self._read.get(partition, ()))

    def was_compared(self, partition: int, id: str) -> bool:
        return id in self._read.get(partition, ())

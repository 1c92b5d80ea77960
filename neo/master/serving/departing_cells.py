"""Cells that are to go, and whether the copies that stay were read since (docs/design/copies.md).

    take       a tweak or a drop has no use for a cell that had all: it may have the last whole copy
               of a record that is broken elsewhere, and nobody may know that
    read       what is broken is known once a new copy was filled with the whole row, or once the
               copies were compared, if none is made
    go         the next table is without it, unless it is needed (last_copies.py), or all that were
               read go as well

One that is out of date may go before it has caught up.  If it is there before the others were read,
it feeds, as those do that could be read.
"""
from collections.abc import Iterable
from typing import Any

from ...cluster.partition_table import READABLE, PartitionTable
from ...protocol.types import CellState
from ..tables import Cell, Tables


def taken(wanted: PartitionTable, table: PartitionTable) -> set[Cell]:
    """Cells that can't be read, and that `table` has, and `wanted` has not."""
    return {(row, id) for row, cells in enumerate(table.rows) for id, state in cells.items()
            if state not in READABLE and id not in wanted.rows[row]}


class Departures:
    """Of one term: another primary reads what this one has read, and keeps what is out of date."""

    def __init__(self, tables: Tables) -> None:
        self._tables = tables
        self._taken: set[Cell] = set()      # can't be read, and nobody wants them
        # {row from which something is to go: ids of storages whose copies were read}
        self._read: dict[int, set[str]] = {}

    def tweaked(self, taken: set[Cell]) -> None:
        """These are to go, and no others."""
        self._taken = taken

    def kept(self, taken: set[Cell]) -> None:
        """These are to go as well: the storages stay for which they were copied."""
        self._taken |= taken

    def table_changed(self) -> None:
        table = self._tables.in_force
        self._taken = {(row, id) for row, id in self._taken
                       if table.rows[row].get(id, CellState.UP_TO_DATE) not in READABLE}
        self._read = {row: ids for row, ids in self._read.items() if self.is_left(table, row)}

    def out_of_date(self, table: PartitionTable) -> set[Cell]:
        """Those that are to go before they have caught up."""
        return self._taken | {(row, id) for id in table.leaving
                              for row in table.out_of_date.get(id, ())}

    def is_left(self, table: PartitionTable, row: int) -> bool:
        """Is something to go from this row?"""
        return any(state == CellState.FEEDING or id in table.leaving or (row, id) in self._taken
                   for id, state in table.rows[row].items())

    def filled(self, cells: Iterable[Cell]) -> None:
        """A new one has all that others have, or names what is broken there."""
        for row, id in cells:
            if self._tables.past.is_copied(row, id):
                self.compared(row, [id])

    def compared(self, row: int, ids: Iterable[str]) -> None:
        if self.is_left(self._tables.newest, row):
            self._read.setdefault(row, set()).update(ids)

    def differ(self, row: int) -> None:
        """Some copies are made anew: the others stay until the row was read once more."""
        self._read.pop(row, None)

    def were_read(self, row: int, cells: dict[str, Any]) -> bool:
        """Was one of these `cells` of the row, which stay?"""
        return any(cells.get(id) in READABLE for id in self._read.get(row, ()))

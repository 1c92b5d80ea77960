"""Since when each cell has been readable and writable.

A transaction is routed with the table that was committed at its first write, however many tables
follow.  What matters is whether each current cell has been there ever since, which takes one entry
per changed cell and none per table.
"""
from ..cluster.table.partition_table import PartitionTable
from ..protocol.types import TableKey

Cell = tuple[int, str]                  # partition, storage
BEFORE_ALL = TableKey(0, 0)


class PastCells:

    def __init__(self) -> None:
        # {cell: key of the last table in which it could not be read, or not be written}
        self._unreadable: dict[Cell, TableKey] = {}
        self._absent: dict[Cell, TableKey] = {}
        self._new: set[Cell] = set()    # never readable since they were added

    def changed(self, former: PartitionTable, table: PartitionTable) -> None:
        for known, before, now in ((self._unreadable, former.readable, table.readable),
                                   (self._absent, former.writable, table.writable)):
            for partition, (old, new) in enumerate(zip(before, now)):
                if old != new:
                    known.update(((partition, id), former.key) for id in new if id not in old)
        for partition, (there, cells) in enumerate(zip(former.rows, table.rows)):
            if there != cells:
                self._new.update((partition, id) for id in cells if id not in there)
                self._new.difference_update((partition, id) for id in there.keys() | cells.keys()
                                            if id in table.readable[partition] or id not in cells)

    def was_given(self, partition: int, storage: str, key: TableKey) -> bool:
        """Return whether this writable cell received all writes routed since table `key`."""
        return self._absent.get((partition, storage), BEFORE_ALL) < key

    def was_readable(self, partition: int, storage: str, key: TableKey) -> bool:
        """Return whether this readable cell was readable in table `key` and all later ones."""
        return self._unreadable.get((partition, storage), BEFORE_ALL) < key

    def is_copied(self, partition: int, storage: str) -> bool:
        """Return whether this cell is known to have been replicated since it was last absent."""
        cell = partition, storage
        return self._unreadable.get(cell, BEFORE_ALL) < self._absent.get(cell, BEFORE_ALL)

    def is_new(self, partition: int, storage: str) -> bool:
        """Return whether this cell has never been readable, and so has no data of its own."""
        return (partition, storage) in self._new

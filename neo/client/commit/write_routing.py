"""Where transactions write (docs/architecture.md, "Life of a transaction"; reads: failover.py)."""
from collections.abc import Callable

from ...cluster.table.partition_table import PartitionTable


class Routing:
    """The storages that new transactions write to.  A transaction keeps one Routing from begin to
    end, so that no storage receives only a part of it.

    `cells[partition]` are the storages with a readable cell, and those with an out-of-date cell for
    which `takes(storage)` is true.  `outdated` are all storages with an out-of-date cell, and
    `blind` those of them that are written to.  A storage's vote covers all of its cells, so a
    storage that is readable in any partition is written to in all."""

    __slots__ = 'table', 'cells', 'outdated', 'blind'

    def __init__(self, table: PartitionTable, takes: Callable[[str], bool],
                 outdated: frozenset[str] | None = None) -> None:
        self.table = table
        self.outdated = _outdated(table) if outdated is None else outdated
        self.blind = frozenset(filter(takes, self.outdated)).union(
            self.outdated.intersection(table.readers()))
        self.cells = table.readable if not self.blind else [
            tuple([id for id in writable if id in readable or id in self.blind])
            for readable, writable in zip(table.readable, table.writable)]

    def renewed(self, takes: Callable[[str], bool]) -> 'Routing':
        """Return the routing for the same table, after the reachable storages have changed."""
        return Routing(self.table, takes, self.outdated) if self.outdated else self


def _outdated(table: PartitionTable) -> frozenset[str]:
    return frozenset(id for readable, writable in zip(table.readable, table.writable)
                     if len(writable) > len(readable) for id in writable if id not in readable)

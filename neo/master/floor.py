"""The primary's part in the floor of two copies (docs/design/floor.md)."""
import logging
from collections.abc import Collection

from ..cluster.nodes.node import Node
from ..cluster.notes.declared import EXPOSED_COMMITS, LIFTED_FLOOR, ExposedCommit
from ..cluster.table.floor import (FLOOR, below_floor, floor_of, has_floor, missing_storages,
                                   note_of, waiting_partitions, waiting_text)
from ..cluster.table.partition_table import PartitionTable
from ..protocol.limits import NOTE_NUMBERS
from ..protocol.types import Floor, Unfinished
from .notes import Notes
from .starting.in_doubt import tid_of
from .status import SERVING
from .tables import Tables

COMPLETE = ExposedCommit(0, 0, 0)


def exposed_commits(notes: Notes) -> list[ExposedCommit] | None:
    """Return all that the second copies may lack since the floor was reached; None: unknown."""
    records = notes.read(EXPOSED_COMMITS)
    return records[1:] if records[:1] == [COMPLETE] else None


class FloorKeeper:
    """Its attributes describe the committed table."""

    def __init__(self, node: Node, tables: Tables, notes: Notes) -> None:
        self._node = node
        self._tables = tables
        self._notes = notes
        self.current: Floor | None = None
        self.below: frozenset[int] = frozenset()        # partitions with one readable copy
        self.waiting: frozenset[int] = frozenset()      # those whose commits wait
        # By partition below the floor: its last readable copies before that, if they are known.
        self._last_copies: dict[int, Collection[str]] = {}
        tables.before_write = self._before_write

    def table_committed(self) -> None:
        """Call this for every table, also in a recovery: its first one may have three copies."""
        table = self._tables.in_force
        floor = floor_of(table, self._notes.first(LIFTED_FLOOR))
        below = frozenset(below_floor(table, floor))
        if floor is not None:
            self._notes.put(LIFTED_FLOOR, *note_of(table, floor.lifted))
            # A recovery may keep a transaction that is on one disk.  No commit may build on it.
            is_recovering = self._node.phase not in SERVING
            held_all = self.current is not None and self.current.holds_all
            floor = floor._replace(holds_all=bool(below) and (is_recovering or held_all))
        if self._node.phase not in SERVING:
            self._last_copies = {}      # another primary may have changed the table since
        self._review_exposed(floor, below)
        if below and not self.below:
            self._node.log('%s', waiting_text(table, floor), level=logging.WARNING)
        elif self.below and not below:
            self._node.log('commits no longer wait for a second copy')
        self.current = floor
        self.below = below
        self.waiting = waiting_partitions(table, floor)

    def _review_exposed(self, floor: Floor | None, below: Collection[int]) -> None:
        self._last_copies = {partition: self._copies_before(partition) for partition in below}
        if floor is None:
            self._notes.put(EXPOSED_COMMITS)
        elif not below:
            self._notes.put(EXPOSED_COMMITS, COMPLETE)
        self._guard_last_copies(self._tables.newest)

    def _copies_before(self, partition: int) -> Collection[str]:
        """Return the storages among which this partition has had its last second copy."""
        before = self._tables.replaced or self._tables.in_force
        if len(before.readable[partition]) >= FLOOR:
            return before.readable[partition]
        return self._last_copies.get(partition, before.rows[partition])

    def _before_write(self, table: PartitionTable) -> None:
        if self._node.phase in SERVING:
            self._guard_last_copies(table)

    def _guard_last_copies(self, table: PartitionTable) -> None:
        """Void the note before a table drops a second copy: an older one would look whole."""
        if any(id not in table.rows[partition]
               for partition, ids in self._last_copies.items() for id in ids):
            self._notes.put(EXPOSED_COMMITS)

    def expose(self, keep: Collection[Unfinished], told: Collection[int]) -> None:
        """Note the transactions that a recovery is about to unlock.  `told` has the last tids that
        the storages have unlocked."""
        known = exposed_commits(self._notes)
        if known is None or not self.below:
            return
        tids = {*told, *map(tid_of, keep)}
        # Only the first recovery knows the predecessor: an unlock overwrites its watermarks.
        predecessors = {commit.tid: commit.previous for commit in known}
        records = set(known)
        for transaction in keep:
            first = transaction.first or 0
            previous = max([tid for tid in tids if tid < first], default=0)
            records.update(ExposedCommit(first, predecessors.get(first, previous), partition)
                           for partition in self.below.intersection(transaction.rows))
        if (len(records) + 1) * len(COMPLETE) > NOTE_NUMBERS:
            self._notes.put(EXPOSED_COMMITS)
        else:
            self._notes.put(EXPOSED_COMMITS, COMPLETE, *sorted(records))
        self._notes.send(EXPOSED_COMMITS)       # an earlier primary may have reached only some

    def prepare_replicas(self, table: PartitionTable) -> None:
        """Call this before a table with another number of replicas is sent.  The storages sync the
        note with it, so a cluster that grows never waits for copies that it has not had."""
        if has_floor(table) and not has_floor(self._tables.newest):
            self._notes.put(LIFTED_FLOOR, *note_of(table, range(table.partitions)))

    def awaits(self, id: str) -> bool:
        """Return whether commits wait until this storage, which serves none, has caught up."""
        table = self._tables.newest
        return (self.current is not None and id not in table.readers()
                and id in missing_storages(table, self.current))

    def allows(self, table: PartitionTable) -> bool:
        """Return whether this table takes no further partition below the floor."""
        return set(below_floor(table, self.current)) <= set(
            below_floor(self._tables.newest, self.current))

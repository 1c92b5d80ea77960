"""When each copy on this storage was last readable, and what it had then.  A forced start needs
that if the only readable copy is lost (docs/design/floor.md)."""
from collections.abc import Collection, Iterable
from typing import NamedTuple

from ...cluster.table.floor import has_floor
from ...cluster.table.partition_table import PartitionTable
from ...protocol.types import LastRead, TableKey, Unfinished
from ..base import StorageBase

LAST_READ = 'last_read'         # a named value outside State: older releases ignore it


class End(NamedTuple):
    key: TableKey               # of the last table in which the copy was readable
    tid: int                    # it has all transactions up to this one, locked or unlocked;
                                # 0 if it is being replicated from scratch


NEVER = End(TableKey(0, 0), 0)


class ReadableUntil:
    """A copy has no End if it was found wrong, or if an older release has had it."""

    def __init__(self, node: StorageBase) -> None:
        self._node = node
        self._ends: dict[int, End] = {}         # by partition
        key, groups = node.engine.get(LAST_READ) or ((), ())
        # An older release may have changed the copies if the table is another one.
        if groups and tuple(key) == node.state.in_force[:2]:
            self._ends = {partition: End(TableKey(term, ptid), tid)
                          for term, ptid, tid, partitions in groups for partition in partitions}

    def table_committed(self, before: PartitionTable | None, table: PartitionTable,
                        complete: dict[int, int]) -> None:
        """`complete` has the watermark of each out-of-date partition; 0 if it was reset."""
        ends = {}
        for partition, tid in complete.items() if before and has_floor(table) else ():
            assert before is not None
            end = self._ends.get(partition)
            if self._node.id not in before.rows[partition]:
                end = NEVER
            elif self._node.id in before.readable[partition]:
                end = self._end(before, tid)
            if end is not None:
                ends[partition] = end if tid else end._replace(tid=0)
        if ends or self._ends:
            self._ends = ends
            self._save()

    def _end(self, table: PartitionTable, complete: int) -> End:
        """A storage locks in the order of tids, so it lacks nothing below a locked transaction."""
        return End(table.key, max([complete, *[txn.tid for txn in self._node.engine.locked()]]))

    def last_tid(self, partition: int) -> int:
        return self._ends.get(partition, NEVER).tid

    def resolve(self, keep: Collection[Unfinished], complete: dict[int, int]) -> None:
        """Call this before all locked transactions but these are dropped."""
        kept = {transaction.ttid for transaction in keep}
        locked = self._node.engine.locked()
        dropped = min([txn.first for txn in locked if txn.ttid not in kept], default=None)
        if dropped is None or not self._ends:
            return
        left = max([txn.tid for txn in locked if txn.tid < dropped], default=0)
        for partition, end in self._ends.items():
            if end.tid >= dropped:
                self._ends[partition] = end._replace(tid=max(left, complete.get(partition, 0)))
        self._save()

    def report(self, table: PartitionTable, readable: Iterable[int],
               complete: int) -> tuple[LastRead, ...]:
        """`readable` are the partitions that are complete up to that tid by the committed table."""
        if not has_floor(table):
            return ()
        return _grouped(self._ends | dict.fromkeys(readable, self._end(table, complete)))

    def _save(self) -> None:
        key = self._node.state.in_force[:2]
        self._node.engine.put(LAST_READ, (key, tuple(map(tuple, _grouped(self._ends)))))


def _grouped(ends: dict[int, End]) -> tuple[LastRead, ...]:
    groups: dict[End, list[int]] = {}
    for partition, end in sorted(ends.items()):
        groups.setdefault(end, []).append(partition)
    return tuple(LastRead(*end.key, end.tid, tuple(partitions))
                 for end, partitions in groups.items())

"""Up to which tid each out-of-date partition is complete here, and what is left to replicate."""
from collections.abc import Callable, Collection, Iterable
from typing import NamedTuple

from ...cluster.table.partition_table import PartitionTable
from ...protocol.types import MAX_TID, NO_PACK, CellState, Copies, Pack, RowTid, Table
from ..base import StorageBase
from .last_read import ReadableUntil

CONFIRMED = 'confirmed'         # (timeline, tid); outside State: older releases ignore it

IsPacked = Callable[[int, Pack], bool]          # is this partition packed by this pack?


class Behind(NamedTuple):
    """A partition that has missed a pack, and is not purged yet."""
    since: int                  # it may have objects that were deleted above this tid
    position: int               # it lacks nothing up to this tid


class Cells:
    """`complete` is {partition: tid}, and durable.  A readable partition is in it only if the table
    is mistaken, which the primary corrects before it serves.

    A partition in `behind` is complete up to 0, so that neither a forced start nor an older release
    takes it for a copy.  Only replication uses its position."""

    def __init__(self, node: StorageBase) -> None:
        self._node, self._state = node, node.state
        self.complete = {partition: tid
                         for tid, partitions in node.state.cells for partition in partitions}
        # An older release may have changed them if `complete` or the table is different.
        key, groups = node.state.behind
        self.behind = {partition: Behind(since, position) for since, position, partitions in groups
                       for partition in partitions
                       if self.complete.get(partition) == 0 and key == node.state.in_force[:2]}
        self._confirmed: tuple[bytes | None, int] = node.engine.get(CONFIRMED) or (None, 0)
        self.readable_until = ReadableUntil(node)
        # By partition, in this term: the ranges of tids to replicate, both ends inclusive …
        self.orders: dict[int, list[tuple[int, int]]] = {}
        self.copied: dict[int, int] = {}        # … and the last tid, once all have arrived

    def positions(self) -> dict[int, int]:
        """Return the tid above which replication resumes, for each out-of-date partition."""
        return self.complete | {partition: behind.position
                                for partition, behind in self.behind.items()}

    def current(self) -> set[int]:
        """Return the out-of-date partitions that have the current revision of each object."""
        return self.copied.keys() - self.behind.keys()

    def table_written(self, table: Table) -> None:
        """Record, with the table, which partitions must be replicated from scratch: this storage
        may never learn that the table was committed."""
        corrupted = {partition for partition, cells in enumerate(table.rows)
                     if (self._node.id, CellState.CORRUPTED) in cells}
        if not corrupted <= set(self._state.corrupted):
            self._state.put(corrupted=tuple(sorted(corrupted.union(self._state.corrupted))))

    def table_committed(self, before: PartitionTable | None, table: PartitionTable,
                        is_replaced: bool, is_packed: IsPacked) -> None:
        """Set the watermarks.  A partition that was readable in the previous table, and no longer
        is, is complete up to what this storage had when the cluster continued without it.

        A storage that `is_replaced` keeps its watermarks with its data, since it may take its place
        back: replicating from scratch would remove a record that the source has lost."""
        node, id = self._node, self._node.id
        out_of_date = table.out_of_date.get(id, ())
        if is_replaced and before is not None and id not in table.storages():
            out_of_date = sorted({*self.complete, *before.rows_of(id)})
        # Forced starts since the previous table have removed everything above this tid.
        forced = [cut for cut in table.cuts if cut.kept and (
            before is None or cut not in before.cuts)]
        removed = min([cut.tid for cut in forced], default=MAX_TID)
        self._doubt(before, table, removed)
        if forced:
            # A whole copy must not lack its locked transactions if that start is interrupted.
            self.complete |= {partition: max(tid, self.readable_until.last_tid(partition))
                              for partition, tid in self.complete.items()
                              if id in table.readable[partition]}
        complete = self._incomplete(before, table, removed)
        if removed < MAX_TID:
            # Where the last transaction was removed, nothing else may go missing unnoticed.
            node.engine.raise_told([
                RowTid(partition, self.complete.get(partition, removed))
                for partition, storages in enumerate(table.readable)
                if id in storages and partition not in complete])
        corrupted = set(self._state.corrupted)
        was_behind = bool(self.behind)
        self.behind = {partition: self.behind[partition] for partition in out_of_date
                       if partition in self.behind and partition not in corrupted}
        for partition in out_of_date:
            if partition in corrupted:
                complete[partition] = 0
                corrupted.discard(partition)
                self.unclaim([partition])
            elif partition in self.complete:
                complete[partition] = self.complete[partition]
            elif before is not None and id in before.readable[partition]:
                complete[partition] = self._last_known(before)
            else:
                complete[partition] = 0
        complete = self._as_packed(before, table, out_of_date, complete, is_packed)
        self.readable_until.table_committed(before, table, {
            partition: complete[partition] for partition in out_of_date})
        if complete != self.complete:
            self.complete = complete
            self._save()
            self.unclaim(set(self._state.claimed).difference(complete))
        elif was_behind:
            self._save()
        if table.key == self._state.table_key:
            corrupted.intersection_update(table.corrupted.get(id, ()))
        if len(corrupted) < len(self._state.corrupted):
            self._state.put(corrupted=tuple(sorted(corrupted)))

    def _doubt(self, before: PartitionTable | None, table: PartitionTable, removed: int) -> None:
        """Remember how far suspect copies reached.  A copy that was found wrong, or may stem from
        one, is replicated from scratch, and meanwhile keeps its later data.  A forced start may
        accept it as it is if there is no other."""
        id, previous = self._node.id, dict(self._state.doubted)
        if removed < MAX_TID:
            self.complete |= {partition: max(tid, self.complete.get(partition, 0))
                              for partition, tid in previous.items()
                              if id in table.readable[partition]}
        doubted = dict(previous)
        for partition in {*self._state.corrupted, *table.corrupted.get(id, ())}:
            if partition in self.complete:
                doubted[partition] = max(self.complete[partition], previous.get(partition, 0))
            elif before is not None and id in before.readable[partition]:
                doubted[partition] = self._last_known(before)
        doubted = {partition: tid for partition, tid in doubted.items()
                   if id in table.rows[partition] and id not in table.readable[partition]}
        if doubted != previous:
            self._state.put(doubted=tuple(sorted(doubted.items())))

    def _as_packed(self, before: PartitionTable | None, table: PartitionTable,
                   out_of_date: Collection[int], complete: dict[int, int],
                   is_packed: IsPacked) -> dict[int, int]:
        """Reset watermarks below the pack: until it is purged, such a partition may have objects
        that other copies have removed.  Replicate unpacked partitions from scratch if the records
        that mark objects as collected may have been truncated."""
        pack = table.last_pack
        # Locked transactions will be replicated again, from a source that has packed them.
        if pack != self._state.cells_packed or any(
                txn.first <= pack.tid for txn in self._node.engine.locked()):
            self.behind |= {partition: Behind(complete[partition], complete[partition])
                            for partition in out_of_date if 0 < complete[partition] < pack.tid}
            complete = {partition: tid if tid >= pack.tid else 0
                        for partition, tid in complete.items()}
            self._state.put(cells_packed=pack)
        new_cuts = (cut for cut in table.cuts if before is None or cut not in before.cuts)
        if pack != NO_PACK and any(cut.tid < cut.last for cut in new_cuts):
            complete = {partition: tid if is_packed(partition, pack) else 0
                        for partition, tid in complete.items()}
            self.behind = {}
        return complete

    def _incomplete(self, before: PartitionTable | None, table: PartitionTable,
                    removed: int) -> dict[int, int]:
        """Return the watermarks of partitions that the table calls readable, but that never caught
        up here: the disk was restored from an old copy.  It may lack what is above `removed`."""
        id = self._node.id
        found = {}
        for partition, readable in enumerate(table.readable):
            if id not in readable or partition in self._state.claimed:
                continue
            was_unreadable = partition in self.complete or (
                before is not None and id not in before.readable[partition])
            if was_unreadable and self.complete.get(partition, 0) < removed:
                found[partition] = self.complete.get(partition, 0)
        return found

    def _last_known(self, table: PartitionTable) -> int:
        """Return the tid up to which all that `table` makes readable here is complete.

        No tid is acknowledged before every lower one is locked on all its storages, so only locked,
        unacknowledged ones are in doubt.  For other partitions, the acknowledged tids may have come
        from other storages, and prove nothing."""
        engine, id = self._node.engine, self._node.id
        told = max([mark.tid for mark in engine.told()
                    if id in table.readable[mark.row] and mark.row not in self.complete], default=0)
        told = max(told, self._recorded_tid())
        locked = min([txn.first for txn in engine.locked()], default=told + 1)
        return min(told, locked - 1)

    def confirm(self, acknowledged: int) -> None:
        """Record up to where all partitions are complete, given that all up to this tid is
        acknowledged.  The committed table must be known here."""
        tid = min([acknowledged, *self.complete.values()])
        if tid > self._recorded_tid():
            self._confirmed = self._state.history, tid
            self._node.engine.put(CONFIRMED, self._confirmed)

    def confirmed(self) -> int:
        """Return the tid up to which a forced start can use every partition."""
        return min([self._recorded_tid(), *self.complete.values()])

    def _recorded_tid(self) -> int:
        """On a later timeline, the same tid may belong to another transaction."""
        timeline, tid = self._confirmed
        return tid if timeline == self._state.history else 0

    def accept_readable(self) -> bool:
        """Drop the watermarks of readable partitions, and return whether there were any.  The
        primary serves them, so they lack nothing that was acknowledged."""
        accepted = self.complete.keys() & self._node.readable
        if accepted:
            self.complete = {partition: tid for partition, tid in self.complete.items()
                             if partition not in accepted}
            self._save()
        return bool(accepted)

    def copies(self) -> Copies:
        node, state = self._node, self._state
        watermarks = tuple(RowTid(*mark) for mark in sorted(self.complete.items()))
        if state.in_force is None:
            return Copies(0, watermarks, ())
        table = PartitionTable.unpack(state.in_force)
        lacks = [partition for partition, _ in node.engine.told()
                 if partition not in state.claimed and (
                     partition in self.complete or partition >= table.partitions
                     or node.id not in table.readable[partition])]
        last_known = self._last_known(table)
        readable = [partition for partition, ids in enumerate(table.readable)
                    if node.id in ids and partition not in self.complete]
        return Copies(last_known, watermarks, tuple(lacks),
                      tuple([RowTid(*mark) for mark in state.doubted]),
                      self.readable_until.report(table, readable, last_known))

    def claim(self, partitions: Iterable[int]) -> None:
        """Record that these are reported as up to date: a table that makes them readable may be
        committed before this storage learns of it."""
        self._state.put(claimed=tuple(sorted({*self._state.claimed, *partitions})))

    def unclaim(self, partitions: Collection[int]) -> None:
        left = set(self._state.claimed).difference(partitions)
        if len(left) < len(self._state.claimed):
            self._state.put(claimed=tuple(sorted(left)))

    def lower_to(self, tid: int) -> None:
        """Note that everything above `tid` is truncated."""
        self._state.put(doubted=tuple([(partition, min(had, tid))
                                       for partition, had in self._state.doubted]))
        if any(position > tid for position in self.positions().values()):
            self.behind = {partition: Behind(min(since, tid), min(position, tid))
                           for partition, (since, position) in self.behind.items()}
            self.complete = {partition: min(complete, tid)
                             for partition, complete in self.complete.items()}
            self._save()

    def raise_to(self, partitions: Iterable[int], tid: int) -> None:
        for partition in partitions:
            if partition in self.behind:
                self.behind[partition] = Behind(self.behind[partition].since, tid)
            else:
                self.complete[partition] = tid
        self._save()

    def purged(self, partitions: Iterable[int]) -> None:
        self.complete |= {partition: self.behind.pop(partition).position for partition in partitions
                          if partition in self.behind}
        self._save()

    def _save(self) -> None:
        groups: dict[int, list[int]] = {}
        for partition, tid in self.complete.items():
            groups.setdefault(tid, []).append(partition)
        self._state.put(cells=tuple((tid, tuple(group)) for tid, group in groups.items()))
        behind: dict[Behind, list[int]] = {}
        for partition, progress in self.behind.items():
            behind.setdefault(progress, []).append(partition)
        if behind or self._state.behind[1]:
            self._state.put(behind=(self._state.in_force[:2], tuple(
                (*progress, tuple(group)) for progress, group in behind.items())))

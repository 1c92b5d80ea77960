"""What the floor proves about out-of-date copies in a forced start (docs/design/floor.md).

If the floor applies to a partition and only one of its storages is missing, each acknowledged
commit is on a connected disk.  The copy that became out of date last has them all.
"""
from collections.abc import Collection, Iterable

from ...cluster.ids import term_of
from ...cluster.table.floor import FLOOR, FULL, copies_needed
from ...cluster.table.partition_table import PartitionTable
from ...protocol.types import MAX_TID, CellState, Floor, Unfinished
from ..acknowledged import Tids
from .in_doubt import Now, States, last_told, locked_by, tid_of


class WholeCopies:
    """`expected` has the last tid of each partition that the masters remember."""

    def __init__(self, table: PartitionTable, floor: Floor | None, states: States,
                 expected: Tids, timeline: bytes) -> None:
        self._table = table
        self._states = states
        self._timeline = timeline
        self._needed = copies_needed(table, floor)
        reports = {id: Now(table, state) for id, state in states.items()}
        self._marks = {id: _last_tids(report) for id, report in reports.items()}
        self._dropped = {tid_of(transaction) for state in states.values()
                         for transaction in locked_by(state).values()
                         if any(self._has_dropped(id, transaction) for id in states)}
        self._marks = {id: _last_tids(report, self._dropped) for id, report in reports.items()}
        self._last = last_told([expected, *self._marks.values()])

    def extended(self, partition: int, copies: dict[str, int]) -> dict[str, int]:
        """Return how far these copies reach with their locked transactions.  `copies` has the tid
        up to which each storage knows its copy to be complete."""
        found = dict(copies)
        for id in self._candidates(partition):
            has = self._states[id].copies
            # Once it knew that it was out of date, it may have locked transactions blindly.
            limit = dict(has.locked).get(partition, 0) if partition in dict(has.filled) else MAX_TID
            if copies[id]:
                found[id] = max(copies[id], min(limit, self._last_locked(id)))
        return found

    def among(self, partition: int, copies: dict[str, int]) -> list[str]:
        """Return the storages that lack nothing of this partition, given the `extended` copies."""
        last = self._last.get(partition, 0)
        return [id for id in self._candidates(partition)
                if copies[id] and min(copies[id], self._marks[id].get(partition, 0)) >= last]

    def _has_dropped(self, id: str, transaction: Unfinished) -> bool:
        """Return whether this storage was readable after a later recovery, without the transaction.
        Then that was never committed, and clients may have been told so."""
        state = self._states[id]
        if state.in_force is None or state.history != self._timeline:
            return False
        if state.in_force.term <= term_of(transaction.ttid):
            return False
        readable = PartitionTable.unpack(state.in_force).readable
        return any(id in readable[partition]
                   and self._marks[id].get(partition, 0) < tid_of(transaction)
                   for partition in transaction.rows)

    def _candidates(self, partition: int) -> list[str]:
        cells = self._table.rows[partition]
        missing = cells.keys() - self._states.keys()
        if self._needed[partition] < FLOOR or len(cells) < FULL or len(missing) > 1:
            return []
        return [id for id, state in cells.items()
                if state == CellState.OUT_OF_DATE and id in self._states
                and self._states[id].history == self._timeline]

    def _last_locked(self, id: str) -> int:
        """Return the last tid that is locked on this storage, and may have been acknowledged.  A
        storage locks in the order of tids, so it lacks no earlier transaction."""
        last = 0
        for transaction in sorted(locked_by(self._states[id]).values(), key=tid_of):
            if tid_of(transaction) in self._dropped or not self._is_on_readable_copies(transaction):
                break
            last = tid_of(transaction)
        return last

    def _is_on_readable_copies(self, transaction: Unfinished) -> bool:
        return all(self._marks[id].get(partition, 0) >= tid_of(transaction)
                   for partition in transaction.rows for id in self._table.readable[partition]
                   if id in self._marks)


def _last_tids(storage: Now, dropped: Collection[int] = ()) -> Tids:
    """Return the last tid of each partition that a storage knows of, locked or unlocked."""
    locked: Iterable[Tids] = ({partition: tid} for partition, tid in storage.locked
                              if tid not in dropped)
    return last_told([storage.told, *locked])

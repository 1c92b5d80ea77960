"""What the floor proves about out-of-date copies in a forced start (docs/design/floor.md).

If the floor applies to a partition and only its readable copy is missing, the copy that was
readable last has every acknowledged commit.
"""
from collections.abc import Sequence

from ...cluster.notes.declared import ExposedCommit
from ...cluster.table.floor import FLOOR, copies_needed
from ...cluster.table.partition_table import PartitionTable
from ...protocol.types import MAX_TID, CellState, Floor, LastRead, Unfinished
from ..acknowledged import Tids
from .in_doubt import Now, States, last_told, locked_by, tid_of


class WholeCopies:
    """`expected` has the last tid of each partition that the masters remember.  `exposed` are the
    transactions that recoveries at the floor have kept, or None if those are unknown."""

    def __init__(self, table: PartitionTable, floor: Floor | None, states: States, expected: Tids,
                 timeline: bytes, exposed: Sequence[ExposedCommit] | None) -> None:
        self._table = table
        self._states = states
        self._exposed = exposed
        self._needed = copies_needed(table, floor)
        self._reports = {id: Now(table, state) for id, state in states.items()}
        self._told = last_told([expected, *[report.told for report in self._reports.values()]])
        self._ends = {id: {partition: end for end in state.copies.last_read
                           for partition in end.rows}
                      for id, state in states.items() if state.history == timeline}

    def extended(self, partition: int, copies: dict[str, int]) -> dict[str, int]:
        """Return the tid up to which each copy lacks nothing; MAX_TID if it is whole.  `copies` has
        the tids that the storages are sure of by themselves."""
        found = dict(copies)
        for id, end in self._last_readable(partition).items():
            if copies[id] and end.tid:
                found[id] = self._reach(partition, max(copies[id], self._own_end(id, end.tid)))
        return found

    def _last_readable(self, partition: int) -> dict[str, LastRead]:
        """Return the connected copies that were readable last, if the floor vouches for them."""
        if self._needed[partition] < FLOOR:
            return {}
        if len(self._table.readable[partition]) >= FLOOR:
            return {}                   # commits went on without the other copies
        ends = {}
        for id, state in self._table.rows[partition].items():
            if id in self._table.readable[partition]:
                continue
            if self._is_new(partition, id):
                continue
            end = self._ends.get(id, {}).get(partition)
            if end is None or state != CellState.OUT_OF_DATE:
                return {}               # this one may have been the last
            ends[id] = end
        # A storage may crash before it has recorded a table, so the tid decides a tie.
        ranks = {id: (end.term, end.ptid, end.tid) for id, end in ends.items() if end.term}
        last = max(ranks.values(), default=None)
        return {id: ends[id] for id, rank in ranks.items() if rank == last}

    def _is_new(self, partition: int, id: str) -> bool:
        """Return whether this storage has not recorded its cell yet.  Any lock would have made that
        record durable, so the copy has taken part in no commit."""
        if id not in self._ends:
            return False
        known = self._states[id].in_force
        return known is not None and all(cell.storage != id for cell in known.rows[partition])

    def _own_end(self, id: str, tid: int) -> int:
        """Lower this tid to before a locked transaction that was surely not acknowledged."""
        before = 0
        for transaction in sorted(locked_by(self._states[id]).values(), key=tid_of):
            if tid_of(transaction) <= tid and not self._is_on_readable_copies(transaction):
                return before
            before = tid_of(transaction)
        return tid

    def _is_on_readable_copies(self, transaction: Unfinished) -> bool:
        tid = tid_of(transaction)
        return all(report.told.get(partition, 0) >= tid or (partition, tid) in report.locked
                   for partition in transaction.rows for id, report in self._reports.items()
                   if id in self._table.readable[partition])

    def _reach(self, partition: int, own: int) -> int:
        """Return how far a copy that ends at `own` is complete, although other partitions have
        later commits: up to the first exposed transaction that it lacks."""
        if self._exposed is None:
            return own
        lacking = min([commit for commit in self._exposed
                       if commit.partition == partition and commit.tid > own], default=None)
        limit = MAX_TID if lacking is None else lacking.tid
        if own < self._told.get(partition, 0) < limit:
            return own                  # a disk was restored from an old copy
        return MAX_TID if lacking is None else max(own, lacking.previous)

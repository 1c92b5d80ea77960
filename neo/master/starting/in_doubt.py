"""Comparison of what the storages report when a cluster recovers: pure functions of a table and of
their answers to RequestTerm (docs/design/masters.md).

A readable cell is complete if it holds the last transaction that any storage with a readable cell
knows was acknowledged, and its own storage knows of no gap.  A cell that is behind lacks what
clients have seen: its disk was restored from an older copy, or lied about a write.
"""

from collections.abc import Iterable
from typing import NamedTuple

from ...cluster.table.partition_table import PartitionTable
from ...cluster.table.timelines import as_of_now, binding, is_removed, kept_below, made, since
from ...protocol.packets import RequestTerm
from ...protocol.types import Cut, Unfinished
from ..acknowledged import Tids

Grant = RequestTerm.Answer
States = dict[str, Grant]       # by storage


class Missing(NamedTuple):
    """An acknowledged transaction that no readable cell of a partition has."""
    row: int
    tid: int
    knows: list[str]                    # storages that know it was acknowledged; none: only masters
    holders: list[tuple[str, int]]      # storages with a cell, each with its last tid there


def locked_by(state: Grant) -> dict[int, Unfinished]:
    return {transaction.ttid: transaction for transaction in state.unfinished
            if transaction.tid is not None}


def tid_of(locked: Unfinished) -> int:
    assert locked.tid is not None
    return locked.tid


def compare(table: PartitionTable, states: States,
            acknowledged: Tids | None = None) -> tuple[list[tuple[int, str]], list[Missing]]:
    """Return the readable cells that must become out of date before anything is resolved or served,
    and what no copy has.  Storages without `states` are ignored, as is what a forced start gave up.
    `acknowledged` is the masters' own record."""
    now = {id: Now(table, states[id]) for id in table.readers() if id in states}
    told = {id: state.told for id, state in now.items()}
    kept, behind, missing = binding(table.cuts), [], []
    for partition, expected in sorted(last_told([*told.values(), acknowledged or {}]).items()):
        present = [id for id in table.readable[partition] if id in told]
        enough = kept_below(kept, expected)
        holds = {id: now[id].holds(partition, expected) for id in present}
        late = [id for id in present if holds[id] < enough and (
            partition in states[id].copies.lacks or (partition, expected) not in now[id].locked)]
        if late and len(late) == len(present):
            missing.append(Missing(
                partition, expected,
                [id for id, marks in told.items() if marks.get(partition) == expected],
                [(id, holds[id]) for id in late]))
        behind += [(partition, id) for id in late]
    return behind, missing


class Now:
    """A storage's report, mapped to the current timeline: `told` has its watermarks by partition,
    and `locked` is {(partition, tid)}."""

    def __init__(self, table: PartitionTable, state: Grant) -> None:
        def now(tid: int) -> int:
            return as_of_now(table.cuts, state.history, tid)
        copies = state.copies
        self.told = {mark.row: now(mark.tid) for mark in state.told}
        self.locked = {(partition, now(tid_of(transaction)))
                       for transaction in locked_by(state).values()
                       for partition in transaction.rows}
        self._complete, self._lacks = now(copies.complete), copies.lacks
        self._filled = {mark.row: now(mark.tid) for mark in copies.filled}

    def holds(self, partition: int, expected: int) -> int:
        """Return the tid up to which a partition is complete here; `expected` is its watermark."""
        if partition in self._lacks:
            return self._filled.get(partition, 0)
        # It missed nothing for as long as it received the commits of other partitions.
        told, complete = self.told.get(partition, 0), self._complete
        return complete if partition not in self._filled and told < complete < expected else told


def last_told(told: Iterable[Tids]) -> Tids:
    """Return the highest acknowledged tid of each partition."""
    last: Tids = {}
    for marks in told:
        for partition, tid in marks.items():
            if tid > last.get(partition, 0):
                last[partition] = tid
    return last


def last_known(table: PartitionTable, states: States) -> int:
    """Return the highest tid given in the current timeline, as far as the storages with a readable
    cell know."""
    cuts = table.cuts
    return max([cut.last for cut in binding(cuts)]
               + [as_of_now(cuts, state.history, tid) for id, state in states.items()
                  if id in table.readers()
                  for tid in [state.last_tid, *[mark.tid for mark in state.told]]], default=0)


def newest_lost_tid(cuts: tuple[Cut, ...], state: Grant, term: int, known: int) -> int:
    """Return this storage's last acknowledged tid if the cluster has lost it, otherwise 0.

    That is the case if the tid is from an earlier term and above `known`, the highest tid among the
    storages from which the current term recovered.  Such a storage must not catch up: it would keep
    transactions that no other copy has.
    """
    complete, in_force = as_of_now(cuts, state.history, state.copies.complete), state.in_force
    return complete if in_force is not None and in_force.term < term and complete > known else 0


class Locked:
    """An in-doubt transaction, locked on some storage, and its resolution.

    A `removed` one was resolved, then removed by the storages that have applied a truncation; the
    others must still learn that it was acknowledged.  A `packed` one was acknowledged, although
    storages that have run the pack may have nothing of it left.  Storages on a timeline before
    `history` never had it, but may have a removed transaction with the same tid.
    """

    def __init__(self, transaction: Unfinished, history: bytes | None, table: PartitionTable,
                 states: States, has: dict[str, set[int]], cuts: tuple[Cut, ...]) -> None:
        self.transaction, self._since = transaction, since(table.cuts, history)
        before = made(table.cuts, history)
        self.removed = is_removed([cut for cut in cuts if cut in self._since], transaction.tid)
        self.packed = transaction.tid <= table.last_pack.last and not any(
            cut.tid < transaction.tid and table.last_pack.tid <= cut.packed
            for cut in before if cut.term)
        self.cells = {id for partition in transaction.rows for id in table.readable[partition]
                      if id in has}
        self.having = {id for id in self.cells if transaction.ttid in has[id]}
        self._is_open = any(transaction.ttid in has[id] for id in table.readers() if id in has)
        self._former = {id for id in self.cells
                        if len(made(table.cuts, states[id].history)) < len(before)}

    @property
    def uncertain(self) -> set[str]:
        """Return the storages that may have unlocked it, which would mean it was acknowledged.  If
        it is locked only on storages without readable cells, all others have resolved it, and its
        tid may have been reused since."""
        if self.removed or not self._is_open:
            return set()
        return self.cells - self.having - self._former

    def is_kept(self, found: set[str], table: PartitionTable) -> bool:
        """Return whether it is committed.  `found` are the storages that have unlocked it, and
        `table` is the committed one, without the cells that are behind."""
        if self.removed:
            return bool(self.having)
        readable = {id for partition in self.transaction.rows for id in table.readable[partition]}
        return (bool(found) or self.having >= self.cells & readable
                or self.packed and bool(self.having))

    def _is_given_up(self) -> bool:
        """Return whether a start was forced with copies that lack it: all others remove it."""
        return all(is_removed([cut for cut in self._since if cut.kept], tid)
                   for tid in (self.transaction.first, self.transaction.tid))

    def lacking(self, found: set[str], table: PartitionTable) -> list[tuple[int, str]]:
        """Return the readable cells that lack it although it is kept."""
        if self.removed or self.packed or self._is_given_up():
            return []
        return [(partition, id) for partition in self.transaction.rows
                for id in table.readable[partition]
                if id in self.cells and id not in self.having and id not in found]


def all_locked(table: PartitionTable, states: States) -> list[Locked]:
    """Return the transactions that are locked on any storage, sorted by ttid."""
    has = {id: {transaction.ttid for transaction in state.unfinished}
           for id, state in states.items()}
    found: dict[int, tuple[Unfinished, bytes | None]] = {}
    for state in states.values():
        found.update((ttid, (transaction, state.history))
                     for ttid, transaction in locked_by(state).items())
    cuts = made_by_any(table, states)
    return [Locked(transaction, history, table, states, has, cuts)
            for _, (transaction, history) in sorted(found.items())]


def made_by_any(table: PartitionTable, states: States) -> tuple[Cut, ...]:
    """Return the truncations that some storage with a readable cell has applied."""
    return max([made(table.cuts, states[id].history) for id in table.readers()
                if id in states and states[id].history is not None], key=len, default=())


def contradictions(states: States) -> list[tuple[int, dict[str, Unfinished]]]:
    """Return the ttids that are reported with different tids, each with all the reports."""
    said: dict[int, dict[str, Unfinished]] = {}
    for id, state in states.items():
        for ttid, transaction in locked_by(state).items():
            said.setdefault(ttid, {})[id] = transaction
    return [(ttid, by) for ttid, by in sorted(said.items()) if len(set(by.values())) > 1]


def is_sound(state: Grant, partitions: int) -> bool:
    """Return whether all partitions that a storage reports exist in the table."""
    marked = [mark.row for mark in state.told]
    written = [partition for transaction in state.unfinished for partition in transaction.rows]
    return all(partition < partitions for partition in marked + written)

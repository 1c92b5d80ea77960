"""What storages say they have, compared when a cluster recovers: plain functions of a table and of
{storage: RequestTerm.Answer} (docs/design/masters.md).

A row is complete in a readable cell if that holds the last transaction of which any storage with a
readable cell knows that it was told, and its storage does not know that it lacks others.  A cell
that is behind lacks what clients have seen: its disk was put back to an older copy, or has lied
about what was written.
"""

from collections.abc import Iterable
from typing import NamedTuple

from ...cluster.partition_table import PartitionTable
from ...cluster.timelines import as_of_now, binding, is_removed, kept_below, made, since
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
    """{ttid: Unfinished} of what is locked there."""
    return {it.ttid: it for it in state.unfinished if it.tid is not None}


def tid_of(locked: Unfinished) -> int:
    assert locked.tid is not None
    return locked.tid


def compare(table: PartitionTable, states: States,
            acknowledged: Tids | None = None) -> tuple[list[tuple[int, str]], list[Missing]]:
    """`(behind, missing)`: the readable cells, (row, storage), that are to be out of date before
    anything is settled or served, and the Missing.  Storages without `states` are not looked at.
    What a start was forced without is missed by nobody.  `acknowledged` is {row: tid}, as the
    masters remember it."""
    now = {id: Now(table, states[id]) for id in table.readers() if id in states}
    told = {id: state.told for id, state in now.items()}
    kept, behind, missing = binding(table.cuts), [], []
    for row, expected in sorted(last_told([*told.values(), acknowledged or {}]).items()):
        present = [id for id in table.readable[row] if id in told]
        enough = kept_below(kept, expected)
        holds = {id: now[id].holds(row, expected) for id in present}
        late = [id for id in present if holds[id] < enough and (
            row in states[id].copies.lacks or (row, expected) not in now[id].locked)]
        if late and len(late) == len(present):
            missing.append(Missing(
                row, expected, [id for id, rows in told.items() if rows.get(row) == expected],
                [(id, holds[id]) for id in late]))
        behind += [(row, id) for id in late]
    return behind, missing


class Now:
    """What a storage says it has, in terms of the present history: `told` is {row: tid}, `locked`
    {(row, tid)}."""

    def __init__(self, table: PartitionTable, state: Grant) -> None:
        def now(tid: int) -> int:
            return as_of_now(table.cuts, state.history, tid)
        copies = state.copies
        self.told = {it.row: now(it.tid) for it in state.told}
        self.locked = {(row, now(tid_of(it))) for it in locked_by(state).values()
                       for row in it.rows}
        self._complete, self._lacks = now(copies.complete), copies.lacks
        self._filled = {it.row: now(it.tid) for it in copies.filled}

    def holds(self, row: int, expected: int) -> int:
        """The tid up to which it has everything of a row, of which somebody knows what was
        `expected`."""
        if row in self._lacks:
            return self._filled.get(row, 0)
        # It has missed nothing as long as it has heard of what was told of other rows.
        told, complete = self.told.get(row, 0), self._complete
        return complete if row not in self._filled and told < complete < expected else told


def last_told(told: Iterable[Tids]) -> Tids:
    """{row: the highest tid that is known to have been told in it}."""
    last: Tids = {}
    for rows in told:
        for row, tid in rows.items():
            if tid > last.get(row, 0):
                last[row] = tid
    return last


def last_known(table: PartitionTable, states: States) -> int:
    """The highest tid that was given before in the present history, as far as those with a readable
    cell know."""
    cuts = table.cuts
    return max([cut.last for cut in binding(cuts)]
               + [as_of_now(cuts, state.history, tid) for id, state in states.items()
                  if id in table.readers()
                  for tid in [state.last_tid, *[it.tid for it in state.told]]], default=0)


def knows_more(cuts: tuple[Cut, ...], state: Grant, term: int, known: int) -> int:
    """The tid of what was told to this storage in a former term, if that is above all that those
    knew of whom the present one has started from; else 0.  It must not be filled: what it has and
    they lack would stay there, and only there."""
    complete, in_force = as_of_now(cuts, state.history, state.copies.complete), state.in_force
    return complete if in_force is not None and in_force.term < term and complete > known else 0


class Locked:
    """A transaction that is locked somewhere, and what becomes of it.  One that is `removed` was
    settled and then removed by who has a truncation behind it: who has only settled it still has to
    know that it was told.  One that a pack is about was told: who has carried that out may have
    nothing of it any more.

    It is of a `history`; storages of a `former` one have never had it, but perhaps something that
    was removed and had the same tid."""

    def __init__(self, it: Unfinished, history: bytes | None, table: PartitionTable, states: States,
                 has: dict[str, set[int]], cuts: tuple[Cut, ...]) -> None:
        self.it, self._since = it, since(table.cuts, history)
        before = made(table.cuts, history)
        self.removed = is_removed([cut for cut in cuts if cut in self._since], it.tid)
        self.packed = it.tid <= table.last_pack.last and not any(
            cut.tid < it.tid and table.last_pack.tid <= cut.packed for cut in before if cut.term)
        self.cells = {id for row in it.rows for id in table.readable[row] if id in has}
        self.having = {id for id in self.cells if it.ttid in has[id]}
        self._is_open = any(it.ttid in has[id] for id in table.readers() if id in has)
        self._former = {id for id in self.cells
                        if len(made(table.cuts, states[id].history)) < len(before)}

    @property
    def uncertain(self) -> set[str]:
        """Storages that may have it unlocked: then it was told.  If only those have it locked that
        can read nothing, all others have settled it, and something else may have come with its tid
        since."""
        if self.removed or not self._is_open:
            return set()
        return self.cells - self.having - self._former

    def is_kept(self, found: set[str], table: PartitionTable) -> bool:
        """`found`: the storages that have it unlocked.  `table` is the one in force, without the
        cells that are behind."""
        if self.removed:
            return bool(self.having)
        readable = {id for row in self.it.rows for id in table.readable[row]}
        return (bool(found) or self.having >= self.cells & readable
                or self.packed and bool(self.having))

    def _is_given_up(self) -> bool:
        """By a start that was forced with copies that lack it: all others will remove it."""
        return all(is_removed([cut for cut in self._since if cut.kept], tid)
                   for tid in (self.it.first, self.it.tid))

    def lacking(self, found: set[str], table: PartitionTable) -> list[tuple[int, str]]:
        """Readable cells in which it should be, once it is kept, and is not."""
        if self.removed or self.packed or self._is_given_up():
            return []
        return [(row, id) for row in self.it.rows for id in table.readable[row]
                if id in self.cells and id not in self.having and id not in found]


def all_locked(table: PartitionTable, states: States) -> list[Locked]:
    """What is locked on any storage, by ttid."""
    has = {id: {it.ttid for it in state.unfinished} for id, state in states.items()}
    found: dict[int, tuple[Unfinished, bytes | None]] = {}
    for state in states.values():
        found.update((ttid, (it, state.history)) for ttid, it in locked_by(state).items())
    cuts = made_by_any(table, states)
    return [Locked(it, history, table, states, has, cuts)
            for _, (it, history) in sorted(found.items())]


def made_by_any(table: PartitionTable, states: States) -> tuple[Cut, ...]:
    """The truncations that some storage with a readable cell has made."""
    return max([made(table.cuts, states[id].history) for id in table.readers()
                if id in states and states[id].history is not None], key=len, default=())


def contradictions(states: States) -> list[tuple[int, dict[str, Unfinished]]]:
    """[(ttid, {storage: Unfinished})] of those that are said to have several tids."""
    said: dict[int, dict[str, Unfinished]] = {}
    for id, state in states.items():
        for ttid, it in locked_by(state).items():
            said.setdefault(ttid, {})[id] = it
    return [(ttid, by) for ttid, by in sorted(said.items()) if len(set(by.values())) > 1]


def is_sound(state: Grant, partitions: int) -> bool:
    """Are all rows that a storage speaks of rows of the table?"""
    return all(it.row < partitions for it in state.told) and all(
        row < partitions for it in state.unfinished for row in it.rows)

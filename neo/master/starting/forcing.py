"""A start that the operator forces, with what is there (docs/design/masters.md).

    command    all connected nodes promise a much higher term, even if they are not a quorum
    plan       each partition's source, what must be removed, and which nodes are left out
    table      leads to a new timeline; committed once it is durable on all of its voters
    verify     as always: storages on the previous timeline remove what was given up
"""
from __future__ import annotations

import logging
from collections.abc import Iterable
from operator import itemgetter

from ...cluster.formatting import rows_text
from ...cluster.ids import tid_text
from ...cluster.nodes.node import Node, Refused
from ...cluster.notes.declared import LIFTED_FLOOR
from ...cluster.placement import Placement
from ...cluster.table.facts import packed_so_far
from ...cluster.table.floor import floor_of
from ...cluster.table.partition_table import READABLE, PartitionTable
from ...cluster.table.timeline_ids import Event
from ...cluster.table.timelines import as_of_now
from ...protocol.limits import MAX_NODES
from ...protocol.types import MAX_TID, CellState, Cut, Dispute, ErrorCode, RecordPosition, Table
from ..acknowledged import Acknowledged, Tids
from ..floor import exposed_commits
from ..leading.state import State
from ..members import Members
from ..new_timelines import next_timeline, time_for_tids
from ..notes import Notes
from ..tables import Tables
from . import in_doubt
from .in_doubt import Grant, States
from .obstacles import waiting_for
from .start_requests import StartRequests
from .whole_copies import WholeCopies

Cells = dict[str, CellState]    # id of a storage -> its cell
Copies = dict[str, int]        # id of a storage -> tid up to which it has everything of a partition
# Nodes that are left out, and clients, may have seen later terms.  A term must never have two
# primaries, nor a ttid two transactions.
TERMS_AHEAD = 256
SHOWN = 3                       # lost records that a message names
AWAY = ('%s %s left out: transactions that are only there are lost, and it is unknown how many'
        ' there are')


class Forcing:

    def __init__(self, node: Node, state: State, members: Members, tables: Tables,
                 orders: StartRequests, acknowledged: Acknowledged, notes: Notes) -> None:
        self._node, self._state, self._acknowledged = node, state, acknowledged
        self._members, self._tables, self._orders = members, tables, orders
        self._notes = notes

    def _expected(self) -> Tids:
        table = self._tables.newest
        return self._acknowledged.in_timeline_of(table, self._tables.history_of(table))

    def _plan(self, states: States) -> Plan:
        return Plan(self._members, self._tables, states, self._expected(), self._notes)

    def answer_dry_run(self, states: States) -> None:
        try:
            plan = self._plan(states)
        except Refused as refusal:
            self._orders.refuse_forced(str(refusal))
        else:
            self._orders.answer_dry_run(
                'the last transaction known to the connected storages is %s. %s' % (
                    tid_text(max(map(_last, states.values()), default=0)), plan.text()),
                last_kept=plan.last_kept)

    def first_table(self, term: int, states: States,
                    ) -> tuple[PartitionTable, list[tuple[int, str]]] | None:
        """Return the table and its cells that are behind, or None after refusing the command."""
        node, members, former = self._node, self._members, self._tables.newest
        expected = self._expected()
        try:
            plan = self._plan(states)
        except Refused as refusal:
            node.log('%s', refusal, level=logging.WARNING)
            self._orders.refuse_forced(str(refusal))
            return None
        assert self._orders.forced is not None
        self._orders.forced.losses = plan.text()
        for id in states:
            members.enlist(members.storages[id])
        last = max([cut.last for cut in former.cuts] + [_last(state) for state in states.values()]
                   + [*expected.values()])
        now = time_for_tids(node, [members.storages[id] for id in states])
        timeline = next_timeline(node, self._tables, self._notes, Event.FORCED_START, now, last)
        cut = Cut(self._tables.history_of(former), timeline,
                  MAX_TID if plan.tid is None else plan.tid, 0 if plan.tid is None else last,
                  tuple(sorted(peer.data.identity for peer in members.obedient()))
                  + (self._state.identity,))
        table = former.forced(term, plan.rows, members.enlist_masters(), cut, plan.disputes)
        behind, _ = in_doubt.compare(former.cut(cut), states, expected)
        node.log('the start of the cluster is forced: %s', plan.text(), level=logging.WARNING)
        return table.suspending_deletion('a forced start'), behind


def _last(state: Grant) -> int:
    """Return the highest tid that a storage knows of."""
    locked = [transaction.tid for transaction in state.unfinished if transaction.tid is not None]
    return max([state.last_tid, *locked, *[mark.tid for mark in state.told]])


def _last_readable(table: PartitionTable, partitions: list[Cells], states: States) -> int:
    """Return the last transaction of the storages that get readable cells."""
    readers = {id for cells in partitions for id, state in cells.items() if state in READABLE}
    return max([as_of_now(table.cuts, states[id].history, _last(states[id])) for id in readers],
               default=0)


class Plan:
    """The `rows` of the new table, and the `tid` above which everything is removed (None: nothing).
    The cluster continues from `last_kept`.  Raises Refused if no cluster can be started."""

    def __init__(self, members: Members, tables: Tables, states: States, expected: Tids,
                 notes: Notes) -> None:
        self._members, table = members, tables.newest
        reason = waiting_for(members, tables, states)
        if reason:
            raise _refused(reason)
        if len(states) + len(members.fellows.reached()) >= MAX_NODES:
            raise _refused('there are too many nodes')
        proof = WholeCopies(table, floor_of(table, notes.first(LIFTED_FLOOR)), states, expected,
                            tables.history_of(table), exposed_commits(notes))
        older, whole = _unreadable_partitions(table, states, proof)
        latest = {partition: max([*copies.values(), *wrong.values()], default=0)
                  for partition, (copies, wrong) in older.items()}
        gone = [partition for partition, tid in latest.items() if not tid]
        if gone:
            raise _gone(members, table, states, gone)
        # A partition that is read from an older copy, or lacks what clients have seen, truncates
        # all others too: otherwise some transactions would be incomplete.
        self.stale = sorted(older)
        missing = in_doubt.compare(table, states, expected)[1]
        self.forgotten = max([loss.tid for loss in missing if not loss.knows], default=0)
        gone = [loss.row for loss in missing if not any(tid for _, tid in loss.holders)]
        if gone:
            raise _gone(members, table, states, gone)
        self.tid = min([*latest.values(), *[
            max(tid for _, tid in loss.holders) for loss in missing]], default=None)
        if self.tid is not None and self.tid < packed_so_far(table.last_pack):
            raise _refused('the connected copies would truncate it to %s, but partitions were'
                           ' packed up to %s: the revisions that were current in between are'
                           ' gone' % (tid_text(self.tid), tid_text(packed_so_far(table.last_pack))))
        self.away = [id for id in table.storages() if id not in states]
        self.rows = [self._cells(cells, older.get(partition, ()), states)
                     for partition, cells in enumerate(table.rows)]
        for partition, ids in whole.items():
            self.rows[partition] |= dict.fromkeys(ids, CellState.UP_TO_DATE)
        self.last_kept = _last_readable(table, self.rows, states) if self.tid is None else self.tid
        self.doubted = [partition for partition, (copies, _) in older.items()
                        if not self._enough(copies)]
        self.disputes = [dispute for partition in self.doubted
                         if (dispute := self._dispute(partition, *older[partition]))]
        self.broken = _broken(self.rows, table.placement, states,
                              MAX_TID if self.tid is None else self.tid)

    def _cells(self, cells: Cells, older: Iterable[Copies], states: States) -> Cells:
        updated = {id: CellState.OUT_OF_DATE if id not in states and state in READABLE else state
               for id, state in cells.items()}
        # One that was found wrong is read only if no other one has as much.
        read = next(filter(None, map(self._enough, older)), ())
        return updated | dict.fromkeys(read, CellState.UP_TO_DATE)

    def _dispute(self, partition: int, copies: Copies, wrong: Copies) -> Dispute | None:
        """Return the dispute for a partition that is read from `wrong` copies.  A copy that ends
        earlier may have what they lack, and several may be wrong in different ways."""
        id, tid = max(copies.items(), key=itemgetter(1))
        if tid:
            return Dispute(partition, id, 0, tid)
        return Dispute(partition, None, 0, MAX_TID) if len(self._enough(wrong)) > 1 else None

    def _enough(self, copies: Copies) -> list[str]:
        """Return the storages whose copies have everything that is kept."""
        return [id for id, tid in copies.items() if tid >= (self.tid or 0)]

    def text(self) -> str:
        texts = []
        if self.away:
            # They may have committed tables of which no connected node has heard.
            texts.append(AWAY % (', '.join(map(self._members.describe, self.away)),
                                 'is' if len(self.away) == 1 else 'are'))
        if self.forgotten:
            texts.append('a database went back in time: acknowledged transactions up to %s are'
                         ' lost' % tid_text(self.forgotten))
        if self.tid is not None:
            texts.append('transactions after %s are removed%s' % (
                tid_text(self.tid), self.stale and ': no later copy of %s is connected'
                % rows_text(self.stale) or ''))
        if self.doubted:
            texts.append('the latest connected copy of %s was found wrong: some records may be'
                         ' missing' % rows_text(self.doubted))
        named = [place for place in self.broken if place[0]]
        if named:
            texts.append('%d record%s corrupt in every connected copy: %s%s' % (
                len(named), ' is' if len(named) == 1 else 's are',
                ', '.join([broken_text(*place) for place in named[:SHOWN]]),
                ', …' * (len(named) > SHOWN)))
        if len(named) < len(self.broken):
            texts.append('more records of %s may be corrupt in every connected copy' % (
                rows_text([partition for tid, partition in self.broken
                           if not tid and partition is not None])))
        return '; '.join(texts) or 'nothing is known to be lost'


def _broken(partitions: list[Cells], placement: Placement, states: States,
            last: int) -> list[tuple[int, int | None]]:
    """Return the (tid, oid) up to tid `last` that are corrupt in all readable cells, and (0,
    partition) where no storage could list all its corrupt records."""
    found: dict[tuple[int, int | None], set[str]] = {}
    for id, state in states.items():
        for tid, oid in state.broken:
            if tid <= last:
                found.setdefault((tid, oid), set()).add(id)
    lost = []
    for (tid, oid), ids in found.items():
        partition = placement.of_place(tid, oid)
        readable = {id for id, state in partitions[partition].items() if state in READABLE}
        if ids | found.get((0, partition), set()) >= readable:
            lost.append((tid, oid))
    return sorted(lost, key=lambda place: RecordPosition(*place).place)


def broken_text(tid: int, oid: int | None) -> str:
    return 'transaction %s' % tid_text(tid) if oid is None else 'object %#x of %s' % (
        oid, tid_text(tid))


def _unreadable_partitions(table: PartitionTable, states: States, proof: WholeCopies,
                           ) -> tuple[dict[int, tuple[Copies, Copies]], dict[int, list[str]]]:
    """Return the partitions without a connected, readable copy: those that have only older copies,
    as `_older_copies` describes them, and those with whole copies, with their storages."""
    older, whole = {}, {}
    for partition, readable in enumerate(table.readable):
        if states.keys().isdisjoint(readable):
            copies, wrong = _older_copies(table, partition, states)
            copies = proof.extended(partition, copies)
            if ids := [id for id, tid in copies.items() if tid == MAX_TID]:
                whole[partition] = ids
            else:
                older[partition] = copies, wrong
    return older, whole


def _older_copies(table: PartitionTable, partition: int, states: States) -> tuple[Copies, Copies]:
    """Return how far the unreadable cells are complete, and how far those that were found wrong
    reach: these may lack records in the part that has not been replicated again."""
    copies, wrong = Copies(), Copies()
    for id, state in table.rows[partition].items():
        if id in states and state in (CellState.OUT_OF_DATE, CellState.CORRUPTED):
            in_force, has = states[id].in_force, states[id].copies
            reads = in_force is not None and _reads(in_force, partition, id)
            complete = dict(has.filled).get(partition, has.complete if reads else 0)
            doubted = dict(has.doubted).get(partition, 0)
            if state == CellState.CORRUPTED:            # its storage may not know that yet
                complete, doubted = 0, max(complete, doubted)
            copies[id] = as_of_now(table.cuts, states[id].history, complete)
            wrong[id] = as_of_now(table.cuts, states[id].history, doubted)
    return copies, wrong


def _reads(table: Table, partition: int, id: str) -> bool:
    """Return whether the cell is readable in this packed table."""
    return partition < len(table.rows) and any(
        cell.storage == id and cell.state in (CellState.UP_TO_DATE, CellState.FEEDING)
        for cell in table.rows[partition])


def _gone(members: Members, table: PartitionTable, states: States,
          partitions: list[int]) -> Refused:
    away = {id: [partition for partition in partitions if id in table.rows[partition]]
            for id in table.storages() if id not in states}
    missing = rows_text(partitions)
    remedy = ', or '.join(['%s: it has %s' % (
        members.describe(id), 'them' if held == partitions and len(partitions) > 1
        else rows_text(held)) for id, held in away.items() if held])
    return _refused('no connected storage has %s. %s' % (
        missing, 'Start ' + remedy if remedy else
        'For a new cluster, start all storages with empty databases, and repeat the command'))


def _refused(reason: str) -> Refused:
    return Refused(ErrorCode.NOT_READY, 'the start cannot be forced: ' + reason)

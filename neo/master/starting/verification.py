"""From a committed table to a cluster that serves (docs/design/masters.md).

    outdate    first commit a table in which cells that are absent, or lack acknowledged
               transactions, are out of date
    find       was a transaction that is only locked there unlocked elsewhere?
    resolve    keep what was acknowledged, or is everywhere; drop the rest, everywhere
    remove     what was truncated, or left out by a forced start (serving/history/truncation.py)
    serve      unlock what was kept

If a needed storage is lost, recovery restarts and cancels these steps.
"""
import logging
from collections.abc import Callable, Iterable
from typing import Any

from ...cluster.formatting import ranges, rows_text
from ...cluster.ids import node_order, tid_text
from ...cluster.nodes.node import Node, Peer
from ...cluster.table import timelines
from ...cluster.table.timelines import as_of_now, binding, is_removed, missed
from ...protocol.packets import Error, FindTransactions, RemoveAbove, Settle, Unlock
from ...protocol.types import ClusterState, Cut, RowTid, Span, Unfinished
from ..acknowledged import Acknowledged
from ..floor import FloorKeeper
from ..members import Members
from ..round import Obedience, Poll, Round
from ..status import Status
from ..tables import Cell, Tables
from . import in_doubt
from .start_requests import StartRequests

# Nodes left out by a forced start may have given more oids, whose objects clients still hold.
FORCED_OIDS = 1 << 32


class Verification:
    """Verifies the current term, then calls `serve(last acknowledged tid, last given tid, next
    oid)`."""

    def __init__(self, node: Node, status: Status, members: Members, tables: Tables,
                 orders: StartRequests, acknowledged: Acknowledged, floor: FloorKeeper,
                 serve: Callable[[int, int, int], None]) -> None:
        self._node, self._status, self._members = node, status, members
        self._tables, self._orders, self._serve = tables, orders, serve
        self._acknowledged = acknowledged
        self._floor = floor
        self._states: dict[str, Any] = {}       # the storages' answers to RequestTerm
        self.locked: list[in_doubt.Locked] = []
        self._keep: tuple[Unfinished, ...] | None = None    # of these, once that is known
        self._known_before = 0                  # the highest tid that was given before this term

    def begin(self, absent: list[str], behind: list[Cell], states: dict[str, Any]) -> None:
        """Start once the table is committed: no other master can resolve transactions now."""
        table, describe = self._tables.in_force, self._members.describe
        self._states, self._keep = states, None
        self.locked = in_doubt.all_locked(table, states)
        self._known_before = in_doubt.last_known(table, states)
        self._status.change(ClusterState.VERIFYING)
        if absent:
            self._node.log('continuing without %s; %s copies are out of date', ', '.join(
                map(describe, absent)), 'its' if len(absent) == 1 else 'their',
                level=logging.WARNING)
        self._say_behind(behind)
        self._tables.outdate([*table.cells_of(absent), *behind], self._find)

    def begin_new(self, states: dict[str, Any]) -> None:
        """Serve a new cluster in the turn that commits its first table.  There is nothing to
        resolve, and during a wait, a storage with data could no longer undo the creation."""
        self._states = states
        self._keep = ()
        self._known_before = 0
        self._status.change(ClusterState.VERIFYING)
        for peer in self._tables.holders():
            peer.data.settled = True
            self._node.ask(peer, Settle(()), Obedience())
        self._end({})

    def _say_behind(self, cells: Iterable[Cell]) -> None:
        by_storage: dict[str, list[int]] = {}
        for partition, id in cells:
            by_storage.setdefault(id, []).append(partition)
        for id, partitions in by_storage.items():
            self._node.log('%s lacks committed transactions; its copies are out of date (%d'
                           ' partitions: %s)', self._members.describe(id), len(partitions),
                           ranges(sorted(partitions), 10), level=logging.WARNING)

    def _find(self) -> None:
        """Ask the storages that may have unlocked what others have only locked."""
        spans: dict[str, list[Span]] = {}
        for locked in self.locked:
            for id in sorted(locked.uncertain, key=node_order):
                spans.setdefault(id, []).append(Span._make(locked.transaction[:3]))
        storages = self._members.storages
        Poll(self._node, self._tables, {storages[id]: FindTransactions(tuple(asked))
                                        for id, asked in spans.items()}, self._found)

    def _found(self, answers: dict[Peer, Any]) -> None:
        """Decide what is kept."""
        table = self._tables.in_force
        unable = ['%s (%s)' % (self._members.describe(peer.id), answer.message)
                  for peer, answer in answers.items() if type(answer) is Error]
        if unable:
            self._orders.wait_for('waiting for an intact copy of the data that is corrupt on %s'
                                  % ', '.join(unable))
            return
        having: dict[int, set[str]] = {}
        for peer, answer in answers.items():
            for ttid in answer.found:
                having.setdefault(ttid, set()).add(peer.id)
        keep, lacking = [], set()
        for locked in self.locked:
            found = having.get(locked.transaction.ttid, set())
            if locked.is_kept(found, table):
                keep.append(locked.transaction)
                lacking.update(locked.lacking(found, table))
        if lacking and not table.outdated(lacking).operational(self._states):
            self._orders.wait_for('committed data is missing from every copy that is connected: %s'
                                  % rows_text(sorted({partition for partition, _ in lacking})))
            return
        self._keep = tuple(keep)
        self._say_behind(sorted(lacking))
        self._tables.outdate(sorted(lacking), self._settle)

    def _settle(self) -> None:
        """Resolve the in-doubt transactions that the previous primary left."""
        assert self._keep is not None
        self._floor.expose(self._keep, [mark.tid for state in self._states.values()
                                        for mark in state.told])
        needed = dict.fromkeys(self._tables.present(), Settle(self._keep))
        for peer in needed:
            peer.data.settled = True
        for peer in self._tables.holders():
            self.settle_late(peer)
        Round(self._node, self._tables, needed, self._settled)

    def _settled(self, answers: dict[Peer, Any]) -> None:
        assert self._keep is not None
        for kept in self._keep:
            for peer in answers:
                self._node.send(peer, Unlock(kept.ttid))
        if self.locked:
            self._node.log('of the transactions that were being committed, %d were finished and %d'
                           ' dropped', len(self._keep), len(self.locked) - len(self._keep))
        remove(self._node, self._tables, answers, self._end)

    def _end(self, answers: dict[Peer, Any]) -> None:
        # Tids of what was dropped or removed are never given again, nor acknowledged.
        assert self._keep is not None
        states, made = self._states.values(), self._tables.in_force.cuts
        kept = {transaction.ttid for transaction in self._keep}
        last_told = max([answer.last_tid for answer in answers.values()] + [
            tid for state in states for tid in there(made, state.history, [
                told.tid for told in state.told] + [
                transaction.tid for transaction in in_doubt.locked_by(state).values()
                if transaction.ttid in kept])], default=0)
        last_given = max([last_told] + [state.last_tid for state in states]
                         + [cut.last for cut in made])
        next_oid = max(state.oid_mark for state in states)
        if any(timelines.forced(timelines.since(made, state.history)) for state in states):
            next_oid += FORCED_OIDS
        self._remember(kept)
        self.locked, self._states = [], {}
        self._serve(last_told, last_given, max(next_oid, self._acknowledged.next_oid))

    def _remember(self, kept: set[int]) -> None:
        """Record what the readable cells hold now; `kept` are the ttids that were finished."""
        table = self._tables.in_force
        states = [self._states[id] for id in table.readers() if id in self._states]
        tids = []
        for state in states:
            finished = [RowTid(partition, in_doubt.tid_of(transaction))
                        for transaction in in_doubt.locked_by(state).values()
                        if transaction.ttid in kept for partition in transaction.rows]
            tids += [RowTid(mark.row, tid) for mark in [*state.told, *finished]
                     for tid in there(table.cuts, state.history, [mark.tid])]
        self._acknowledged.begin(self._tables.history_of(table), tids)
        self._acknowledged.share_soon()

    def awaits_outcomes(self, peer: Peer) -> bool:
        """Return whether `settle_late` must first know which transactions this storage keeps.  Only
        a running cluster can tell (late_locks.py).  After a truncation, it keeps none."""
        data, tables = peer.data, self._tables
        if data.settled or data.committed is not None or peer.id in tables.readers():
            return False
        return (self._node.phase in (ClusterState.VERIFYING, ClusterState.RUNNING)
                and bool(in_doubt.locked_by(data.grant)) and not removal(tables.cuts, peer))

    def settle_late(self, peer: Peer) -> bool:
        """Resolve the unfinished transactions of a storage that has the committed table and no
        readable cell.  Return False if that is already done, or if it is too early."""
        node, tables = self._node, self._tables
        if peer.data.settled or node.phase == ClusterState.RECOVERING or self._keep is None or (
                peer.id in tables.readers() or self.awaits_outcomes(peer)):
            return False
        packet = removal(tables.in_force.cuts, peer)
        if packet and peer.data.held != tables.in_force.key:
            return False        # it may have only the pending table, and needs a committed one
        peer.data.settled = True
        lost = in_doubt.newest_lost_tid(
            tables.cuts, peer.data.grant, tables.in_force.term, self._known_before)
        if lost:
            node.drop(peer, (
                'it knows of transaction %s, which the running cluster does not have: a disk was'
                ' restored from an older copy. Transactions committed since that copy exist only on'
                ' this storage, so save its database. To use this storage again, start it with an'
                ' empty database') % tid_text(lost))
            return False
        keep = peer.data.committed or ()
        node.ask(peer, Settle(keep), Obedience())
        for kept in keep:
            node.send(peer, Unlock(kept.ttid))
        if packet:
            node.ask(peer, packet, Obedience())
        return True


def removal(cuts: tuple[Cut, ...], peer: Peer) -> RemoveAbove | None:
    """Return the request that brings this storage to the current timeline, or None."""
    span = missed(cuts, peer.data.grant.history)
    return RemoveAbove(cuts[-1].history, *span) if span else None


def remove(node: Node, tables: Tables, answers: dict[Peer, Any],
           then: Callable[[dict[Peer, Any]], None]) -> None:
    """Truncate the storages that gave these `answers` to Settle, and call `then` with the updated
    answers."""
    questions = {peer: removal(tables.in_force.cuts, peer) for peer in answers}
    Round(node, tables, {peer: packet for peer, packet in questions.items() if packet},
          lambda removed: then({**answers, **removed}))


def there(cuts: tuple[Cut, ...], history: bytes, tids: Iterable[int]) -> list[int]:
    """Map tids to the current timeline, omitting those that were removed."""
    now, kept = [as_of_now(cuts, history, tid) for tid in tids], binding(cuts)
    return [tid for tid in now if not is_removed(kept, tid)]

"""Comparisons of copies that an operator, a client or a rebalancing has asked for
(docs/design/copies.md).

    queue      partitions wait for their turn; corruption that a client found, and partitions that
               are losing a copy, come first
    compare    those with the same range of tids are compared in one pass (checks/sweep.py), up to
               the last tid acknowledged at its start
    conclude   a cell that has too many corrupt records, or not what the reference or most others
               have, is replaced (checks/findings.py)
    again      a cell that could not be read then is compared once it can

The table records the partitions whose correct copy is undecidable, and the pending comparisons with
a reference, so that the next primary continues them.  All other tasks are forgotten.
"""
import logging
from collections import deque
from collections.abc import Callable

from ....cluster.nodes.node import Node, Peer
from ....protocol.types import MAX_TID, ClusterState, Dispute, TableKey
from ...members import Members
from ...tables import Tables
from ..commit.tids import Transactions
from .comparison import Comparison, RepairingComparison, Task
from .departing_cells import Departures
from .findings import Findings
from .pack_exclusion import Turns
from .progress_text import Order, percent
from .sweep import AGAIN, ATTEMPTS, Sweep

CHECK = 'check'                 # timer
LATER = 60.0                    # seconds after ATTEMPTS, if the operator has named a reference
SUSPECTED, DEPARTING, ORDINARY = range(3)       # the ranks of tasks, most urgent first
Cells = tuple[TableKey, list[Peer]]


class Checking:
    """Runs one sweep at a time during a term.  Calls `on_change()` when cells no longer have to
    stay for a comparison."""

    def __init__(self, node: Node, members: Members, tables: Tables, transactions: Transactions,
                 turns: Turns, findings: Findings, departures: Departures,
                 on_change: Callable[[], None]) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._transactions, self._turns, self._findings = transactions, turns, findings
        self._departures, self._on_change = departures, on_change
        table = tables.in_force
        self._tasks = deque([Task(partition, right, first, last, ordered=False)
                             for partition, right, first, last in table.disputes
                             if right in table.rows[partition]])
        self._sweeps: dict[Sweep, int] = {}     # with their ranks; the last one interrupts the rest
        self._verified: Cells | None = None     # when their comparisons were last looked through
        self._waits_for_pack = False
        self._order = Order()
        self.doubtful = findings.doubtful
        # By partition, the last acknowledged tid when the operator named its reference, which may
        # later have been absent and replicated what it missed from others.
        self._said = {dispute.row: dispute.last for dispute in table.disputes
                      if dispute.right is not None}
        self._rests_until = 0.0         # after failed comparisons, no scan starts before this
        # Cells that could not be read when others were compared: (partition, storage, first tid,
        # last tid) -> the operator's reference, or None.  If that is the same storage, the others
        # were not compared with it yet.
        self._unread: dict[tuple[int, str, int, int], str | None] = {}

    # -- what is to be done ---------------------------------------------------------------------
    @property
    def current(self) -> Sweep | None:
        return next(reversed(self._sweeps), None)

    def is_comparing(self, partition: int) -> bool:
        return any(partition in sweep.comparisons for sweep in self._sweeps)

    def order(self, tasks: list[Task]) -> None:
        self._forget_references(tasks)
        self._said.update({task.row: self._transactions.last_told for task in tasks
                           if task.reference is not None})
        whole = {task.row for task in tasks if task.is_whole}
        self._tasks = deque([task for task in self._tasks if not (
            task.row in whole and task.is_whole and task.reference is None)] + tasks)
        self._order = Order(len(tasks))
        self._waits_for_pack &= bool(self._sweeps)
        self._begin()

    def _forget_references(self, tasks: list[Task]) -> None:
        """Drop the references that the operator named earlier for these partitions.  One that was
        never compared with is kept, unless a new one is named."""
        asked = {task.row for task in tasks}
        partitions = {task.row for task in tasks if task.reference is not None}
        self._unread = {key: None if key[0] in partitions or key[0] in asked and key[1] != right
                        else right for key, right in self._unread.items()}
        for sweep in list(self._sweeps):
            renamed = [comparison for partition, comparison in sweep.comparisons.items()
                       if partition in partitions]
            if renamed:
                self._tasks.extendleft([comparison.task for comparison in renamed])
                sweep.remove(renamed)
                if not (sweep.comparisons or sweep.failed):
                    del self._sweeps[sweep]
                sweep.cancel()
                self._node.set_timer(CHECK, self._node.now)
        for task in self._all_tasks():
            if task.row in partitions:
                task.reference = None

    def suspect(self, partition: int, tid: int, id: str) -> None:
        """Compare what `tid` wrote in this partition: a client found it corrupt on storage `id`."""
        readable = self._tables.in_force.readable[partition]
        can_compare = id in readable and len(readable) > 1 and tid <= self._transactions.last_told
        queued = ((task.row, task.start, task.last) for task in self._tasks)
        if can_compare and (partition, tid, tid) not in queued:
            self._tasks.appendleft(Task(partition, None, tid, tid, ordered=False))
            self._begin()

    def read(self, partitions: list[int]) -> None:
        """Compare these partitions: their damage must be known before a copy is removed."""
        if self._node.now >= self._rests_until:
            queued = {task.row for task in self._all_tasks() if task.is_whole}
            readable, storages = self._tables.in_force.readable, self._members.storages
            self._tasks.extend([
                Task(partition, ordered=False, before_removal=True)
                for partition in partitions
                if partition not in queued and not storages.keys().isdisjoint(readable[partition])])
            if self._tasks:
                self._begin()

    def _begin(self) -> None:
        self._tasks = deque(sorted(self._tasks, key=self._rank))
        if self.current is None:
            self._schedule()

    def _rank(self, task: Task) -> int:
        if task.start == task.last:
            return SUSPECTED
        return DEPARTING if self._departures.is_left(self._tables.newest, task.row) else ORDINARY

    # -- one step after the other ---------------------------------------------------------------
    def _schedule(self, pause: float = 0.0) -> None:
        """Set the timer for the next step, of a new sweep if the last one has ended."""
        if self.current is None:
            self._next()
            self.record_disputes()
        if self.current is not None:
            self._node.set_timer(CHECK, self._node.now + pause)

    def _next(self, above: int = ORDINARY + 1) -> None:
        """Begin a sweep for the first task, and all that can share it, if its rank is `above`."""
        while self._tasks and (rank := self._rank(self._tasks[0])) < above:
            task = self._tasks.popleft()
            comparison = self._comparison(task)
            if comparison is not None:
                comparisons = self._companions(comparison, rank)
                self._sweeps[Sweep(
                    self._node, self._turns, comparisons, task.start, self._last(task),
                    len(comparisons) > 1, self._stepped)] = rank
                return

    def _last(self, task: Task) -> int:
        return min(task.last, self._transactions.last_told)

    def _comparison(self, task: Task) -> Comparison | None:
        """Return the task's comparison, or end the task if nothing can be compared."""
        if task.reference not in self._tables.in_force.rows[task.row]:
            task.reference = None
        comparison = (RepairingComparison if task.before_removal else Comparison)(
            self._node, self._members, self._tables, task, self._said.get(task.row, 0))
        if task.reference not in (None, *comparison.peers):
            self._put_off(task, 'the copy of %s is currently unreadable' % task.reference)
        elif comparison.peers and task.start <= self._last(task):
            return comparison
        self._done(task)
        return None

    def _companions(self, first: Comparison, rank: int) -> list[Comparison]:
        """Return `first`, and the comparisons of the waiting tasks that one sweep can serve too."""
        found = {first.task.row: first}
        tasks, self._tasks = self._tasks, deque()
        for task in tasks:
            has_same_range = (task.start, task.last) == (first.task.start, first.task.last)
            if task.row in found or not has_same_range or self._rank(task) != rank:
                self._tasks.append(task)
            elif (comparison := self._comparison(task)) is not None:
                found[task.row] = comparison
        return list(found.values())

    def timer(self) -> None:
        sweep = self.current
        if self._node.phase != ClusterState.RUNNING or sweep is not None and sweep.is_waiting:
            return
        if sweep is None:
            self.resume()
            return
        if sweep.together:              # it may last long
            self._next(above=self._sweeps[sweep])
            sweep = self.current or sweep
        if self._verified != self.cells():
            self._verified = self.cells()
            for begun in self._sweeps:
                begun.fail([one for one in begun.comparisons.values() if one.has_changed()],
                           'its cells are changing')
        waited = self._waits_for_pack
        self._waits_for_pack = not self._turns.may_compare(sweep.start.tid)
        if sweep.failed or sweep.ended:
            self._stepped(AGAIN)
        elif self._waits_for_pack:
            self._turns.after_pack(self.timer)
            self._node.set_timer(CHECK, self._node.now + AGAIN)
        else:
            sweep.step()
        if self._waits_for_pack and not waited:
            self._on_change()

    def cells(self) -> Cells:
        """Return a value that changes whenever the readable cells do."""
        return self._tables.in_force.key, list(self._members.storages.values())

    def _stepped(self, pause: float) -> None:
        sweep = self.current
        assert sweep is not None
        if sweep.ended:
            changed = [comparison for comparison in sweep.comparisons.values()
                       if not comparison.bad and comparison.has_changed()]
            sweep.fail(changed, 'its cells are changing')
            pause = AGAIN if changed else pause
        failed, sweep.failed = sweep.failed, []
        for comparison, reason in failed:
            self._again(comparison.task, reason)
        if sweep.ended:
            for comparison in sweep.comparisons.values():
                self._conclude(comparison, sweep.end.tid)
            del self._sweeps[sweep]
            self._waits_for_pack = False
            if self._sweeps:
                self.record_disputes()
        self._schedule(pause)

    def _again(self, task: Task, reason: str) -> None:
        """Retry a partition later: its storages or the table have changed."""
        task.attempts += 1
        if task.attempts < ATTEMPTS:
            self._tasks.append(task)
        else:
            self._put_off(task, reason)
            self._done(task)
            self._rests_until = self._node.now + LATER

    def held_rows(self) -> set[int]:
        """Return the partitions being compared with an operator's reference.  No cell may become
        readable there meanwhile: it might be wrong too, and might displace the correct one.  They
        are not held for the length of a pack."""
        if self._waits_for_pack:
            return set()
        return {task.row for task in self._all_tasks() if task.reference is not None}

    def disputes(self) -> tuple[Dispute, ...]:
        """Return what remains to be compared with an operator's reference, and where the operator
        must name one.  Absent storages are not waited for."""
        cells, present = self._tables.newest.rows, self._members.storages
        found = {partition: Dispute(partition, None, 0, MAX_TID) for partition in self.doubtful}
        found.update({partition: Dispute(partition, right, first, min(last, self._said[partition]))
                      for (partition, id, first, last), right in self._unread.items()
                      if right in cells[partition]
                      and (id == right or id in cells[partition] and id in present)})
        found.update({task.row: Dispute(task.row, task.reference, task.start,
                                        min(task.last, self._said[task.row]))
                      for task in self._all_tasks() if task.reference is not None})
        return tuple(sorted(found.values()))

    def _all_tasks(self) -> list[Task]:
        return [*[comparison.task for sweep in self._sweeps
                  for comparison in sweep.comparisons.values()],
                *[comparison.task for sweep in self._sweeps for comparison, _ in sweep.failed],
                *self._tasks]

    def _put_off(self, task: Task, reason: str) -> None:
        """Skip a task: permanently, unless the operator has named the correct copy."""
        self._order.found += task.ordered
        later = task.reference is not None
        if task.reference is not None:
            self._unread[task.row, task.reference, task.start, task.last] = task.reference
        if task.ordered or not later:
            self._node.log('partition %d %s: %s', task.row, 'will be compared later' if later else
                           'cannot be compared', reason, level=logging.WARNING)

    def record_disputes(self) -> None:
        self._tables.when_in_force(self._settle)

    def _settle(self) -> None:
        """Release the cells that stayed for a finished comparison, and remove its dispute from the
        table, so that the next primary does not repeat it."""
        if self.current is None and self._node.phase == ClusterState.RUNNING:
            newest, disputes = self._tables.newest, self.disputes()
            if disputes != newest.disputes:
                self._tables.write(newest.with_disputes(disputes))
            if self._rests_until > self._node.now:
                self._node.set_timer(CHECK, self._rests_until)
        self._on_change()

    def _done(self, task: Task) -> None:
        order = self._order
        if order.compared(task, self._node.now):
            self._node.log('the check of %s has finished: %s', order.scope, order.result)

    # -- for the operator -----------------------------------------------------------------------
    @property
    def progress(self) -> str:
        """Describe the progress of the operator's check; empty if there is none."""
        if not self._order.left:
            return ''
        together = any(sweep.together for sweep in self._sweeps)
        return ('about %d %% compared' % self.percent() if together else self._order.progress
                ) + ', waiting for a pack to finish' * self._waits_for_pack

    def percent(self) -> int:
        """Estimate the progress of the operator's check."""
        order, partitions = self._order, self._tables.in_force.partitions
        done = 100 * (order.count - order.left)
        for sweep in self._sweeps:
            count = sum(comparison.task.ordered for comparison in sweep.comparisons.values())
            done += count * percent(sweep.read * partitions,
                                    (sweep.database_size or 0) * len(sweep.comparisons))
        return done // order.count

    def status(self) -> str:
        """Describe the operator's last check of this term; empty if there was none."""
        if self._order.left:
            return '`neoctl check` in progress: ' + self.progress
        return self._order.finished_text() if self._order.count else ''

    # -- what comes of it -------------------------------------------------------------------------
    def _conclude(self, comparison: Comparison, end: int) -> None:
        """Act on a finished comparison of the tids below `end`."""
        findings, task = self._findings, comparison.task
        bad, ids = comparison.bad, set(comparison.peers)
        partition, doubtful = task.row, comparison.unclear or bad == ids
        self._order.found += task.ordered * len(ids if doubtful else bad | comparison.mended)
        if task.ordered:
            self._order.skipped |= self._tables.in_force.rows[partition].keys() - ids
        if task.ordered and not doubtful:
            self._order.repaired += len(comparison.mended - comparison.broken - bad)
            self._order.condemned += len(bad)
        if task.ordered and len(ids) == 1:
            self._order.alone.append(partition)
        if doubtful:
            findings.doubt(partition, ids)
        elif task.is_whole:
            findings.decide(partition)
            self._departures.compared(partition, ids)
        if bad:
            # The correct copy must stay until the others are condemned, which may await a table.
            self._departures.differ(partition)
        if bad and not doubtful:
            self._node.log('partition %d on %s is wrong: replicating it again from %s', partition,
                           ', '.join(sorted(bad)), ', '.join(sorted(ids - bad)),
                           level=logging.WARNING)
            # A reference that is unreadable now has replicated nothing from these.
            right = {dispute.right for dispute in self.disputes()
                     if dispute.row == partition and dispute.right is not None}
            good = (ids | right) - bad
            self._tables.when_in_force(lambda: findings.condemn(partition, bad, good))
            if not task.is_whole:       # others may have copied from it what is wrong elsewhere
                self._tasks.append(Task(partition, ordered=False))
        has_findings = doubtful or bad or task.before_removal and comparison.broken
        covers_all_copies = comparison.peers.keys() == self._tables.in_force.rows[partition].keys()
        if task.is_whole and covers_all_copies and not has_findings:
            findings.equal(comparison.peers.values(), partition, end)
        if not doubtful:
            if not task.before_removal:
                self._watch(task, ids - bad)
            for id in ids - bad - comparison.broken:
                findings.forget_broken(comparison.peers[id], partition, task.start, task.last)
        self._done(task)

    def _watch(self, task: Task, good: set[str]) -> None:
        """Compare the unreadable cells with the `good` ones once they are readable.  Equal copies
        are not necessarily correct: all may come from one that lost data."""
        for id in self._tables.newest.rows[task.row]:
            if id not in good:
                self._unread[task.row, id, task.start, task.last] = task.reference

    def resume(self) -> None:
        self._queue_unread()
        self._on_change()

    def _queue_unread(self) -> None:
        table = self._tables.in_force
        tasks: dict[tuple[int, int, int], str | None] = {}
        for partition, id, first, last in list(self._unread):
            if id in table.readable[partition]:
                right = self._unread.pop((partition, id, first, last))
                tasks[partition, first, last] = tasks.get((partition, first, last)) or right
            elif id not in table.rows[partition]:
                del self._unread[partition, id, first, last]
        self._tasks.extend([Task(partition, right, first, last, ordered=False)
                            for (partition, first, last), right in tasks.items()])
        if self._tasks:
            self._begin()
        elif table.disputes != self.disputes():
            self.record_disputes()

    def table_changed(self) -> None:
        """React to a newly committed table, or to a storage that now holds it."""
        self._findings.table_changed()
        self._queue_unread()

    def give_up(self) -> None:
        """Ignore outstanding answers at the end of the term."""
        for sweep in self._sweeps:
            sweep.give_up()
        self._sweeps = {}

"""The policy `check-every`: one pass over all copies in each period (docs/design/policies.md)."""
import logging

from ....cluster.durations import period_words
from ....cluster.formatting import duration, rows_text
from ....cluster.monitoring.problems import DISCARDS
from ....cluster.nodes.node import Node
from ....cluster.notes.declared import LAST_CHECK, RUNNING_CHECK
from ....cluster.table.policies import CHECK_EVERY, POLICIES
from ....protocol.types import MAX_ID, ClusterState, Figure, PolicyStatus, RecordPosition
from ....protocol.wording import setting
from ...members import Members
from ...notes import Notes
from ...tables import Tables
from ..commit.tids import Transactions
from .checking import Cells, Checking
from .comparison import Comparison, RepairingComparison, Task
from .findings import Findings
from .pack_exclusion import Turns
from .passes import Pass
from .progress_text import ago, percent
from .sweep import AGAIN, ATTEMPTS, Sweep

TIMER = 'continuous check'
PLANNED = .8                    # of the period, over which a pass is spread; the rest is slack
BURST = 64                      # pages that are read before the pass sleeps
SAVE = 60.0                     # seconds between notes while the pass does not sleep
GRACE = 60.0                    # seconds beyond the period after which a pass is overdue


class ContinuousCheck:
    """Also reports on the operator's check.  `page` is how many bytes a storage reads at once."""

    def __init__(self, node: Node, members: Members, tables: Tables, transactions: Transactions,
                 notes: Notes, turns: Turns, findings: Findings, checking: Checking,
                 page: int) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._transactions, self._notes, self._turns = transactions, notes, turns
        self._findings, self._checking, self._burst = findings, checking, BURST * page
        self._partitions = tables.in_force.partitions
        self._period = POLICIES[CHECK_EVERY].active(tables.in_force.policies)
        self.last = Pass.of(notes.first(LAST_CHECK), self._partitions)
        self.running = Pass.of(notes.first(RUNNING_CHECK), self._partitions)
        # Clocks differ between masters.
        for check_pass in filter(None, (self.last, self.running)):
            check_pass.began = min(check_pass.began, int(node.now))
            check_pass.ended = min(check_pass.ended, int(node.now))
        self._sweep: Sweep | None = None
        self._cells: Cells | None = None    # for which it was made
        # Partitions of which this primary has compared all copies since the pass began.
        self._followed: set[int] = set()
        self._failures = 0              # of the current range
        self._rests_until = 0.0         # the time that other work gets after a step
        self._saved_at = node.now
        self._term = tables.term

    # -- when ---------------------------------------------------------------------------------
    def table_changed(self) -> None:
        table = self._tables.in_force
        period = POLICIES[CHECK_EVERY].active(table.policies)
        if period != self._period and self.running is not None:
            self.running.began = int(self._node.now)        # it is not overdue for that
        self._period = period
        for cells in table.out_of_date, table.corrupted:
            self._followed.difference_update(*cells.values())
        if period is None:
            self._drop_sweep()
        else:
            self._schedule()

    def _due(self) -> float:
        """Return when the next step is due."""
        assert self._period is not None
        running = self.running
        if running is None:
            return 0 if self.last is None else self.last.began + self._period
        done = running.read // self._burst * self._burst
        if done >= running.size:        # the size is unknown or wrong: there is no time to lose
            return running.began
        return running.began + PLANNED * self._period * done / running.size

    def _schedule(self, pause: float = 0.0) -> None:
        if self._period is not None and not self._term.is_over:
            now = self._node.now
            self._rests_until = max(self._rests_until, now + pause)
            self._node.set_timer(TIMER, max(self._due(), self._rests_until), self._timer)

    def _timer(self, node: Node) -> None:
        if self._term.is_over or self._period is None or node.phase != ClusterState.RUNNING or (
                self._sweep is not None and self._sweep.is_waiting):
            return
        running = self.running or self._begin()
        if self._checking.current is not None:
            self._drop_sweep()          # what it has found in this range may be repaired meanwhile
            self._schedule(AGAIN)
            return
        sweep = self._sweep
        if sweep is None or self._has_changed(sweep):
            sweep = self._sweep = self._resume(running)
        if sweep.ended:
            self._finish(running)
        elif self._turns.may_compare(sweep.start.tid):
            sweep.step()
        else:
            self._turns.after_pack(self._after_pack)
            node.set_timer(TIMER, node.now + AGAIN, self._timer)

    def _after_pack(self) -> None:
        if self._period is not None and self._due() <= self._node.now:      # else it ran meanwhile
            self._timer(self._node)

    # -- a pass -------------------------------------------------------------------------------
    def _begin(self) -> Pass:
        assert self._period is not None
        self._node.log('check-every is %s: comparing all copies', period_words(self._period))
        self.running = Pass(int(self._node.now), self._transactions.last_told)
        self._followed = set(range(self._partitions))
        self._findings.doubted.clear()
        self._save()
        return self.running

    def _has_changed(self, sweep: Sweep) -> bool:
        """Return whether the sweep was made for other cells, and no range is half finished."""
        return self._cells != self._checking.cells() and (not sweep.is_narrowing or any(
            comparison.has_changed() for comparison in sweep.comparisons.values()))

    def _resume(self, running: Pass) -> Sweep:
        """Continue from the last finished range, with the copies that are readable now."""
        running.last = min(running.last, self._transactions.last_told)     # after a truncation
        comparisons = [self._comparison(partition) for partition in range(self._partitions)]
        cells = self._tables.in_force.rows
        self._skip([comparison.task.row for comparison in comparisons
                    if len(comparison.peers) < len(cells[comparison.task.row])])
        self._cells = self._checking.cells()
        readable = [comparison for comparison in comparisons if comparison.peers]
        sweep = Sweep(self._node, self._turns, readable, 0, running.last, True, self._stepped)
        sweep.metadata, sweep.position, sweep.read = (
            running.metadata, running.position, running.read)
        if sweep.metadata and sweep.position.place >= sweep.end.place:
            sweep.metadata, sweep.position = False, RecordPosition(0, None)
        return sweep

    def _comparison(self, partition: int) -> Comparison:
        comparison = RepairingComparison(self._node, self._members, self._tables,
                                         Task(partition, ordered=False))
        comparison.unclear = self.running is not None and partition in self.running.unrepaired and (
            partition in self._findings.doubtful)
        return comparison

    def _skip(self, partitions: list[int]) -> None:
        assert self.running is not None
        self.running.incomplete.update(partitions)
        self._followed.difference_update(partitions)

    def _stepped(self, pause: float) -> None:
        sweep, running = self._sweep, self.running
        assert sweep is not None and running is not None
        self._failures += bool(sweep.failed)
        if sweep.failed and self._failures < ATTEMPTS:
            self._sweep = None          # the range is read again
        else:
            for comparison, reason in sweep.failed:
                if comparison.task.row not in running.incomplete:
                    self._node.log('check-every: a range of partition %d cannot be compared: %s',
                                   comparison.task.row, reason, level=logging.WARNING)
                self._skip([comparison.task.row])
                self._cells = None      # it takes part in the next range again
            sweep.failed = []
            if not sweep.is_narrowing:
                self._end_range(sweep, running)
        self._schedule(pause)

    def _end_range(self, sweep: Sweep, running: Pass) -> None:
        for comparison in sweep.narrowed:
            self._conclude(comparison, running)
            if not comparison.has_changed():
                sweep.comparisons[comparison.task.row] = self._comparison(comparison.task.row)
        sweep.narrowed = []
        if (running.metadata, running.position) != (sweep.metadata, sweep.position):
            self._failures = 0
        running.metadata, running.position, running.read = (
            sweep.metadata, sweep.position, sweep.read)
        running.size = sweep.database_size or running.size
        now = self._node.now
        if not sweep.comparisons:       # all have failed
            self._sweep = None
        elif sweep.ended:
            self._finish(running)
        elif self._due() > now + AGAIN or now > self._saved_at + SAVE:
            sweep.database_size = None
            self._save()

    def _conclude(self, comparison: Comparison, running: Pass) -> None:
        partition = comparison.task.row
        if comparison.has_changed():
            self._skip([partition])
        elif comparison.unclear or comparison.broken:
            running.unrepaired.add(partition)
            self._followed.discard(partition)
            if comparison.unclear and partition not in self._findings.doubted:
                self._findings.doubt(partition, comparison.peers)
                self._checking.record_disputes()
        elif comparison.mended:
            running.repaired.add(partition)
            self._node.log('check-every: damaged records of partition %d on %s were repaired from'
                           ' other copies', partition, ', '.join(sorted(comparison.mended)),
                           level=logging.WARNING)

    def _finish(self, running: Pass) -> None:
        findings = self._findings
        for partition in sorted(self._followed - findings.doubted):
            findings.decide(partition)
            findings.equal(self._comparison(partition).peers.values(), partition, running.last + 1)
        running.ended = max(1, int(self._node.now))
        self.last, self.running, self._sweep = running, None, None
        self._node.log('check-every: the pass is complete after %s: %s',
                       duration(max(0, running.ended - running.began)), running.result)
        self._notes.put(LAST_CHECK, running.record(self._partitions))
        self._save()
        self._checking.record_disputes()
        self._schedule()

    def _save(self) -> None:
        self._saved_at = self._node.now
        if self.running is None:
            self._notes.put(RUNNING_CHECK)
        else:
            self._notes.put(RUNNING_CHECK, self.running.record(self._partitions))

    def _drop_sweep(self) -> None:
        sweep, self._sweep = self._sweep, None
        if sweep is not None:
            sweep.cancel()

    def give_up(self) -> None:
        if self._sweep is not None:
            self._sweep.give_up()

    # -- for the operator ---------------------------------------------------------------------
    def status(self) -> PolicyStatus | None:
        texts = list(filter(None, [self._checking.status(), *self._texts()]))
        if not texts:
            return None
        return PolicyStatus(CHECK_EVERY, '. '.join(texts), self._problem(), tuple([
            Figure(name, None, min(value, MAX_ID)) for name, value in self._figures().items()]))

    def _texts(self) -> list[str]:
        now, running, last = self._node.now, self.running, self.last
        texts = []
        if self._period is not None and running is not None:
            texts.append('Pass in progress: about %d %% compared, began %s' % (
                percent(running.read, running.size), ago(now - running.began)))
        if last is not None:
            texts.append('Last pass finished %s: %s' % (ago(now - last.ended), last.result))
        if self._period is not None and running is None:
            texts.append('Next pass in ' + duration(max(0, self._due() - now)))
        return texts

    def _problem(self) -> str:
        if self._period is None:
            return ''
        problems = []
        if self._findings.doubtful:
            problems.append('the copies of %s differ, and the correct one is unknown: choose it'
                            ' with `neoctl check PARTITION:STORAGE`. %s'
                            % (rows_text(sorted(self._findings.doubtful)), DISCARDS))
        found = {partition for check_pass in filter(None, (self.last, self.running))
                 for partition in check_pass.unrepaired}
        corrupt = found & {partition for peer in self._members.storages.values()
                           for partition in peer.data.lacks}
        if corrupt:
            problems.append('corrupt records in %s could not be repaired: start the storages that'
                            ' are down, or run `neoctl check :`' % rows_text(sorted(corrupt)))
        if self._is_overdue():
            problems.append('the copies were not all compared within %s: lengthen check-every, or'
                            ' raise %s' % (period_words(self._period), setting('background-share')))
        return '; '.join(problems)

    def _is_overdue(self) -> bool:
        assert self._period is not None
        return self.running is not None and (
            self._node.now > self.running.began + self._period + GRACE)

    def _figures(self) -> dict[str, int]:
        figures, running, last = {}, self.running, self.last
        if self._period is not None and running is not None:
            figures['check_progress_percent'] = percent(running.read, running.size)
        if self._checking.progress:
            figures['check_command_progress_percent'] = self._checking.percent()
        if last is not None:
            figures |= {'check_last_pass_timestamp_seconds': last.ended,
                        'check_repaired_partitions': len(last.repaired),
                        'check_unrepaired_partitions': len(last.unrepaired),
                        'check_incomplete_partitions': len(last.incomplete)}
        return figures

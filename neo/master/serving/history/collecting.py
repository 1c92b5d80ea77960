"""`collect-every`, and the blob chunks of `keep-history`: the primary decides when a worker runs,
and on which admin node (docs/design/policies.md)."""
import logging
from collections.abc import Callable
from math import inf
from typing import Any

from ....cluster.durations import period_words
from ....cluster.formatting import printable, size_text
from ....cluster.ids import utc
from ....cluster.nodes.context import Context
from ....cluster.nodes.node import Node, Peer, Refused
from ....cluster.table.collecting import WORKER, nothing_removed, obstacle
from ....cluster.table.facts import Facts
from ....cluster.table.incomplete import REASONS, is_partial
from ....cluster.table.policies import COLLECT_EVERY, KEEP_HISTORY, POLICIES
from ....protocol.limits import MAX_MESSAGE, CollectLimits
from ....protocol.packets import Collect, CollectProgress, Error, Finish, OrderPack, StopCollecting
from ....protocol.types import (CHUNKS, MAX_ID, MAX_TIME, ClusterState, Collected, ErrorCode,
                                Figure, Outcome, PolicyStatus, as_reason)
from ...members import Members
from ...notes import Notes
from ...tables import Tables
from ..commit.tids import Transactions
from .collection_schedule import PATIENT_FAILURES, ChunkSchedule, Schedule
from .completeness import Completeness
from .holds import Holds
from .lagging_copies import LaggingCopies
from .packing import Packing
from .standby_waits import StandbyWaits

COLLECT = 'collect'             # timer
POLL = 2.0                      # seconds between two looks while a run is overdue
NO_ADMIN = 'no admin node is connected to run the worker: start one'


class Run(Context):
    """One run of a worker, and the context of its request."""

    __slots__ = '_ended', 'admin', 'job', 'began', 'heard', 'last_tid', 'text', 'records', 'wait'

    def __init__(self, part: 'Collecting', admin: Peer, job: Collect, now: float,
                 last_tid: int) -> None:
        self._ended, self.admin, self.job, self.last_tid = part.ended, admin, job, last_tid
        self.began = self.heard = now
        self.text, self.records = '', 0
        self.wait = ''                  # what its last step waits for

    @property
    def subject(self) -> str:
        return 'garbage' if self.job.objects else 'blob chunks'

    def answered(self, node: Node, peer: Peer, answer: Any) -> None:
        self._ended(self, answer.result._replace(
            message=printable(answer.result.message)[:MAX_MESSAGE]))

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        self.fail(printable(error.message))

    def lost(self, node: Node, peer: Peer) -> None:
        self.fail('its admin node was lost')

    def fail(self, message: str) -> None:
        self._ended(self, nothing_removed(Outcome.FAILED, message))


class Collecting:
    """The PolicyPart.  While it `watches`, it is shown each commit."""

    def __init__(self, node: Node, members: Members, tables: Tables, transactions: Transactions,
                 holds: Holds, notes: Notes, limits: CollectLimits, standbys: StandbyWaits,
                 completeness: Completeness, packing: Packing, lagging: LaggingCopies,
                 ends_with_migration: Callable[[], bool]) -> None:
        self._ends_with_migration = ends_with_migration
        self._standbys, self._packing, self._lagging = standbys, packing, lagging
        self._completeness = completeness
        self._node, self._members, self._tables = node, members, tables
        self._transactions, self._holds, self._limits = transactions, holds, limits
        self._garbage = Schedule(notes, limits, node.now)
        self._chunks = ChunkSchedule(limits, transactions.last)
        self._policies = tables.in_force.policies
        self.watches = self._policies.keep_history is not None
        self._run: Run | None = None
        self._turn = 0                  # after a failure, the next admin node is tried
        self._importing = 0.0           # until then, an import may continue
        # Clients that pack: until when they are waited for, and the tid `collected` that ends it.
        self._packers: dict[Peer, tuple[float, int]] = {}
        self._lacks_admin = False
        self._term = tables.term

    # -- events ---------------------------------------------------------------------------------
    def table_changed(self) -> None:
        policies = self._tables.in_force.policies
        if policies != self._policies:
            self._policies = policies
            self._garbage.forgive()
            if not self.watches:
                self._chunks = ChunkSchedule(self._limits, self._transactions.last)
                if policies.keep_history is not None:
                    self._standbys.history_limited()
            self.watches = policies.keep_history is not None
        if self._tables.in_force.follows and self.watches and not self._garbage.is_unfinished:
            self._garbage.is_unfinished = True      # a promotion may interrupt the upstream's run
            self._garbage.note(self._node.now)
        if self._garbage.candidates and self._period() is None:
            self._garbage.candidates = self._garbage.spared = 0
            self._garbage.note(self._node.now)
        self._advance()

    def committing(self, client: Peer, packet: Finish, tid: int) -> None:
        if packet.imposed:
            self._importing = self._node.now + self._limits.import_pause
            self._chunks.written(packet.imposed[0].tid)
            self._chunks.written(tid)
            if self._run is not None:
                self._advance()
        elif packet.oids and max(packet.oids) >= CHUNKS and client.data.name != WORKER:
            self._chunks.written(tid)

    def pack_ordered(self, peer: Peer, packet: OrderPack) -> None:
        """Give way to a client that packs: the worker would restore what that deletes.  Raise
        Refused while the worker has to wait."""
        if peer.data.name == WORKER:
            self._wait_for_copies(packet.collected)
        elif self.watches:
            self._packers[peer] = (self._node.now + self._limits.other_pack,
                                   packet.collected or MAX_ID)
            self._advance()

    def _wait_for_copies(self, collected: int) -> None:
        """No truncation brings removed garbage back.  So this cluster could not follow a site that
        takes over without the deletions, nor be started with a copy that lacks them."""
        is_new = collected > Facts.of_table(self._tables.newest).whole_from
        holder = ''
        if is_new:
            holder = self._standbys.lacking(collected) or self._lagging.absent_below(collected)
        wait = holder and 'waiting for %s to copy the deletions' % holder
        if self._run is not None:
            self._run.heard, self._run.wait = self._node.now, wait
        if wait:
            raise Refused(ErrorCode.NOT_READY, wait)

    def progressed(self, admin: Peer, packet: CollectProgress) -> None:
        run = self._run
        if run is not None and (admin, packet.key) == (run.admin, run.job.key):
            run.heard, run.records = self._node.now, packet.records
            run.text = printable(packet.text)[:MAX_MESSAGE]

    def ended(self, run: Run, result: Collected) -> None:
        if run is not self._run:
            return
        self._run, now = None, self._node.now
        done = result.outcome == Outcome.DONE
        if done and (result.tid > self._tables.in_force.packed
                     or result.candidates not in (0, run.job.key, run.job.candidates)):
            done, result = False, nothing_removed(Outcome.FAILED, 'the result is inconsistent')
        if run.job.objects:
            self._garbage.ended(result, self._period() or 0, now)
        elif done and self._garbage.is_unfinished:
            self._garbage.is_unfinished = False
            self._garbage.note(now)
        if done or not run.job.objects:
            self._chunks.ended(result, run.last_tid, run.began, now)
        if not done:
            self._turn += 1
            self._node.log('collecting %s on %s has failed: %s', run.subject, run.admin.id,
                           result.message, level=logging.WARNING)
        elif run.job.objects:
            self._node.log('the garbage collection has finished: %s', self._result())
        else:
            self._node.log('%d unreferenced blob chunks were removed', result.chunks)
        self._advance()

    def give_up(self) -> None:
        self._stop('the term of the primary has ended')

    # -- decisions ------------------------------------------------------------------------------
    def _period(self) -> int | None:
        """Return the seconds between two collections, or None if the settings allow none."""
        table = self._tables.in_force
        return None if obstacle(table) else POLICIES[COLLECT_EVERY].active(table.policies)

    def _hindrance(self) -> str:
        """Return why no worker may run now, or ''."""
        table, now = self._tables.in_force, self._node.now
        self._packers = {
            peer: (until, collected) for peer, (until, collected) in self._packers.items()
            if now < until and table.last_pack.collected < collected
            and peer.connection in self._node.peers}
        if table.follows:
            return 'this cluster is a standby'
        if table.read_only:
            return 'this cluster is fenced'
        if is_partial(self._completeness.reason):
            return REASONS[self._completeness.reason]
        if now < self._importing or self._holds.has_importers():
            return 'an import or a restore is running, or has just ended'
        if standby := self._holds.unheard_standby():
            # It may have been promoted: after a collection, this cluster could not follow it.
            return standby + ' has not reported since the primary changed'
        if self._standbys.holds_for_drill() and not self._garbage.is_unfinished:
            return 'this cluster is in a drill'
        for peer in self._packing.collector, *self._packers:
            if peer and peer.data.name != WORKER:
                return '%s is packing' % peer.id
        if not table.packed:
            return 'no history has expired yet'
        # A collection commits its deletions, and the migration could not continue after those.
        if not self._garbage.is_unfinished and self._ends_with_migration():
            return 'no application has committed since the migration'
        return ''

    def _due(self) -> tuple[float, bool]:
        """Return the time of the next run, and whether it collects objects."""
        table, period, garbage = self._tables.in_force, self._period(), self._garbage
        if garbage.is_unfinished and self._standbys.holds_for_drill():
            period = None               # only restore what the upstream's run has deleted
        objects = inf if period is None else garbage.due(period)
        if objects <= self._node.now or period is not None and garbage.is_retried_soon:
            return objects, True
        resumes = garbage.is_unfinished and not table.policies.suspended
        is_on = POLICIES[KEEP_HISTORY].active(table.policies) is not None
        chunks = self._chunks.due(table.packed, resumes) if is_on or resumes else inf
        return min(objects, chunks), objects <= chunks

    def _admins(self) -> list[Peer]:
        return [peer for peer in self._members.admins.values() if not peer.silent]

    def _advance(self) -> None:
        now, hindrance, run = self._node.now, self._hindrance(), self._run
        if self._garbage.checkpoint <= now:
            self._garbage.note(now)
        if run is not None and hindrance:
            self._stop(hindrance)
        elif run is not None and run.job.objects and self._period() is None:
            self._stop('the settings have changed')
        elif run is not None and now >= run.heard + self._limits.silence:
            self._node.send(run.admin, StopCollecting('the worker makes no progress'))
            run.fail('the worker has made no progress since %s' % utc(run.heard))
            return
        due, objects = self._due()
        if self._run is None and due <= now:
            if not hindrance and self._node.phase == ClusterState.RUNNING:
                self._start(objects)
            table = self._tables.in_force
            needs_new_table = hindrance and (not table.packed or table.read_only)
            due = inf if needs_new_table else now + POLL
        if self._run is not None:
            due = self._run.heard + self._limits.silence
        due = min(due, self._garbage.checkpoint)
        if due < inf:
            self._term.set_timer(COLLECT, due, self._advance)

    def _start(self, objects: bool) -> None:
        node, garbage, admins = self._node, self._garbage, self._admins()
        if not admins:
            if not self._lacks_admin:
                node.log('a collection is due, but %s', NO_ADMIN, level=logging.WARNING)
            self._lacks_admin = True
            return
        self._lacks_admin = False
        job = Collect(node.rnd.randint(1, MAX_ID), objects, garbage.is_unfinished,
                      garbage.candidates, node.now >= garbage.ripe)
        run = self._run = Run(self, admins[self._turn % len(admins)], job, node.now,
                              self._transactions.last_told)
        node.log('collecting %s on %s: %s', run.subject, run.admin.id, (
            'collect-every is ' + period_words(self._period() or 0) if objects else
            'a garbage collection did not finish' if job.resumes else
            'a pack may have removed revisions of blobs'))
        if objects:
            garbage.is_unfinished = True
            garbage.note(node.now)
        node.ask(run.admin, job, run)

    def _stop(self, reason: str) -> None:
        run, self._run = self._run, None
        if run is not None:
            self._node.log('stopping the collection of %s: %s', run.subject, reason)
            self._node.send(run.admin, StopCollecting(reason))

    # -- the status -----------------------------------------------------------------------------
    def status(self) -> PolicyStatus | None:
        table, garbage, run = self._tables.in_force, self._garbage, self._run
        is_set = table.policies.collect_every is not None
        parts = []
        if is_set and obstacle(table):
            parts.append('no object is removed: ' + obstacle(table))
        if run is not None:
            step = run.wait or run.text
            parts.append('collecting %s on %s since %s%s' % (
                run.subject, run.admin.id, utc(run.began), step and ': ' + step))
        elif (period := self._period()) is not None:
            due = garbage.due(period)
            parts.append('next collection at ' + utc(min(due, MAX_TIME)) if due > self._node.now
                         else 'a collection is due' + (
                             ', but ' + waits if (waits := self._hindrance()) else ''))
        if is_set and garbage.last:
            parts.append('last one at %s: %s' % (utc(garbage.last), self._result()))
        problem = self._problem()
        failure = garbage.failure if self._period() else ''
        if failure or self._chunks.failure:
            parts.append('the last run has failed: ' + (failure or self._chunks.failure))
        if not (is_set or self.watches or run):
            return None
        figures = {'collect_running': int(run is not None),
                   'collect_records_read': run.records if run else 0,
                   'collect_failures': max(garbage.failures, self._chunks.failures),
                   'collect_removed_chunks': self._chunks.removed}
        if garbage.last:
            figures |= {'collect_last_timestamp_seconds': int(garbage.last),
                        'collect_removed_objects': garbage.objects,
                        'collect_removed_bytes': garbage.bytes,
                        'collect_spared_objects': garbage.spared}
        return PolicyStatus(COLLECT_EVERY, as_reason('; '.join(parts)), problem,
                            tuple([Figure(name, None, value) for name, value in figures.items()]))

    def _result(self) -> str:
        garbage = self._garbage
        return garbage.hindrance or (
            '%d objects removed (%s), %d unreferenced ones spared for at least %s' % (
                garbage.objects, size_text(garbage.bytes), garbage.spared,
                period_words(max(1, round(self._limits.grace)))))

    def _problem(self) -> str:
        if self._run is None and self._due()[0] <= self._node.now and not (
                self._hindrance() or self._admins()):
            return 'a collection is overdue: ' + NO_ADMIN
        if self._period() is not None and self._garbage.is_impossible:
            return 'garbage cannot be collected: ' + self._garbage.failure
        if max(self._garbage.failures if self._period() else 0,
               self._chunks.failures) >= PATIENT_FAILURES:
            return 'collections keep failing: see `neoctl print summary` and the admin node\'s log'
        if self._period() is not None and self._garbage.hindered >= PATIENT_FAILURES:
            return 'garbage cannot be collected: ' + self._garbage.hindrance
        return ''

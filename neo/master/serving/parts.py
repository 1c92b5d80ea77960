"""What exists only while the cluster is served."""
from collections.abc import Callable

from ...cluster.nodes.node import Peer
from ...cluster.table.incomplete import is_partial
from ...protocol.packets import AddStorages, Finish, TakeTurn
from ...protocol.types import ClusterState, NodeKind, TableKey
from ..base import MasterBase
from ..leading.election import settle_voters
from ..leading.still_primary import Confirmation
from ..new_timelines import latest_event
from ..past_cells import BEFORE_ALL
from .buckets.blob_deletion import BlobDeletion
from .checks.check_every import ContinuousCheck
from .checks.checking import CHECK, Checking
from .checks.departing_cells import Departures
from .checks.findings import MEND, Findings
from .checks.pack_exclusion import Turns
from .commit.blocking_clients import IDLE, BlockingClients
from .commit.clock_watch import ClockWatch
from .commit.commits import Commits
from .commit.oids import Oids
from .commit.outcomes import Outcomes
from .commit.tids import Clock, Finishing, Transactions
from .copies.kept_cells import KeptCells
from .copies.last_copies import LastCopies
from .copies.maintenance import MaintenanceWindows
from .copies.more_copies import MoreCopies
from .copies.rebuilding import Rebuilding
from .copies.replacing import Replacing
from .copies.replication import FILL, Replication
from .copies.retiring import DroppedStorages, Retiring
from .history.automatic_packs import AutomaticPacks
from .history.backup_turns import BackupTurns
from .history.collecting import Collecting
from .history.completeness import Completeness
from .history.finished_restores import FinishedRestores
from .history.hold_limits import LimitedHolds
from .history.holds import Holds
from .history.in_place_note import InPlaceNote
from .history.lagging_copies import LaggingCopies
from .history.packing import PACK, Packing
from .history.pruning import PRUNE, Pruning
from .history.registry import Registry
from .history.restored_from import RestoreRecord
from .history.staging_mark import StagingMark
from .history.standby_waits import StandbyWaits
from .history.suspended_packs import SuspendedPacks
from .history.truncation import Truncation
from .history.uptime import Uptime
from .reachability.bypass import Bypass
from .reachability.bypass_times import BypassTimes
from .reachability.exclusions import Exclusions
from .reachability.reachability import REACH, Reachability
from .reachability.slow_primary import SlowPrimary
from .reachability.slow_storages import SlowStorages
from .settings.pending_commands import PendingCommands
from .settings.policy_interface import PolicyPart
from .settings.versions import Versions
from .sites.standby import Standby
from .sites.switchover import Switching
from .sites.takeover import Sites


class Serving:
    """The parts of one term, connected to those of the master that creates it.  `last_told` is the
    highest acknowledged tid, and `last_given` the highest one that was chosen.  `finish` and
    `add_storages` are the handlers with which parked requests are retried."""

    pruning: Pruning
    replication: Replication                # needed by parts that are created earlier

    def __init__(self, master: MasterBase, last_told: int, last_given: int, next_oid: int,
                 finish: Callable[['MasterWithServing', Peer, Finish, int], None],
                 add_storages: Callable[['MasterWithServing', Peer, AddStorages, int], None],
                 ) -> None:
        node, members, tables = master, master.members, master.tables
        storages, announcements = master.storages, master.announcements
        self._master, self._term = master, tables.term
        self._add_storages = add_storages
        self.history = tables.history
        exclusions = Exclusions(node, members, storages, master.notes)
        self.bypass_times = BypassTimes(node, tables, storages, master.notes)

        # Commits.
        self.clock = Clock(node, list(tables.present()), last_given,
                           latest_event(tables, tables.in_force, master.notes))
        transactions = self.transactions = Transactions(
            tables, last_told, last_given, on_end=self._conclude)
        self.clock_watch = ClockWatch(node, tables, master.notes, self.clock, transactions,
                                      master.report_clock)
        self.oids = Oids(node, tables, lambda: self.replication.storages(), next_oid,
                         master.amounts.oids_reserved, exclusions.is_bypassed,
                         on_marked=lambda: self.replication.resume())
        self.outcomes = Outcomes(node, tables)
        self.commits = Commits(node, master.invalidations, tables, self.outcomes)
        self.confirmation = Confirmation(node, members, tables)
        self.blocking = BlockingClients(node, members, announcements, master.idle_timeout,
                                        master.vote_timeout, self._has_nothing_older)

        self.completeness = Completeness(tables, transactions, master.notes, master.imports)
        limits = master.amounts.holds
        self.uptime = Uptime(node, tables.term, master.notes, self.clock.cautious_time, last_told)
        self.registry = Registry(master.cluster.id, tables, master.backups, master.notes, limits,
                                 self.uptime)
        self.backup_turns = BackupTurns(node, members, master.notes, self.confirmation,
                                        self.oids.flush)
        self.holds = Holds(node, members, tables, transactions, self.clock, self.uptime,
                           self.registry, limits)
        lagging = LaggingCopies(members, tables, self.holds, exclusions.is_bypassed, limits)
        self.limited_holds = LimitedHolds(node, tables, self.clock, self.holds, lagging,
                                          self.registry, master.notes, limits, last_told)

        # Copies.
        bypass = Bypass(
            node, members, tables, announcements, master.delays, exclusions,
            SlowStorages(node, members, tables, storages, master.notes, master.delays),
            SlowPrimary(node, members, master.notes, master.delays, master.hand_over),
            self.bypass_times, self._is_steady)
        self.reachability = Reachability(
            node, members, tables, storages, announcements, master.verifies_addresses, exclusions,
            bypass, self._is_steady, on_change=self._reachability_changed)
        self.departures = Departures(tables)
        self.standby_waits = StandbyWaits(node, tables, self.holds, master.notes,
                                          in_drill=lambda: self.sites.drills.is_running)
        self.packing = Packing(node, members, tables, transactions, self.blocking,
                               other_work=self._work_before_pack,
                               pruning=lambda: self.pruning, standbys=self.standby_waits,
                               notes=master.notes)
        self.pruning = Pruning(node, members, tables, transactions, self.holds, self.packing,
                               on_over=self._pruned)
        self.turns: Turns = Turns(tables, self.packing)
        self.findings = Findings(node, members, tables, announcements)
        self.checking = Checking(node, members, tables, transactions, self.turns, self.findings,
                                 self.departures, on_change=lambda: self.replication.settle())
        self.last_copies = LastCopies(members, tables, storages, self.checking, self.departures,
                                      lambda id: self.replication.is_catching_up(id),
                                      self.bypass_times.set_aside)
        self.kept_cells = KeptCells(members, tables, self.checking, self.last_copies, self.blocking)
        self.replication = Replication(node, tables, transactions, self.oids, self.checking,
                               self.departures, self.kept_cells, self.reachability.bars,
                               exclusions.is_bypassed,
                               lambda id: master.delays.of(id).is_slow(node.now))

        # Commands.
        self.commands = PendingCommands(node, tables)
        self.dropped = DroppedStorages(node, members, storages, announcements)
        self.retiring = Retiring(node, members, tables, storages, self.dropped, self.kept_cells,
                                 self.last_copies, self.commands)
        self.staging = StagingMark(tables, master.notes)
        self.in_place = InPlaceNote(tables, master.notes)
        self.restore_record = RestoreRecord(tables, master.notes)
        self.finished_restores = FinishedRestores(
            tables, master.notes, transactions, self.clock, self.oids, self.commands,
            self.completeness, self.restore_record, self.staging)
        self.truncation = Truncation(node, tables, transactions, self.packing, master.truncations,
                                     master.notes, self.clock)
        self.standby = Standby(node, members, tables, transactions, self.packing, self.truncation,
                               self.commands, self.holds, self.completeness, master.notes)
        self.sites: Sites = Sites(node, master.cluster.id, tables, transactions, self.standby,
                                  self.commands, self.holds, master.notes, self.completeness,
                                  lambda: master.handle_late(finish, transactions.take_parked()))
        self.switching = Switching(node, master.cluster.name, members, tables, transactions,
                                   self.packing, self.holds, self.standby, self.sites,
                                   self.completeness)
        self.versions = Versions(node, master.status, members, master.roster, tables, self.registry,
                                 self.sites, self.switching, master.check_no_change)

        # Policies.
        self.automatic_packs = AutomaticPacks(
            node, tables, transactions, self.packing, self.holds, self.limited_holds, lagging,
            self._obstacle_to_packs, master.amounts.packs)
        self.rebuilding = Rebuilding(
            node, members, tables, storages, master.notes, self.kept_cells, self.departures,
            MaintenanceWindows(node, tables, master.notes),
            Replacing(node, members, tables, storages, announcements, self.last_copies,
                      self.checking.read),
            self.reachability.bars, self.bypass_times, master.floor, self.replication.settle)
        self.more_copies = MoreCopies(node, members, tables, storages, master.notes, master.floor,
                                      self.kept_cells, self.rebuilding.room, master.adds_copies)
        self.continuous_check = ContinuousCheck(
            node, members, tables, transactions, master.notes, self.turns, self.findings,
            self.checking, master.amounts.fill_chunk)
        self.collecting = Collecting(node, members, tables, transactions, self.holds, master.notes,
                                     master.amounts.collect, self.standby_waits, self.completeness,
                                     self.packing, lagging, self.ends_with_migration)
        self.deletion = BlobDeletion(node, members, tables, transactions, self.uptime, master.notes,
                                     master.amounts.collect)
        suspended_packs = SuspendedPacks(node, tables, master.notes, self.completeness,
                                         self.sites.drills, self.staging)
        self.policies: list[PolicyPart] = [self.automatic_packs, suspended_packs, self.rebuilding,
                                           self.continuous_check, self.collecting, self.deletion]

        self.timers = {
            PRUNE: self.pruning.timer,
            IDLE: self._poll_clients, FILL: self.replication.taken, PACK: self.packing.advance,
            CHECK: self.checking.timer, MEND: self.findings.repair, REACH: self.reachability.timer}

    def _is_steady(self) -> bool:
        return self._master.phase == ClusterState.RUNNING and not self._master.hand_over.begun

    def _reachability_changed(self) -> None:
        self.replication.resume()
        self._master.handle_late(self._add_storages, self.commands.take_parked())
        self.retiring.advance()
        self.rebuilding.review_soon()

    def _work_before_pack(self) -> str:
        """Return what must end before an ordered pack begins, in words, or ''."""
        if self._master.floor.below:
            return 'a second copy'      # a forced start cannot use one that the pack has passed
        for storage in self.replication.storages():
            if self.replication.is_catching_up(storage.id):
                return '%s to catch up' % storage.id
        if self.turns.holds_pack():
            return 'a step of a check'
        return ''

    def _obstacle_to_packs(self) -> str:
        """Return what an automatic pack would disturb, in words, or ''."""
        master = self._master
        if is_partial(self.completeness.reason):
            return 'the rest of the data'
        if self.ends_with_migration():
            return 'the first commit after the migration'
        if master.phase != ClusterState.RUNNING or master.hand_over.begun:
            return 'the next primary'
        if master.truncations or self.standby.is_starting:
            return 'a command'
        if self.replication.is_advancing():
            return 'replication'
        return '' if self.pruning.is_over() else 'the previous one to remove metadata'

    def ends_with_migration(self) -> bool:
        """Return whether the last transaction was imported, and not by a restore."""
        last = self.transactions.last_told
        is_imported = 0 < last <= self._master.imports.last.remaining()
        return is_imported and not self.finished_restores.has_restored(last)

    def _pruned(self) -> None:
        self.packing.advance()
        self.checking.resume()

    def _poll_clients(self) -> None:
        self.blocking.poll(self.kept_cells.waits_for(), self.packing.waits_for(),
                           self.packing.taken_by, self._master.tables.in_force.key)

    def taken(self, peer: Peer, routing: TableKey, undos: TableKey = BEFORE_ALL) -> None:
        """Record that this client routes no transaction with a table older than `routing`, and no
        undo with one older than `undos`.  An uncommitted table routes nothing."""
        newest = self._master.tables.in_force.key
        peer.data.taken = max(peer.data.taken, min(routing, newest))
        self.packing.taken(peer, min(undos, newest))
        self.replication.taken()
        self.packing.advance()

    def _has_nothing_older(self, peer: Peer, routing: TableKey, undos: TableKey) -> None:
        """Apply a client's report, which does not cover its transactions parked here."""
        if not self.transactions.are_parked(peer):
            self.taken(peer, routing, undos)

    def table_changed(self) -> None:
        self.finished_restores.table_changed()
        self.confirmation.renew()
        self.replication.table_changed()
        self.packing.table_changed()
        self.pruning.advance()
        self.checking.table_changed()
        self.retiring.advance()
        self.settle_masters()
        self.reconsider_policies()

    def reconsider_policies(self) -> None:
        self.switching.advance()
        self.more_copies.table_changed()
        for part in self.policies:
            if not self._term.is_over:
                part.table_changed()

    def settle_masters(self) -> None:
        settle_voters(self._master, self._master.members, self._master.tables)

    def lost(self, peer: Peer) -> None:
        if peer.kind == NodeKind.STORAGE:
            self.replication.left(peer)
            self.packing.left(peer)
            self.pruning.advance()
            self.rebuilding.review_soon()
        elif peer.kind == NodeKind.CLIENT:
            self.holds.lost(peer)
            self.packing.take_turn(peer, TakeTurn(0, None))
            self.replication.taken()
            self.packing.advance()

    def _conclude(self, ended: list[Finishing]) -> None:
        """Acknowledge or fail the transactions that have ended."""
        for transaction in ended:
            if not self._term.is_over and self._is_on_one_disk(transaction):
                # A recovery keeps it, and its client learns that once there is a second copy.
                self._master.begin_again('a commit has lost its second copy', self._master.stand)
            if not self._term.is_over:       # otherwise one of them has led to a recovery
                if transaction.refusal is None:
                    self._master.acknowledged.add(transaction.rows, transaction.tid)
                self.commits.conclude(transaction)
        if ended and not self._term.is_over:
            self.replication.told()
            self.packing.advance()
        if self._master.phase == ClusterState.STOPPING:
            self._master.stopping.progress()

    def _is_on_one_disk(self, transaction: Finishing) -> bool:
        """Return whether the floor was reached while the storages were locking it."""
        return not self._master.floor.below.isdisjoint(transaction.rows)

    def give_up(self) -> None:
        """End the term, and have the parts release what they hold or owe."""
        self._term.is_over = True
        self.transactions.give_up()
        self.confirmation.give_up()
        self.reachability.give_up()
        self.checking.give_up()
        self.pruning.give_up()
        self.commands.give_up()
        self.standby.give_up()
        self.sites.give_up()
        self.continuous_check.give_up()
        self.collecting.give_up()
        self.deletion.give_up()


class MasterWithServing(MasterBase):
    """The master as its packet handlers see it."""

    serving: Serving                        # None unless the cluster is served

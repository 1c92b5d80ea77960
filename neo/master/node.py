"""The master: its parts, each of which keeps its own state, and how they are connected.

    cluster, members, storages            which cluster this is, who is there, and who belongs to it
    admission, disconnections, suspicion  who comes, goes, or says nothing
    status, announcements                 what is told to whom
    application_certificates              whose certificate expires soon
    locked_out                            which applications know a later state than this primary
    invalidations                         when clients learn of commits
    activity                              figures for the status page, and conflicts
    acknowledged                          which commits the databases must hold
    roster, sent_alerts                   where the daemons are; what the operator was notified of
    backups, notes                        when the last one was made; state for the next primary
    imports                               what a backup may lack, and unfinished migrations
    tables, past_cells                    the partition tables on their way, in force, and before
    outdating, floor                      which cells are out of date; which commits wait for that
    leading/                              who of several masters leads, and what the others do
    starting/                             how a term starts
    serving/                              what it does while the cluster is served
    stopping                              the end

A part is given what it needs when it is made.  Where something concerns several, the master sees to
it: here, and in the handlers of packets, which know the master through base.py.
"""
import logging
from functools import partial
from typing import cast

from ..cluster.ids import tid_text
from ..cluster.monitoring import vitals
from ..cluster.monitoring.problems import CLOCK, replaced
from ..cluster.nodes.node import handler_table
from ..cluster.nodes.quorum import agree, half
from ..cluster.placement import Placement
from ..protocol import limits
from ..protocol.cluster_versions import CLUSTER_2_9
from ..protocol.packets import ClusterStateChanged
from ..protocol.types import NO_POLICIES, ClusterState, NodeKind
from . import admission, disconnections, locked_storages, refused_nodes, site_watchers
from . import handlers as master_handlers
from .acknowledged import SHARE, Acknowledged
from .activity import Activity, AllVitals, ConflictHistory
from .alert_turns import SentAlerts
from .announcements import Announcements
from .application_certificates import ApplicationCertificates
from .cluster import Cluster
from .floor import FloorKeeper
from .import_progress import Imports
from .invalidations import Invalidations
from .last_backup import Backups
from .leading import handlers as leading_handlers
from .leading.candidate import PATIENCE, Candidate
from .leading.election import CANVASS, Election
from .leading.hand_over import HAND_OVER, HandOver
from .leading.links import Links
from .leading.membership import Membership, remembered
from .leading.peer_masters import PeerMasters
from .leading.redirection import RedirectedClients, Redirection
from .leading.state import State
from .leading.voter import Voter
from .locked_out import LockedOut
from .members import Members
from .notes import Notes
from .roster import Roster
from .serving import commands, previous_release, reports
from .serving.buckets import blob_store, deletion_requests
from .serving.commit import handlers as commit_handlers
from .serving.copies import handlers as copies_handlers
from .serving.history import handlers as history_handlers
from .serving.history import backup_requests, retirement
from .serving.history import in_place, kept_history, staging, truncation
from .serving.parts import MasterWithServing, Serving
from .serving.reachability import handlers as reachability_handlers
from .serving.reachability.delay_probes import DelayProbes
from .serving.settings import handlers as settings_handlers
from .serving.settings import facts, finalize, pack_gc, placeholders, resume
from .serving.sites import handlers as sites_handlers
from .serving.sites import seeding
from .silent_storages import Suspicion
from .starting import handlers as starting_handlers
from .starting import late_locks
from .starting.creation import Creation
from .starting.forcing import Forcing
from .starting.fresh_start import FreshStart
from .starting.recovery import GRACE, Recovery
from .starting.start_requests import StartRequests
from .starting.verification import Verification
from .status import REMIND, SERVING, Status
from .stopping import STOP, Stopping
from .storages import Storages
from .tables import PENDING, Tables

RECOVERING, RUNNING = ClusterState.RECOVERING, ClusterState.RUNNING
STOPPING = ClusterState.STOPPING
STORAGE = NodeKind.STORAGE
STAND = 'stand'                 # timer
SAVE = 'save reports'           # timer


class Master(MasterWithServing):
    """`partitions`, `replicas`, `autostart`, `run`, `needs_run`, `policies` and `cluster_version`
    count for a new cluster only (starting/creation.py).  `masters` are the configured addresses of
    all, unless this is the only one; they replace a stored list only if it `resets_masters`.
    `store` keeps the State of a master that votes; StateError says
    why it can't be that of this one.  `idle_timeout` are the seconds for which a transaction may do
    nothing while others wait for it (0: no limit), and `vote_timeout` those for one that has
    voted."""

    kind = NodeKind.MASTER
    verifies_addresses = False          # of storages (address_checks.py); a daemon does
    measures_delays = False             # of other nodes (delay_probes.py); likewise
    refusal = ''                        # why its neoserver admits no application
    adds_copies = False                 # as machines come (more_copies.py); a neoserver does
    delays_autostart = False            # its cluster may have grown beyond this machine

    def __init__(self, rnd, cluster, address, partitions=100, replicas=None, autostart=None,
                 name='', amounts=limits.AMOUNTS, masters=(), store=None,
                 idle_timeout=limits.LOCK_PATIENCE, vote_timeout=limits.VOTE_TIMEOUT, run=1,
                 needs_run=False, policies=NO_POLICIES, resets_masters=False,
                 cluster_version=CLUSTER_2_9):
        super().__init__(rnd)
        self.address, self.name, self.amounts = address, name, amounts
        self.idle_timeout, self.vote_timeout = idle_timeout, vote_timeout
        self.phase = RECOVERING

        # What it knows.
        state = self.state = State(store, cluster, self.identity)
        self.cluster = Cluster(self, cluster)
        self.fellows = PeerMasters(address, masters, remembered(state), resets_masters)
        self.members: Members = Members(
            self, state, self.fellows, on_names=lambda: self.announcements.masters_named())
        members = self.members
        status = self.status = Status(self, members, vote_timeout)
        self.tables: Tables = Tables(
            self, state, self.cluster, members, on_change=self.table_is_in_force,
            on_ready=self.admit_late, on_disobeyed=self.disobeyed,
            on_learned=lambda: self.membership.review_soon())
        tables = self.tables
        self.membership: Membership = Membership(
            self, state, self.cluster, members, tables, on_change=self.masters_changed)
        self.storages: Storages = Storages(members, tables)
        self.roster = Roster(self, members)
        self.sent_alerts = SentAlerts(self, self.save_reports)
        self.announcements: Announcements = Announcements(
            self, status, members, tables, self.storages, self.roster, self._save_reports_soon,
            floor=lambda: self.floor.current)
        self.application_certificates = ApplicationCertificates(self, members, self.announcements)
        self.locked_out = LockedOut(self, self.announcements)
        self.invalidations = Invalidations(self, members, amounts)
        self.activity = Activity(self, members)
        self.conflicts = ConflictHistory()
        self.acknowledged = Acknowledged(self, members)
        self.vitals = AllVitals(self, members)
        self.delays = DelayProbes(self, members, lambda: self.measures_delays)
        tables.learn()
        members.name_masters()
        if state.is_member:
            self.cluster.follow(state)
            self.cluster.certain = True

        # How a term starts.
        self.voter = Voter(self, state, members, on_loss=self.unled)
        self.candidate = Candidate(self, state, members, tables, self.voter)
        self.notes = Notes(self, members, self.candidate)
        self.floor: FloorKeeper = FloorKeeper(self, tables, self.notes)
        self.imports = Imports(self.notes, tables)
        self.backups = Backups(self, members, tables, self.notes, self.imports,
                               self._time_of_backups)
        start_requests = self.start_requests = StartRequests(self, status)
        self.creation = Creation(
            self, status, self.cluster, members, start_requests, Placement(partitions, run),
            needs_run, replicas, autostart, policies, cluster_version, self.notes)
        self.verification = Verification(
            self, status, members, tables, start_requests, self.acknowledged, self.floor,
            self.serve)
        self.fresh_start = FreshStart(self, members, tables, start_requests, self.creation,
                                      self.forget_cluster)
        self.recovery = Recovery(
            self, status, members, tables, self.candidate, start_requests, self.creation,
            Forcing(self, state, members, tables, start_requests, self.acknowledged, self.notes),
            self.fresh_start, self.verification, self.acknowledged)

        # Which of several masters leads.
        self.redirection = Redirection(self, status, members, self.voter)
        self.redirected_clients = RedirectedClients(self)
        self.links = Links(self, state, members, self.voter, self.membership,
                           on_joined=self.fellow_joined, on_waiting=self.wait_to_be_added)
        self.election = Election(self, members, tables, self.candidate, start_requests,
                                 self.creation, self.redirection, self.stand)

        self.serving = cast(Serving, None)      # None unless it serves
        self.truncations: list[truncation.Order] = []       # not answered yet

        # How it ends.
        self.hand_over: HandOver = HandOver(
            self, members, tables, self.redirection, self.is_busy,
            on_failure=lambda reason: self.begin_again(reason, self.stand))
        self.stopping = Stopping(self, status, members, tables, self.is_busy, self.end_term)
        self.refused_nodes = refused_nodes.RefusedNodes(
            self, self.members, self.tables, self.voter, self.announcements, self.stand)
        self._timers = {
            STAND: self._stand_again, PATIENCE: self._look_at_term, GRACE: self.recovery.consider,
            CANVASS: self.election.timer, PENDING: self._look_at_pending, REMIND: status.remind,
            HAND_OVER: self.hand_over.timer, STOP: self.stopping.timer,
            SAVE: self.save_reports, SHARE: self.acknowledged.share}

    # -- as a node ------------------------------------------------------------------------------
    def starting(self):
        self.log('master of cluster %s on %s:%d', self.cluster.name, *self.address)
        if not self.state.is_member:
            self.state.put()            # its identity
            self.durable()
        elif self.state.is_converted:
            self.durable()
        if self.delays_autostart:
            self.creation.delay(self.consider)
        if self.fellows:
            self.links.call(self.fellows)
            self.wait_to_be_added()
            self.election.begin()
        else:
            self.stand()

    def durable(self):
        if self.state.is_durable:
            super().durable()

    def commit(self):
        self.state.commit()

    decides_late = True

    def ready(self):
        if self._orphans:
            self._tell_orphans()
        while self.tables.hold_own():
            self._tell_orphans()
        if self.holds_back:
            self.invalidations.end_turn()
        return super().ready()

    def send_held_back(self, peer):
        self.invalidations.send_to(peer)

    def exit(self, status, message=''):
        self.invalidations.flush()
        super().exit(status, message)

    def connected(self, peer):
        self.links.connected(peer)

    def connect_failed(self, address, reason):
        self.links.connect_failed(address, reason)

    def identify(self, peer, packet, request_id):
        admission.identify(self, peer, packet, request_id)

    def lost(self, peer, reason):
        disconnections.lost(self, peer, reason)

    def timer(self, name):
        if name in self._timers:
            self._timers[name]()
        elif self.serving is not None:
            self.serving.timers[name]()

    def look_at_clock(self):
        super().look_at_clock()
        if self.serving is None:
            self.report_clock([])       # it gives no tids
        else:
            self.serving.clock_watch.look()

    def _time_of_backups(self):
        """It follows a step only with the tids, because the storages may outvote this clock."""
        if self.serving is None:
            return self.followed_time()
        return max(self.now, self.serving.clock.time())

    def report_clock(self, found):
        """Make these its only problems with the clock."""
        if found == [problem for problem in self.problems if problem.kind == CLOCK.name]:
            return
        for problem in found:
            self.log('%s', problem.text, level=logging.WARNING)
        self.problems = replaced(self.problems, CLOCK, found)
        self.tell_condition()

    def certificates_checked(self, trust, revoked):
        self.refused_nodes.review(trust)
        if not self.election.is_over:
            self.refused_nodes.cut_off(revoked)

    def tell_condition(self):
        """It has changed."""
        for fellow in self.fellows.reached():
            self.links.tell_condition(fellow.peer)
        self.announcements.masters_changed()

    def before_end(self):
        if not self.hand_over.end():
            return False
        self.election.is_over = True
        return True

    def stop(self):
        """A clean end of this process: what is durable is so already."""
        self.invalidations.flush()

    # -- who says nothing -----------------------------------------------------------------------
    def silent(self, peer):
        if self._is_cut_off():
            self.begin_again('%s and others do not answer' % self.members.describe(peer.id))
        if self.members.joined.get(peer.id) is not peer:
            return
        self.announcements.condition_changed(peer)
        if peer.id in self.announcements.bypassed or self.floor.awaits(peer.id):
            return                      # no commit would gain by its loss
        if peer.kind == STORAGE and disconnections.can_leave_behind(self, peer):
            # Commits wait for it: they go on once it is out of date.
            Suspicion(self, self.members, peer, partial(disconnections.can_leave_behind, self))

    def _is_cut_off(self):
        """Who hears less than half of the voters does not know what the others do."""
        if not self.fellows or not self.serves or self.tables.in_force is None:
            return False
        voters = self.tables.in_force.voters()
        heard = {id for id, peer in self.members.reached().items() if not peer.silent} | {self.id}
        return not agree(heard, half(voters))

    def table_for(self, peer):
        """Of a master that follows, `tables` has what it knew before that."""
        return max(filter(None, (self.tables.newest, self.state.table)),
                   key=lambda table: (table.term, table.ptid), default=None)

    def why_must_wait(self, packet):
        return admission.why_older_must_wait(self, packet)

    def patience(self, peer):
        if peer.kind == NodeKind.MASTER:
            return limits.MASTER_TIMEOUT
        if peer.kind == STORAGE and self.fellows:
            return limits.STORAGE_TIMEOUT
        return super().patience(peer)

    def heard_again(self, peer):
        if self.members.joined.get(peer.id) is peer:
            self.announcements.condition_changed(peer)

    # -- what it does ---------------------------------------------------------------------------
    def is_busy(self):
        """Are commits in progress?"""
        return self.serving is not None and self.serving.transactions.are_under_way

    def save_reports(self):
        """Leave the roster and the delivered alerts to later primaries."""
        if self.phase == RUNNING:
            self.roster.save(self.notes)
            self.sent_alerts.save(self.notes)

    def _send_reports_to(self, storage):
        """Send what later primaries need: this storage may outlive all that have it now."""
        self.notes.send_to(storage)
        self.backups.send_to(storage)

    def _save_reports_soon(self):
        if self.phase == RUNNING and self.members.admins:
            self.set_timer(SAVE, self.now + self.amounts.roster_delay)

    # -- who has come -----------------------------------------------------------------------------
    def fellow_joined(self, peer):
        self.announcements.masters_changed()
        self.acknowledged.send_to(peer)
        self.joined(peer)

    def masters_changed(self, added, dropped):
        """Use a new list of masters, of which this one may not be a part."""
        self.members.name_masters()
        self.links.call(added)
        for peer in self.peers.values():
            if peer.kind != NodeKind.MASTER and (peer.identified or self.waits(peer)):
                self.redirection.send_masters(peer)
        for fellow in dropped:
            self.links.dismiss(fellow)
        self.announcements.masters_changed()
        if self.phase == RECOVERING and not self.tables.pending and not self.voter.is_led():
            self.candidate.retract()
            self.recover()
        self.wait_to_be_added()

    def wait_to_be_added(self):
        """Send admin nodes and clients to the other masters, if this one takes no part."""
        why = self.fellows.why_waits()
        if why and self.phase == RECOVERING:
            self.status.wait_for(why)
            self.redirection.send_on()

    def joined(self, peer):
        """A storage has come, or another master."""
        if not self.leads:
            self.election.joined()
        elif self.candidate.ask_late(peer):
            self.recovery.consider()
        else:
            self.stand()

    def admit_newcomer(self, peer):
        """A storage has granted the term, while the table is written or after."""
        if peer.kind == STORAGE and self.members.enlist(peer):
            self.tables.write_members(peer)
        else:
            self.tables.write_to(peer)
        if self.serving is not None:
            self.acknowledged.share_soon()
            self.serving.confirmation.renew()
            self.serving.settle_masters()

    def admit_late(self, peer):
        """It holds the table in force."""
        self._ask_outcomes(peer)
        if self.verification.settle_late(peer) and self.phase == RUNNING:
            self.serving.oids.send_mark(peer)
            self.announcements.describe_to(peer)
            self._send_reports_to(peer)
            self.serving.replication.came(peer)
        serving = self.serving
        if serving is not None:
            serving.replication.holds(peer)
            serving.reachability.storage_came()
            serving.checking.table_changed()
            self.handle_late(commands.add, serving.commands.take_parked())
            serving.retiring.advance()
            serving.rebuilding.review_soon()

    def _ask_outcomes(self, peer):
        if self.serving is not None and self.verification.awaits_outcomes(peer):
            late_locks.ask_outcomes(self, self.tables, peer, self.serving.transactions.last_told,
                                    self.admit_late)

    # -- tables ---------------------------------------------------------------------------------
    def table_is_in_force(self):
        """Another one than before."""
        self.floor.table_committed()
        self.membership.table_committed()       # which may end the term
        if self.phase not in SERVING:
            return
        if self.tables.history != self.serving.history:
            # Who leads goes on to lead, to answer the order.
            tid = self.tables.cuts[-1].tid
            self.begin_again('truncating to %s' % tid_text(tid) if tid else 'emptying the cluster',
                             self.stand)
        else:
            self.announcements.table_changed()
            self.storages.clear_full_flags()
            self.handle_late(commit_handlers.finish, self.serving.transactions.take_parked())
            self.serving.table_changed()

    def disobeyed(self, peer, reason):
        """Another master was promised a higher term."""
        if self.leads:
            self.begin_again('%s: %s' % (self.members.describe(peer.id), reason))

    def _look_at_pending(self):
        if self.tables.pending and any(map(locked_storages.is_locked,
                                           self.members.storages.values())):
            # It is left behind if that is possible.  Otherwise a recovery would only stop reads.
            self.set_timer(PENDING, self.now + limits.PENDING_TIME)
            return
        alone = self.tables.only_waits_for()
        for peer in alone:
            self.part(peer, 'no answer to a new partition table')
        if alone:
            self.set_timer(PENDING, self.now + limits.PENDING_TIME)
        elif self.tables.is_late():
            self.begin_again('no answer to a new partition table from %s' % ', '.join(
                map(self.members.describe, self.tables.silent())))

    def leave_behind(self, peer):
        disconnections.leave_behind(self, peer)

    # -- from one phase to the next -------------------------------------------------------------
    def consider(self):
        """Something has changed: go on, if that can be done now."""
        if self.fellows and not self.leads:
            self.election.consider()
        else:
            self.recovery.consider()

    def begin_again(self, reason, recover=None):
        """What is under way can't be ended: stop serving, and recover."""
        if self.phase == STOPPING:
            self.stopping.leave()
            return
        if self.phase == RUNNING:
            self.candidate.served(self.now - self.status.since)
        self.status.change(RECOVERING, reason)
        (recover or self.recover)()

    def recover(self):
        """Start over; alone, not at once again and again."""
        self.end_term()
        at_once = not self.fellows and self.candidate.may_stand()
        if not at_once:
            self._tell_of_recovery(self.reason)
        if self.fellows:
            self.election.begin()
        elif at_once:
            self.candidate.hold_back()
            self.stand()
        else:
            self.set_timer(STAND, self.candidate.earliest)

    def forget_cluster(self) -> None:
        """Keep only the identity, the promise and the list of masters (starting/fresh_start.py)."""
        lost_storages = self.storages.all()
        self.membership.keep_list()
        self.state.put(cluster_id=None, history=None, table=None, members=(), in_force=None)
        self.durable()
        self.tables.forget()
        self.cluster.certain = False
        self.start_requests.has_met_cluster = False
        for fellow in self.fellows:
            fellow.cluster_id = None
        self.acknowledged.forget()
        self.notes.forget()
        self.backups.last = None
        for id in lost_storages:
            self.announcements.changed(id)

    def _stand_again(self):
        if not self.leads and self.phase == RECOVERING:
            self.recover()

    def _look_at_term(self):
        if self.candidate.has_failed():
            self.recover()

    def stand(self, ahead=1):
        """Ask for a new term, that far ahead of all that are known here."""
        self.end_term()
        if self.candidate.stand(ahead):
            self.recovery.consider()
        else:
            self.status.wait_for('term numbers are exhausted')

    def step_down(self, reason):
        """Another master leads, or tries to."""
        self.conflicts.forget()
        if self.phase == STOPPING:
            self.stopping.leave()
            return
        self.status.change(RECOVERING, reason)
        if self.leads:
            self.end_term()
            self._tell_of_recovery(reason)

    def _tell_of_recovery(self, reason):
        for peer in self.members.reached().values():
            self.send(peer, ClusterStateChanged(RECOVERING, reason))

    def unled(self, reason):
        """There is no other primary any more, or not yet."""
        self.status.wait_for(reason)
        self.election.begin()

    def serve(self, last_told, last_given, next_oid):
        """Every storage that is needed is ready."""
        self.conflicts.begin(self.now)
        members, tables = self.members, self.tables
        self.serving = serving = Serving(self, last_told, last_given, next_oid,
                                         commit_handlers.finish, commands.add)
        interrupted = self.candidate.interrupted
        if interrupted is not None and self.candidate.resumes:
            serving.transactions.next_ttid = interrupted.next_ttid      # none is given twice
            serving.oids.resume(interrupted.unused_oids)
        self.candidate.interrupted = None
        serving.finished_restores.forget_uncommitted()
        self.status.change(RUNNING)
        self.creation.compare(tables.in_force)
        late = [peer for peer in tables.holders() if self.verification.awaits_outcomes(peer)]
        ready = [peer for peer in tables.holders() if peer not in late]
        for peer in [*ready, *members.admins.values()]:
            self.announcements.describe_to(peer)
        self._save_reports_soon()
        serving.oids.reserve()
        for peer in ready:
            self._send_reports_to(peer)
            serving.replication.came(peer)
        for peer in late:
            self._ask_outcomes(peer)
        serving.reachability.storage_came()
        serving.checking.table_changed()
        waiting, self.waiting = self.waiting, {}
        self.handle_late(admission.accept_client, waiting.values())
        serving.truncation.answer()
        self.start_requests.answer()
        serving.replication.settle()        # a former primary may have kept what nobody needs
        serving.packing.advance()         # the previous primary may have accepted a pack
        serving.retiring.advance()
        serving.settle_masters()
        serving.reconsider_policies()

    def end_term(self):
        """Nothing that has begun in it leads to anything any more: what is in finish is settled
        later.  Clients are closed, and come back by themselves."""
        serving, self.serving = self.serving, cast(Serving, None)
        if serving is not None:
            self.handle_late(commands.add, serving.commands.take_parked())
            serving.give_up()
            self.acknowledged.next_oid = serving.oids.next
        clients = list(self.members.clients.values())
        for peer in clients:
            self.members.leave(peer)
            self.close(peer)
        self.announcements.clients_removed([peer.id for peer in clients])
        self.start_requests.refuse_forced(
            'another start has begun: check `neoctl print summary`, then repeat the command')
        self.candidate.end_term()
        self.hand_over.end_term()

    handlers = handler_table(
        master_handlers, site_watchers, vitals, leading_handlers, starting_handlers, commands,
        blob_store, deletion_requests, commit_handlers, copies_handlers, history_handlers,
        backup_requests, retirement, resume, refused_nodes, locked_storages, admission,
        reachability_handlers, reports, settings_handlers, facts, finalize, placeholders,
        sites_handlers, seeding, staging, in_place, previous_release, kept_history, pack_gc)

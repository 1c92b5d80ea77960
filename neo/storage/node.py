"""The storage: its connections, and in which phase it is."""
from functools import partial

from ..cluster.monitoring import vitals
from ..cluster.nodes.node import handler_table
from ..cluster.table.cluster_version import TOO_OLD, is_too_old
from ..cluster.table.floor import waiting_text
from ..protocol import limits
from ..protocol.packets import Identify, StorageStops
from ..protocol.types import ClusterState, NodeKind
from . import (activity, garbage_list, growth, masters, notes, previous_release, reads,
               reference_index, restores, serve_clients, serve_master, serve_pruning, shrinking,
               undo, usage, workload)
from .activity import Activity, Stopwatch
from .base import CLEAN, COMMIT
from .commit.large_transactions import PREPARE, Preparing
from .commit.leases import LEASE, Leases
from .commit.reservations import UNCLAIMED, Reservations
from .commit.silent_clients import SILENCE, Silence
from .commit.transactions import Transactions
from .conditions import Conditions
from .engine.interface import FEWEST_ROWS, LARGE_COMMIT, BrokenData
from .full_disk import SPACE, Space
from .locked_database import DEFERRED, StandIn
from .masters import Masters, remembered
from .pack_rewrites import EARLY
from .pack_slices import PACK, PackSlices
from .pruning import PRUNE, Pruner
from .queries import Queried
from .readers.publisher import Publisher
from .replication import digests
from .replication.blind_writes import BLIND, Blind
from .replication.bulk_load import BULK, BulkLoad
from .replication.cleanup import LEFTOVERS, Cleanup
from .replication.damage import REPAIR, Damage
from .replication.origins import Origins
from .replication.peers import links
from .replication.peers.sources import Sources
from .replication.peers.throttle import SCAN, Throttle
from .replication.repair import Repair
from .replication.replicator import FILL, Filling
from .replication.tombstones import Tombstones
from .replication.watermarks import Cells

CHECKPOINT = 'checkpoint'       # timer
RELEASE = 'release'             # background work: return the space of large values
RETIREMENT = 'retirement'       # timer


class Storage(activity.Measured, serve_pruning.Pruned, digests.Checked, Queried, workload.Timed,
              previous_release.Confirming):
    """Keeps what its primary tells it to, in `engine`, and serves the clients it announces.

    Each base class declares the parts that one group of handlers uses.

    Raises EngineError if the database is not one of this cluster.
    """

    kind = NodeKind.STORAGE

    def __init__(self, rnd, engine, cluster, masters, address, name='',
                 amounts=limits.AMOUNTS, fill_rate=0, topology=None,
                 background_share=limits.SLICE_SHARE, resets_masters=False):
        super().__init__(rnd, engine, cluster, amounts,
                         topology or address[0][:limits.MAX_MACHINE], fill_rate)
        self.address, self.name, self.background_share = address, name, background_share
        self.belonged = False           # it was in the cluster since this process began
        self.written = {}               # key -> WriteTable: of this term, not in force yet
        # Rows that were here: clients who have not heard yet that they are not may write to them.
        self.retired = frozenset()
        self.last_announced = 0         # number of the last client announced in this term
        self.draining = False           # the cluster is about to stop: no transactions begin
        self.drain_request = None       # request id of Drain, until it is answered

        # Each part gets the earlier parts that it needs, and reaches later ones by a callback.
        self.masters = Masters(masters, () if resets_masters else remembered(self, masters))
        self.activity = Activity()
        self.stopwatch = Stopwatch(self)
        damage = self.damage = Damage(self, on_change=lambda: self.readers.update())
        self.readers = Publisher(self, damage.partitions)
        conditions = self.conditions = Conditions(self, self.masters, damage)

        # Commits.
        transactions = self.transactions = Transactions(engine, amounts)
        self.reservations = Reservations(self, transactions, release=self._release,
                                         on_expiry=lambda: serve_clients.tell(self))
        self.leases = Leases(self, transactions)
        self.preparing = Preparing(self, transactions)
        self.silence = Silence(self, transactions)

        # Copies.
        cells, origins = self.cells, self.origins = Cells(self), Origins(self)
        self.links = links.Links(on_connected=lambda: self.filling.go_on(self))
        self.space = Space(self, transactions, conditions, cells, on_room=self._has_room)
        self.tombstones = Tombstones(self)
        self.pruner = Pruner(self, transactions, damage, conditions, cells)
        self.bulk = BulkLoad(self, conditions, on_built=lambda: self.filling.packed(self),
                             served=lambda: self.activity.served() + self.readers.served())
        self.packing = PackSlices(self, transactions, damage, conditions, cells, self.space,
                                  self.tombstones, on_packed=lambda: self.filling.packed(self),
                                  on_emptied=self.pruner.add)
        self.repair = Repair(self, transactions, damage, conditions, cells, origins, self.links,
                             self.packing, on_change=lambda: self.filling.tell(self))
        self.blind = Blind(self, transactions, cells, self.silence)
        self.filling = Filling(
            self, transactions, damage, conditions, cells, origins, self.tombstones, self.packing,
            self.repair, self.blind, Sources(self, self.links, self.space), self.bulk)
        self.cleanup = Cleanup(self, transactions, conditions)
        self.compared = digests.Compared(self)
        self.throttle, self.scans = Throttle(), Throttle(SCAN, background_share)
        self.workload = workload.Workload(
            self, self.stopwatch, stored=lambda: transactions.written,
            replicated=lambda: self.filling.written,
            scanned=lambda: self.throttle.seconds + self.scans.seconds)

        self.stand_in = StandIn(self, transactions, conditions, self.leases, self.space,
                                admit=self._admit,
                                unpark=lambda ttid: serve_clients.unpark(self, ttid))

        self._timers = {
            SPACE: self._watch_space, LEFTOVERS: self.cleanup.next_pass, REPAIR: self.repair.timer,
            BLIND: self.blind.timer, UNCLAIMED: self.reservations.expire, BULK: self.bulk.timer,
            SILENCE: self.silence.check, digests.COMPARED: self.compared.timer,
            LEASE: self._expire_leases, DEFERRED: self.stand_in.call_deferred}
        self._slices = {PREPARE: self.preparing.slice, LEFTOVERS: self.cleanup.slice,
                        PACK: self.packing.slice, PRUNE: self.pruner.slice, BULK: self.bulk.slice,
                        EARLY: self.packing.rewrites.early_slice}

    def _release(self, client, ttids):
        serve_clients.end_transactions(self, client, ttids)
        serve_clients.tell(self)

    def _admit(self, infos):
        serve_clients.announce_all(self, infos)
        serve_clients.admit_waiting(self)

    def _expire_leases(self):
        self.leases.expire()
        serve_clients.tell(self)

    def _has_room(self):
        self.filling.go_on(self)
        serve_clients.tell(self)

    # -- the connection to the master -------------------------------------------------------
    def starting(self):
        self.log('%s', self.engine.description)
        self.log('storage %s of cluster %s on %s:%d', self.id or '(new)', self.cluster,
                 *self.address)
        if self.engine.changed:
            self.lazily()
        if not self.engine.is_read_only:    # first join, so that the status can name the cause
            self.tidy()
        self.bulk.finish()              # the load of an earlier process
        self._watch_space()
        self.masters.connect(self)

    def connected(self, peer):
        if self.links.connected(self, peer):
            return
        peer.kind, peer.data = NodeKind.MASTER, self.masters.link_to(peer.address)
        if peer.data is None:           # it is known by another name meanwhile
            self.close(peer)
            return
        state = self.state
        self.ask(peer, Identify(
            NodeKind.STORAGE, state.id, self.identity, self.cluster,
            state.cluster_id if state.is_member else None,
            state.history if state.is_member else None,
            state.term, self.name, self.address, float(self.now), self.topology,
            self.engine.description[:limits.MAX_DATABASE]))

    def connect_failed(self, address, reason):
        if not self.links.connect_failed(self, address, reason):
            link = self.masters.link_to(address)
            if link is not None:
                link.seek.failed(self, reason)

    def joined(self, peer, id, session):
        if is_too_old(peer, self.state.table):
            self.part(peer, TOO_OLD)
            return
        if self.masters.corrects(self, peer):
            self.part(peer, 'its list of masters is outdated')
            return
        link = peer.data
        link.peer, link.id, link.session, link.told = peer, id, session, ''
        link.seek.found()
        if self.master is None:
            self.id, self.session = id, session
        self.log('joined %s as %s', peer.id, id)
        self.conditions.tell()

    def obey(self, peer, term):
        """From now on nobody else, who might go on with what has begun."""
        former, self.master = self.master, peer
        if former not in (None, peer):
            self.close(former)
            former.data.lost(self, 'term %d was promised to another master' % term)
        self.term, self.written = term, {}
        self.id, self.session = peer.data.id, peer.data.session
        self.masters.promised(self)

    def lost(self, peer, reason):
        if peer.kind == NodeKind.MASTER:
            if peer is self.master:
                self.master = self.term = None
                self.stop_serving('the connection to the master was lost')
            peer.data.lost(self, 'the connection was lost: %s' % reason)
        elif peer.kind == NodeKind.CLIENT:
            if peer.data.peer is peer:  # else its admission was not complete
                serve_clients.disconnected(self, peer)
        elif peer.kind == NodeKind.STORAGE:
            self.links.lost(self, peer, reason)

    def drop(self, peer, reason):
        if self.is_blocked and peer.identified:
            self.stand_in.defer(partial(self.drop, peer, reason))
        else:
            super().drop(peer, reason)

    def table_for(self, peer):
        return self.state.table

    def follows(self, peer):
        return peer is self.master

    def patience(self, peer):
        if peer.kind == NodeKind.MASTER:
            return self.masters.patience(peer)
        return super().patience(peer)

    def silent(self, peer):
        if peer.kind == NodeKind.CLIENT:
            self.silence.check()

    # -- phases -------------------------------------------------------------------------------
    def use_table(self, table):
        """`table` is in force."""
        former = self.writable if self.phase == ClusterState.RUNNING else frozenset()
        self.table, self.placement = table, table.placement
        self.readable = frozenset(
            row for row, storages in enumerate(table.readable) if self.id in storages)
        here = self.readable.union(table.out_of_date.get(self.id, ()))
        before, self.retired = self.retired, former - here
        self.writable = here | self.retired
        self.readers.update()
        if not self.retired <= before:      # else it has been set, and tables may come often
            self.set_timer(RETIREMENT, self.now + limits.RETIREMENT)

    def why_commits_wait(self) -> str:
        """Describe the partitions that are below the floor, or return ''."""
        return waiting_text(self.table, notes.known_floor(self))

    def stop_serving(self, reason):
        """Close all clients, and keep only what was voted or locked."""
        if self.phase == ClusterState.RUNNING:
            self.log('stopped serving: %s', reason)
        self.phase = ClusterState.RECOVERING
        self.readers.update()
        for client in self.clients.values():
            if client.peer is not None:
                self.close(client.peer)
                client.peer = None
            client.transactions.clear()
        self.clients = {}
        self.last_announced = 0
        self.parked = {}
        self.filling.stop(self)
        self.throttle.stop()
        self.scans.stop()
        self.blind.stop()
        self.repair.stop()
        self.cleanup.stop()
        self.packing.stop()
        self.pruner.stop()
        self.preparing.stop()
        self.draining, self.drain_request = False, None
        self.reservations.term_ends()
        self.leases.term_ends()
        self.transactions.reset()
        self.tidy()
        if self.engine.changed:
            self.lazily()

    decides_late = True

    def ready(self):
        if self.drain_request is not None:
            serve_master.end_draining(self)
        if self.batch.commit and self.engine.uncommitted > LARGE_COMMIT:
            self.set_timer(CHECKPOINT, self.now)        # after the answers of this turn
        if self.batch.commit and self.engine.has_dropped:
            self.want_slices(RELEASE)
        if self.workload.is_watched:
            self.workload.turn_ends()
        batch = super().ready()
        if batch.commit:
            self.stand_in.committing = batch
        return batch

    def before_end(self):
        if self.master is not None:
            self.send(self.master, StorageStops())
        return False

    def stop(self):
        """A clean end of this process: commit what nobody has waited for."""
        if self.engine.changed:
            self.durable()

    # -- clients ------------------------------------------------------------------------------
    def identify(self, peer, packet, request_id):
        serve_clients.identify(self, peer, packet, request_id)

    def waits(self, peer):
        """A client is announced when it comes: a master that is as late as this is given up."""
        return super().waits(peer) and (
            self.phase != ClusterState.RUNNING or self.now - peer.since <= limits.PEER_TIMEOUT)

    # -- the engine, slices and timers ----------------------------------------------------------
    def commit(self):
        if self.engine.hidden_from() is None:
            self.stopwatch.commit()
        else:
            self.readers.commit(self.stopwatch.commit)
        self.stand_in.committing = None

    def _watch_space(self):
        self.space.refresh()
        self.packing.retry()
        self.packing.rewrites.resume_early()
        if self.engine.has_dropped:
            self.want_slices(RELEASE)

    def disk(self):
        seen = self.space.seen
        return (seen.free, seen.size) if seen is not None and seen.size else (None, None)

    def slice(self, name, amount):
        """Do background work, but no more between two commits than fits on the disk."""
        affordable = self.engine.affordable(max(amount, FEWEST_ROWS + 1))
        self.slice_limit = affordable
        self._work(name, min(amount, affordable))
        if affordable <= FEWEST_ROWS and self.engine.changed:
            self.durable()

    def _work(self, name, amount):
        if name in self._slices:
            self._slices[name](amount)
        elif name == BLIND:
            if self.blind.slice(amount):
                serve_clients.tell(self)
        elif name == shrinking.SHRINK:
            shrinking.slice(self, amount)
        elif name == RELEASE:
            if not self.engine.release(amount):
                self.no_slices(RELEASE)
            self.lazily()
        elif name == CLEAN:
            try:
                more = self.engine.clean(amount)
            except BrokenData as error:
                self.conditions.broken(error)
                more = False
            if not more:
                self.no_slices(CLEAN)
                self.filling.go_on(self)
                self.transactions.cleaned()
                serve_clients.tell(self)
            self.lazily()

    def timer(self, name):
        if self.masters.timer(self, name):
            pass
        elif name == COMMIT:
            self._commit_set = False
            if self.engine.changed:
                self.durable()
        elif name == CHECKPOINT:
            self.engine.checkpoint()
        elif name == RETIREMENT:
            self.writable -= self.retired
            self.retired = frozenset()
        elif name == FILL:
            self.filling.timer(self)
        elif name in self._timers:
            self._timers[name]()

    handlers = handler_table(
        garbage_list, previous_release,
        reference_index, restores, serve_pruning,
        activity, digests, links, masters, notes, reads, serve_clients, serve_master, shrinking,
        growth, undo, usage, vitals, workload)

"""The client as a node: it dispatches events to its parts.

Each part keeps its own state, and receives the client with each call:

    primary.py, links.py            the connections to the primary and to the storages
    operation.py, wait_timeout.py   an application's requests, and how long they may wait
    id_blocks.py                    ids allocated in advance
    ../load/, ../history/           loads, scans, failover and read-ahead
    ../cache/                       the cache, and how it catches up
    ../commit/, ../importing/       transactions and imports, from begin to finish, and retries
    invalidations.py                the order in which ZODB learns of commits
    primary_requests.py             packs, syncs and other requests to the primary
    holds.py                        the history that automatic packs must keep
    metrics_and_slow_log.py         reports of activity, backups, conflicts and slow operations
    sites/                          which of two listed sites is used
    blob_timelines.py               the timeline under which each blob file is cached
    inherited_state.py              what a client takes over from the one that it replaces

No part imports the client: each declares what it needs of it as a Protocol.

client.py is what applications call.
"""
import logging
from collections.abc import Iterator

from ...cluster.nodes import discovery
from ...cluster.nodes.node import Node, Peer, handler_table
from ...cluster.nodes.roles import client_label
from ...cluster.table.floor import waiting_partitions
from ...cluster.table.partition_table import PartitionTable
from ...cluster.table.policies import PLACEHOLDERS
from ...cluster.table.sites import is_paused
from ...protocol import limits
from ...protocol.packets import Identify, TableTaken
from ...protocol.types import ClientKind, ClusterState, Floor, NodeKind, TableKey
from ..cache import catching_up
from ..cache.cache import Cache
from ..cache.changes import Changes
from ..commit import finish, idle_timeout, notices, outages, promises, reservations, retry
from ..commit.finish import Finishing, Outcomes
from ..commit.promises import Promises
from ..commit.reservations import Reservations
from ..commit.tickets import Tickets
from ..commit.transactions import Transaction
from ..commit.write_routing import Routing
from ..exception import ReadOnlyError
from ..importing.import_batch import ImportQueue
from ..load.prefetch import Prefetches
from ..load.read_ahead import ReadAhead
from . import (certificate_renewal, holds, id_blocks, links,
               metrics_and_slow_log, primary, primary_requests)
from .blob_timelines import Lineage
from .inherited_state import legacy_of
from .invalidations import Invalidations
from .links import Links
from .metrics_and_slow_log import Activity, ConflictReports, Slow
from .operation import Operation
from .sites import choice
from .sites.state import OTHER_SITE, WENT_BACK, SiteState
from .sites.watch import Watch
from .wait_timeout import RETRY, Operations

RUNNING = ClusterState.RUNNING
NO_PRIMARY = ('. If the masters are running, check their addresses, and the firewalls and routes'
              ' between this machine and the primary')


class ClientNode(Node):
    """`masters` are (host, port), `name` is what the operator reads of this process.  With `sites`,
    the client chooses among those, and `cluster` names the one in use."""

    kind = NodeKind.CLIENT
    handlers = handler_table(primary, promises, notices, finish, idle_timeout,
                             primary_requests, holds, metrics_and_slow_log, discovery,
                             certificate_renewal, reservations)
    certificate_for = None      # returns the Certificate for a new connection to an address

    def __init__(self, rnd, cluster, masters, cache_size=limits.CACHE_SIZE,
                 wait_timeout=limits.WAIT_TIMEOUT, amounts=limits.AMOUNTS, name='',
                 read_ahead=False, slow_after=limits.SLOW, read_only=False, topology='',
                 sites=None, client_kind=ClientKind.APPLICATION):
        super().__init__(rnd)
        self.phase = ClusterState.RECOVERING
        self.cluster, self.name, self.read_only = cluster, name, read_only
        self.client_kind = client_kind
        self.seek = discovery.Seek(masters)
        self.sites: choice.Sites = sites
        self.may_write = sites is None  # as far as the choice of the site is concerned
        self.has_moved = False          # to another site, whose primary has not accepted it yet
        self.wait_timeout, self.amounts = wait_timeout, amounts
        # what the primary has said
        self.id = self.history = None
        self.cluster_id: bytes = None
        self.term = 0
        self.primary: Peer = None       # None while disconnected
        self.started_at = 0.0
        self.lost_at = 0.0              # when the last one was lost
        self.reason = None              # why it does not accept this client yet
        self.awaits_start = False       # that reason is a missing `neoctl start`
        self.was_turned_away = False            # at a listed address, since the last primary
        self.met_earlier_state = False          # of this cluster, likewise
        self.table: PartitionTable = None       # None until the first one arrives
        self.floor: Floor | None = None
        self.waiting_partitions: frozenset[int] = frozenset()   # below the floor
        self.table_of: bytes = None     # the id of its cluster
        self.routing: Routing = None    # of transactions that begin now
        self.taken: TableKey = None     # of the newest table by which all are routed
        # revisions
        self.cache = Cache(cache_size)
        self.heard = 0                  # the highest tid heard of; the cache is as of it
        self.commits_heard = 0          # of all clients; a backup paces itself by it
        self.last_tid = 0               # the highest tid delivered to ZODB
        self.catching_up = None         # a CatchingUp, until it has heard all it has missed
        self.changes = Changes()
        self.lineage = Lineage()
        self.read_ahead = ReadAhead() if read_ahead and cache_size else None
        self.prefetches = Prefetches()
        self.told = Invalidations()
        self.invalidations = self.told.queue
        self.last_size = None           # the result of the last Measurement
        self.overdue_measurement = None     # still under way, although its caller has given up
        # transactions
        self.transactions: dict[int, Transaction] = {}  # by ttid, until aborted or finished
        self.completed = []             # Operations
        self.ttids = id_blocks.ttids(amounts.ttids_ahead)
        self.oids = id_blocks.oids(amounts.oids_ahead)
        self.links, self.operations, self.outcomes, self.imports = (
            Links(topology), Operations(), Outcomes(), ImportQueue())
        self.promises = Promises()
        self.tickets = Tickets()
        self.reservations = Reservations()
        self.activity, self.slow = Activity(), Slow(slow_after)
        self.conflicts = ConflictReports()
        self.holds = holds.Holds()
        self.keeping = None             # the last KeepGarbage
        self.replaces = False           # … another one, and ZODB has not been told of that yet
        # A primary has lacked what was heard.  Maybe an old copy of the database was restored: then
        # its tids, and oids, are given again, and nothing that is known counts any more.
        self.lacked = False

    def succeed_to(self, former, unsettled=True):
        """Before it is started: take the place of a client that can't be used any more, as it was
        cut off half-way, or belongs to the parent of this process.  Everything is declared changed
        as soon as there is a primary.  What became of its transactions in *finish* is asked; not so
        without `unsettled`, as they are those of the parent."""
        legacy = legacy_of(former, unsettled)
        self.replaces = True
        self.identity = legacy.identity or self.identity
        self.cluster_id, self.history = legacy.cluster_id, legacy.history
        self.term, self.heard, self.last_tid = legacy.term, legacy.last_tid, legacy.last_tid
        if self.sites is None:
            self.seek.know(legacy.masters)
        else:
            self.sites.inherit(former.sites)
        self.outcomes.inherit(legacy)
        self.lineage = former.lineage
        self.last_size = former.last_size
        if unsettled:
            self.holds = former.holds
        else:
            self.holds.inherit(former.holds)
        if legacy.keeps_garbage:
            self.keeping = primary_requests.KeepGarbage(False, mounted=legacy.mounted)

    def free(self):
        """Free most of the memory of an ended client; the rest waits for the cycle collector."""
        self.cache.free()
        self.changes.forget(self.heard)

    @property
    def past(self):
        """As long as it is the same, so is what was read.  It outlives this client."""
        return self.history, self.outcomes.era

    def find_out(self, former):
        """As `finish`, for an operation or a transaction of a client that this one has succeeded
        to.  Only what had been sent for *finish*, or was about to be, can have been committed.  Of
        an operation that had ended there, nothing is known here, nor need it be."""
        if isinstance(former, Operation) and former.done:
            return former
        return self.outcomes.find_out(former.ttid)

    # -- what the node base calls -----------------------------------------------------------
    def starting(self):
        self.started_at = self.now
        self.outcomes.starting(self)
        if self.keeping is not None:
            self.attempt(self.keeping)
        if self.sites is None:
            self.seek.connect(self)
        else:
            self.sites.start(self)

    def master_peer(self):
        """Return the master that has accepted this client, or is being asked to; or None."""
        return next((peer for peer in self.peers.values()
                     if peer.kind == NodeKind.MASTER and peer.data is None), None)

    def _seeks_at(self, address):
        """Return whether a master is wanted there; an attempt may outlive the use of a site."""
        return address == self.seek.address and (
            self.sites is None or self.sites.current is not None and self.master_peer() is None)

    def connected(self, peer):
        watch = self.sites and self.sites.connecting_to(peer.address)
        if watch:
            watch.connected(self, peer)
        elif self._seeks_at(peer.address):
            peer.kind = NodeKind.MASTER
            if len(self.seek.masters) > 1:
                self.set_timer(primary.KEPT, self.now + limits.KEPT_WAITING, primary.kept_waiting)
            self.greet(peer, primary.Greeting())
        else:
            self.links.connected(self, peer)

    def greet(self, peer, context, storage=''):
        label = storage or client_label(self.client_kind, self.read_only)
        self.ask(peer, self.identification(label), context)

    def identification(self, storage=''):
        return Identify(
            NodeKind.CLIENT, self.id, self.identity, self.cluster, self.cluster_id, self.history,
            self.term, self.name, None, self.now, '', storage)

    def table_for(self, peer):
        if self.sites is not None and peer.kind == NodeKind.MASTER:
            return None                 # it may belong to the other site
        return self.table if self.table_of == self.cluster_id else None

    def patience(self, peer):
        if type(peer.data) is Watch:
            return limits.MASTER_TIMEOUT
        if peer.kind == NodeKind.MASTER and len(self.seek.masters) > 1:
            return limits.MASTER_TIMEOUT if peer.heard > peer.since else limits.MUTE_TIMEOUT
        return super().patience(peer)

    def connect_failed(self, address, reason):
        watch = self.sites and self.sites.connecting_to(address)
        if watch:
            watch.failed(address, reason)
        elif self._seeks_at(address):
            self.seek.failed(self, reason)
        else:
            self.links.connect_failed(self, address, reason)

    def lost(self, peer, reason):
        if type(peer.data) is Watch:
            peer.data.failed(peer.address, reason, bool(peer.mismatch))
        elif peer.kind == NodeKind.MASTER:
            if peer.mismatch and self.cluster_id is None:       # later that may be mended meanwhile
                primary.lost(self, reason, final=True)
            else:
                self.was_turned_away |= bool(peer.mismatch)
                primary.lost(self, 'the connection was lost: %s' % reason)
        else:
            self.links.lost(self, peer, reason)

    def silent(self, peer):
        if peer.kind == NodeKind.STORAGE and peer.data.running:
            self.links.unreachable.report(self, peer.data.id, 'no answer')

    def heard_again(self, peer):
        if peer.kind == NodeKind.STORAGE:
            self.links.unreachable.withdraw(self, peer.data.id)

    def timer(self, name):
        if name == RETRY:
            self.operations.retry(self)
            self.running()
        elif name == discovery.TIMER:
            self.seek.connect(self)
        elif name == catching_up.TIMER:
            if self.catching_up is not None:    # else that has ended in the same turn
                self.catching_up.give_up(
                    self, 'catching up with the cluster took more than %.0f s'
                    % limits.CATCH_UP_TIME)
        elif name.startswith(outages.DEADLINE):
            transaction = self.transactions.get(int(name.removeprefix(outages.DEADLINE)))
            if transaction is not None:
                outages.deadline_passed(self, transaction)
        else:
            self.links.connect(self, name.removeprefix(links.TIMER))

    # -- who hears of what --------------------------------------------------------------------
    def running(self):
        """There is a primary, or another try is due: ask for what is missing."""
        self.ttids.refill(self)
        self.oids.refill(self)
        self.outcomes.ask(self)

    def caught_up(self, missed, catching_up):
        """`missed` are (tid, oids), in order."""
        self.catching_up = None
        for tid, oids in missed + catching_up.later:
            if oids is None:
                self.changes.forget(tid)
            self.hear(tid, oids or ())
            self.told.add(tid, oids)
        self.heard = max(self.heard, catching_up.last)
        self.phase = RUNNING
        self.running()
        self.operations.resume_stalled(self)

    def without_primary(self, reason):
        self.phase = ClusterState.RECOVERING
        self.primary = self.reason = None
        if self.catching_up is not None:
            self.catching_up.abandon(self)
            self.catching_up = None
        self.taken = None
        self.ttids.clear()
        self.outcomes.primary_lost()
        retry.primary_lost(self, reason)
        for transaction in self.transactions.values():
            transaction.primary_lost()
        self.reservations.review(self)
        self.links.primary_lost(self)

    def storage_found(self, link):
        self.route()
        for transaction in list(self.transactions.values()):
            outages.storage_found(self, transaction, link)
        self.operations.resume_stalled(self)

    def storage_lost(self, id, reason):
        self.route()
        for transaction in list(self.transactions.values()):
            outages.storage_lost(self, transaction, id, reason)
        self.reservations.review(self)

    def site_described(self, watch: Watch, state: SiteState) -> None:
        self.sites.observe(self, watch, state)

    def hear(self, tid, oids):
        """A transaction has been committed."""
        self.heard = tid
        self.commits_heard += 1
        self.oids.skip(oids)
        self.changes.add(tid, oids)
        invalidate = self.cache.invalidate
        for oid in oids:
            invalidate(oid, tid)

    def next_snapshot(self):
        """Return a tid below which no new snapshot begins.  It stays below a commit whose outcome
        is unknown, because invalidations are held back until then."""
        return self.last_tid

    def cached(self, oid, before):
        """The Entry of the last revision below `before`, or None."""
        entry = self.cache.holds(oid, before, self.heard)
        if entry is None:
            self.cache.misses += 1
        else:
            self.cache.use(entry)
        return entry

    def report(self, packet):
        """Tell the primary, if there is one."""
        if self.primary is not None:
            self.send(self.primary, packet)

    # -- the table ----------------------------------------------------------------------------
    def use_table(self, table, floor=None):
        had_to_wait = bool(self.waiting_partitions)
        self.floor, self.waiting_partitions = floor, waiting_partitions(table, floor)
        former, self.table, self.table_of = self.table, table, self.cluster_id
        if table.policies.placeholders and not (former and former.policies.placeholders):
            self.log(PLACEHOLDERS, level=logging.WARNING)
        self.links.rank(self)
        self.routing = Routing(table, self.links.takes)
        if self.taken is None:
            self.taken = table.key      # who joins has the present one
            return
        for transaction in list(self.transactions.values()):
            outages.table_changed(self, transaction, former)
        self.reservations.review(self)
        self.take_table()
        if had_to_wait:
            for transaction in list(self.transactions.values()):
                transaction.end_vote(self)
            self.outcomes.ask(self)

    def route(self):
        """Links have changed: with a storage that is being filled, more or fewer are written to."""
        if self.routing is not None:
            self.routing = self.routing.renewed(self.links.takes)

    def take_table(self):
        """Tell the primary by which tables no transaction is routed any more.  What a former one
        was to commit, this one knows."""
        table = self.table
        oldest = min([transaction.table.key for transaction in self.transactions.values()
                      if transaction.error is None and transaction.table.term == table.term],
                     default=table.key)
        # A switchover also waits for the votes that were given under a former primary.
        if oldest > self.taken and not (self.promises.open and is_paused(table)):
            self.taken = oldest
            self.send(self.primary, TableTaken(oldest))
        idle_timeout.report_undos(self, table)

    # -- transactions -------------------------------------------------------------------------
    def can_begin(self):
        return self.phase == RUNNING and self.ttids.left > 0

    def new_transaction(self, imposed=None):
        ttid = self.ttids.take(self)
        transaction = self.transactions[ttid] = Transaction(ttid, self.routing, imposed)
        transaction.may_choose = self.ttids.width > 1
        return transaction

    def forget_transaction(self, transaction):
        """It has ended."""
        self.transactions.pop(transaction.ttid, None)
        transaction.detach()
        if transaction.table is not self.table and self.taken is not None:
            self.take_table()

    def ttids_in_use(self) -> Iterator[int]:
        yield from self.transactions
        yield from self.outcomes.finishing
        yield from self.outcomes.inherited
        yield from [told.operation.ttid for told in list(self.invalidations) if told.operation]

    def part_of(self, ttid, peer):
        """(Transaction, Part) of what a storage speaks about, or None twice: it has ended."""
        transaction = self.transactions.get(ttid)
        part = transaction and transaction.parts.get(peer.id)
        if part is None or part.peer is not peer:
            return None, None
        return transaction, part

    # -- operations ---------------------------------------------------------------------------
    def attempt(self, operation):
        """Begin a new operation."""
        return self.operations.attempt(self, operation)

    def stall_write(self, operation):
        """Let a write wait, or fail it if the client has fallen back to a standby."""
        if not self.may_write and self.phase == RUNNING and self.sites.is_falling_back(self):
            operation.fail(self, ReadOnlyError(
                'no site accepts writes: ' + self.sites.describe(self)))
        else:
            self.operations.stall(operation)

    def missing(self):
        """What there is to wait for before anything can be served, in words, or None."""
        if not self.may_write and (self.phase == RUNNING or self.sites.current is None):
            return 'waiting for a site that accepts writes (%s)' % self.sites.describe(self)
        if self.phase == RUNNING:
            return None
        if self.phase == ClusterState.VERIFYING:
            return 'catching up with the cluster'
        if self.primary is not None:
            return 'waiting for the partition table from %s' % self.primary
        if self.reason is not None:
            return 'the cluster is not running (%s)' % self.reason
        return 'waiting for ' + self.seek.missing()

    def unavailable(self, waiting):
        """What a ClusterUnavailable says to who has waited."""
        return 'cluster %r was not available for %.0f s: %s%s' % (
            self.cluster, self.now - waiting.since, waiting.waits_for(self), self.advice())

    def advice(self):
        """What to do if no master is reached or it waits for the operator, or an empty string."""
        if self.met_earlier_state and self.reason is None:
            return '. ' + WENT_BACK
        if self.sites is not None:
            lacks_other_site = len(self.sites.watches) == 1 and not self.may_write and any(
                watch.state and watch.state.follows for watch in self.sites.watches)
            return '. ' + OTHER_SITE if lacks_other_site else ''
        if self.primary is None and self.reason is None:
            if not self.was_turned_away:
                return NO_PRIMARY
            if self.table is not None and self.table.upstream is not None:
                return '%s. %s' % (primary.REPLACED, OTHER_SITE)
            return primary.REPLACED
        return '. New cluster? Run `neoctl start`' if self.reason and self.awaits_start else ''

    def give_up(self, error):
        """The cluster does not want this client."""
        for waiting in list(self.operations.unfinished):
            if not isinstance(waiting, Finishing):
                waiting.fail(self, error)

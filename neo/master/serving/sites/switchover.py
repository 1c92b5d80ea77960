"""A switchover: a two-phase commit between two sites, which the writing site decides
(docs/design/standby.md).  Each primary changes only its own table, from the other's reports.

    prepare    the writing site waits until its standby is nearly up to date
    pause      a table with an offer: clients finish the commits that they have begun
    grant      the next table names the last transaction.  From now on, there is no way back
    promote    the standby sees the grant, and begins the next epoch
    follow     the old site sees that epoch (takeover.py), and becomes the standby
"""
import logging

from ....cluster.ids import node_order
from ....cluster.nodes.node import Node, Peer, Refused, refused
from ....cluster.table.cluster_version import OLD_SITE, is_finalized
from ....cluster.table.facts import Facts
from ....cluster.table.incomplete import incomplete_text, is_partial
from ....cluster.table.sites import (IMPORTING, SiteRole, is_granted, is_paused, role_of,
                                     without_fence)
from ....protocol.limits import SWITCH_LAG, SWITCH_PAUSE, SWITCH_PREPARE
from ....protocol.packets import Switchover
from ....protocol.types import (Attempt, ClusterState, ErrorCode, Incomplete, Offer, Pack,
                                SiteReport, SiteStatus, as_reason)
from ....protocol.wording import UPSTREAM
from ...announcements import ordered
from ...members import Members
from ...tables import Tables
from ..commit.tids import Transactions
from ..history.completeness import Completeness
from ..history.holds import Holds
from ..history.packing import Packing
from .standby import Standby
from .takeover import SPLIT, Sites

SWITCH = 'switchover'           # timer
STARTING = 'the change to a standby is in progress'
FINALIZED = 'the upgrade is finalized: run `neoctl finalize` in cluster %s, once that is upgraded'
UNHEARD = ('no admin node of cluster %s reaches the other site: a switchover needs both sites'
           ' running, each with ' + UPSTREAM + ' for the other')


def _not_yet(text: str, *arguments: str) -> Refused:
    """Return a refusal that the next report of the other site may make untrue."""
    return Refused(ErrorCode.NOT_READY, text % arguments)


class Switching:
    """The switchovers of one term, on either site."""

    def __init__(self, node: Node, name: str, members: Members, tables: Tables,
                 transactions: Transactions, packing: Packing, holds: Holds, standby: Standby,
                 sites: Sites, completeness: Completeness) -> None:
        self._completeness = completeness
        self._node, self._name, self._members, self._tables = node, name, members, tables
        self._transactions, self._packing, self._holds = transactions, packing, holds
        self._standby, self._sites = standby, sites
        # The last one: on a standby, what its operator has requested.
        self._attempt: Attempt | None = None
        if is_paused(tables.in_force):  # not resumed: clients that have voted may not be back yet
            self._attempt = Attempt(tables.in_force.site.offer.id, True,
                                    'the primary master of cluster %s has changed' % name)
        self._is_requested = False      # by the standby, which must keep requesting it
        self._paused = tables.in_force.key      # the first table with the offer
        self._term = tables.term

    @property
    def _running(self) -> Attempt | None:
        return self._attempt if self._attempt and not self._attempt.failed else None

    # -- reports --------------------------------------------------------------------------------
    def report(self) -> SiteReport:
        """Describe this site, from the committed table only."""
        table, other, last = self._tables.in_force, self._sites.other, self._standby.last_shown
        facts, offer = Facts.of_table(table).up_to(last), other and other.site.offer
        report = SiteReport(
            self._name, self._sites.cluster_id, self._tables.history or b'', table.site,
            table.upstream, last, Pack(facts.packed, 0, facts.collected), table.collects,
            table.policies, self._standby.lag(), other.cluster_id if other else None,
            offer.id if offer else None, self._attempt, '', table.version,
            self._sites.drills.is_running, self._completeness.reason)
        return self._with_obstacle(report)

    def status(self) -> SiteStatus | None:
        status = SiteStatus(as_reason(self._sites.problem()), self._attempt, self._sites.other,
                            self._sites.danger() == SPLIT)
        return status if any(status) else None

    def is_urgent(self) -> bool:
        """Return whether reports should be fetched as often as possible."""
        other = self._sites.other
        return bool(self._running or other and other.attempt and not other.attempt.failed)

    def _with_obstacle(self, report: SiteReport) -> SiteReport:
        """Add why this cluster cannot take part in a switchover, if there is a reason."""
        full = sorted([id for id, peer in self._members.storages.items()
                       if peer.data.full or peer.data.disk and peer.data.disk.full], key=node_order)
        other = self._sites.other
        if other is not None and other.version < self._tables.newest.version:
            text = FINALIZED if is_finalized(self._tables.newest) else OLD_SITE
            return report._replace(obstacle=as_reason(text % other.cluster), is_transient=True)
        if self._tables.in_force.follows:
            text = 'the disk of %s is full' % ', '.join(full) if full else ''
            return report._replace(obstacle=as_reason(text))
        incomplete = self._completeness.reason
        if incomplete is Incomplete.PROMOTED:
            return report._replace(obstacle=incomplete_text(incomplete))
        if is_partial(incomplete) or self._holds.has_importers():
            return report._replace(obstacle=IMPORTING, is_importing=True)
        if self._standby.is_starting:
            return report._replace(obstacle=STARTING, is_transient=True)
        return report

    def _pair(self) -> tuple[SiteReport, SiteReport]:
        """Return the reports of the writing site and of its standby.  Raises Refused unless they
        can swap roles."""
        here, there = self.report(), self._sites.other
        if there is None:
            raise _not_yet(UNHEARD, self._name)
        old, new = (there, here) if self._tables.in_force.follows else (here, there)
        upstream = new.upstream
        if upstream is None or upstream.ended is not None or upstream.cluster_id != old.cluster_id:
            if drill := self._sites.drills.problem(there):
                raise _not_yet('a site in a drill is not a standby: %s', drill)
            raise _not_yet('cluster %s is not a standby of cluster %s: run `neoctl standby` on the'
                           ' site that should be the standby', new.cluster, old.cluster)
        if old.upstream is not None and old.upstream.ended is None:
            raise _not_yet('cluster %s is a standby itself: run this on its upstream', old.cluster)
        if there.watches is None:
            raise _not_yet(UNHEARD, there.cluster)
        if there.watches != here.cluster_id:
            raise refused('%s of cluster %s do not name this cluster', UPSTREAM, there.cluster)
        if new.site.epoch > old.site.epoch:
            raise refused('cluster %s has lost its site epoch: run `neoctl takeover` there first',
                          old.cluster)
        for site in old, new:
            if site.is_transient:
                raise _not_yet('in cluster %s, %s', site.cluster, as_reason(site.obstacle))
            if site.obstacle:
                raise refused('in cluster %s, %s', site.cluster, as_reason(site.obstacle))
        if new.lag is not None and new.lag.trouble:
            raise refused('cluster %s cannot replicate: %s', new.cluster,
                          as_reason(new.lag.trouble))
        return old, new

    # -- the operator ---------------------------------------------------------------------------
    def order(self, peer: Peer, request_id: int, packet: Switchover) -> None:
        """Begin a switchover, or join the one in progress.  Raises Refused."""
        node, table = self._node, self._tables.newest
        if packet.epoch not in (None, table.site.epoch):
            raise refused('the sites have changed roles meanwhile: see `neoctl print summary`')
        if table.site.fenced and not (self._running and table.site.offer):
            raise refused('%s', self._sites.problem() or 'this cluster is being fenced')
        if not self._running:
            self._standby.check_no_change()
        old, new = self._pair()
        if old.site.fenced and old.site.offer is None:
            raise _not_yet('cluster %s is fenced: see `neoctl print summary` there', old.cluster)
        text = 'cluster %s %s the active site in epoch %d, and cluster %s its standby' % (
            new.cluster, 'would become' if packet.dry_run else 'becomes', old.site.epoch + 1,
            old.cluster)
        if packet.dry_run and (waits := self._waits_for(old, new)):
            text += '. It would first wait for ' + waits
        if not packet.dry_run and not self._running:
            ordered(node, peer, 'switchover: %s', text)
            self._begin(node.rnd.randbytes(16), is_requested=False)
        node.answer(peer, request_id, Switchover.Answer(text, old.site.epoch, table.follows))
        self.advance()

    def _begin(self, id: bytes, is_requested: bool) -> None:
        self._attempt, self._is_requested = Attempt(id, False, 'starting'), is_requested
        # A standby outwaits its upstream, to learn the reason of a failure.
        self._wait(SWITCH_PREPARE + 4 * SWITCH_PAUSE * self._tables.newest.follows)

    def _wait(self, seconds: float) -> None:
        self._term.set_timer(SWITCH, self._node.now + seconds, lambda: self.advance(expired=True))

    def _progress(self, text: str, failed: bool = False) -> None:
        assert self._attempt is not None
        self._attempt = Attempt(self._attempt.id, failed, as_reason(text))

    def _fail(self, reason: str) -> None:
        self._node.log('the switchover was given up: %s', reason, level=logging.WARNING)
        self._progress(reason, failed=True)

    # -- the steps ------------------------------------------------------------------------------
    def advance(self, expired: bool = False) -> None:
        """Take the next step, after a report, a table or a timeout."""
        if self._term.is_over or self._node.phase != ClusterState.RUNNING:
            return
        table = self._tables.newest
        if table.follows:
            self._advance_standby(expired)
            return
        if table.site.fenced and not is_paused(table):
            self._attempt = None        # the table says the rest
            return
        self._accept_request()
        if self._running:
            try:
                self._advance_upstream(expired)
            except Refused as refusal:
                self._fail(str(refusal))
        table = self._tables.newest
        if is_paused(table) and not self._running:      # also that of an earlier term
            self._node.log('writes resume: the offer to the standby is withdrawn')
            self._tables.write(table.with_site(without_fence(table.site)))

    def _request(self) -> bytes | None:
        """Return the id of the switchover that the standby's operator waits for."""
        other = self._sites.other
        if other is None or other.attempt is None or other.attempt.failed or (
                other.upstream is None or other.upstream.ended is not None):
            return None
        return other.attempt.id if other.upstream.cluster_id == self._sites.cluster_id else None

    def _accept_request(self) -> None:
        id = self._request()
        if id is None or self._running or self._tables.newest.site.offer is not None:
            return
        if self._attempt is None or self._attempt.id != id:
            self._node.log('the standby requests a switchover')
            self._begin(id, is_requested=True)

    def _advance_upstream(self, expired: bool) -> None:
        assert self._attempt is not None
        tables, id = self._tables, self._attempt.id
        old, new = self._pair()
        if self._is_requested and self._request() != id:
            raise refused('cluster %s no longer requests it', new.cluster)
        table = tables.newest
        offer = table.site.offer
        self._packing.yields()
        waits = self._waits_for(old, new) if offer is None else self._pause_waits_for(old, new)
        if not waits and (tables.pending or tables.history_of(table) != tables.history):
            waits = 'a change of the partition table'
        if waits and expired:
            raise refused('it has waited %d s for %s', SWITCH_PREPARE if offer is None
                          else SWITCH_PAUSE, waits)
        if waits:
            self._progress('writes are paused, ' * (offer is not None) + 'waiting for ' + waits)
        elif offer is None:
            self._node.log('switchover: pausing writes')
            self._progress('pausing writes')
            self._wait(SWITCH_PAUSE)
            table = table.with_site(table.site._replace(
                fenced=True, offer=Offer(id, new.cluster_id, old.history, None)))
            self._paused = table.key
            tables.write(table)
        else:
            self._node.log('switchover: handing over to cluster %s', new.cluster)
            tables.write(table.with_site(table.site._replace(
                offer=offer._replace(last=old.last_tid))))

    def _waits_for(self, old: SiteReport, new: SiteReport) -> str:
        """Return what has to happen before writes pause, or ''."""
        assert new.upstream is not None
        lag = new.lag
        may_lag = (lag is None or lag.transactions is None or lag.milliseconds is None
                   or lag.milliseconds > 1000 * SWITCH_LAG)
        if may_lag or new.upstream.whole is not None or new.upstream.history != old.history:
            return 'cluster %s to catch up' % new.cluster
        if not self._tables.in_force.follows and not self._packing.is_over():
            return 'the pack of cluster %s' % old.cluster
        if new.pack.tid < old.pack.tid or new.pack.collected < old.pack.collected:
            return 'cluster %s to begin the last pack' % new.cluster
        if new.policies != old.policies or new.collects > old.collects:
            return 'cluster %s to adopt the settings' % new.cluster
        return ''

    def _pause_waits_for(self, old: SiteReport, new: SiteReport) -> str:
        """Return what has to happen before the grant, or ''."""
        assert self._attempt is not None
        busy = sorted([id for id, peer in self._members.clients.items()
                       if peer.data.taken < self._paused], key=node_order)
        if busy or self._transactions.are_under_way:
            return 'the running commits' + (
                ' of ' + self._members.describe(busy[0]) if busy else '')
        offer = self._tables.newest.site.offer
        if (new.cluster_id, new.saw_offer) != (offer.to, offer.id):
            return 'cluster %s to answer' % new.cluster
        if new.last_tid != old.last_tid:
            return 'cluster %s to copy the last transactions' % new.cluster
        return self._waits_for(old, new)

    def _advance_standby(self, expired: bool) -> None:
        table, other = self._tables.newest, self._sites.other
        theirs = other and other.attempt
        if self._running and theirs and theirs.id == self._running.id:
            self._attempt = theirs._replace(text=as_reason(theirs.text))
        if self._running and expired:
            self._fail('cluster %s has not completed it in time' % table.upstream.cluster)
        if other is not None and self._is_granted(other):
            self._node.log('switchover: cluster %s has handed over, and this cluster is the active'
                           ' site in epoch %d', other.cluster, other.site.epoch + 1)
            self._standby.promote(other.site.epoch + 1, None)

    def _is_granted(self, other: SiteReport) -> bool:
        """Return whether this standby may take over.  The report may be of any age, and a forced
        start may have given the other site a new timeline since the grant."""
        table, offer = self._tables.in_force, other.site.offer
        if offer is None:
            return False
        if not is_granted(other.site, self._sites.cluster_id, self._standby.last_shown):
            return False
        if self._tables.pending or role_of(table) is not SiteRole.STANDBY:
            return False
        follows_other = ((table.upstream.cluster_id, table.whole) == (other.cluster_id, None)
                         and table.upstream.history in (offer.history, other.history))
        return follows_other and table.site.epoch == other.site.epoch

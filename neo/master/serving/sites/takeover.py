"""What a primary knows about the other site, and what follows from it: the site epoch, takeovers
and fencing (docs/design/standby.md).  The admin nodes fetch the other site's reports."""
import logging
from collections.abc import Callable

from ....cluster.formatting import duration
from ....cluster.ids import tid_text, time_of
from ....cluster.nodes.node import Node, Peer, refused
from ....cluster.table.cluster_version import OLD_SITE, PREVIOUS, is_finalized
from ....cluster.table.incomplete import REASONS, incomplete_text
from ....cluster.table.partition_table import PartitionTable
from ....cluster.table.sites import (SiteRole, are_related, claim_in, is_paused, outranks, role_of,
                                     supersedes, without_fence)
from ....cluster.table.timelines import since
from ....protocol.limits import MAX_EPOCH_STEP, RESTART_CHECK, RESTART_IDLE, SITE_FRESH
from ....protocol.packets import Takeover
from ....protocol.types import Claim, Incomplete, Site, SiteReport, as_reason
from ....protocol.wording import UPSTREAM
from ...announcements import ordered
from ...notes import Notes
from ...tables import Tables
from ..commit.tids import Transactions
from ..history.completeness import Completeness
from ..history.holds import Holds
from ..settings.pending_commands import PendingCommands
from .drill import Drills
from .standby import MARKED, Standby

CHECK = 'other site'            # timer
SPLIT = ('split brain with cluster %s: both sites accept writes. Stop its applications. It turns'
         ' read-only once its admin nodes reach this cluster: check ' + UPSTREAM + ' there')
UNWATCHED = ('cluster %s would not notice a takeover: its admin nodes need ' + UPSTREAM +
             ' for this cluster, and must reach it')


class Sites:
    """The knowledge of one term.  `release()` finishes the commits that `holds_commits` parked."""

    def __init__(self, node: Node, cluster_id: bytes, tables: Tables,
                 transactions: Transactions, standby: Standby, commands: PendingCommands,
                 holds: Holds, notes: Notes, completeness: Completeness,
                 release: Callable[[], None]) -> None:
        self._node, self.cluster_id, self._tables = node, cluster_id, tables
        self._standby, self._commands, self._release = standby, commands, release
        self._holds = holds
        self._completeness = completeness
        self.drills = Drills(node, cluster_id, tables, notes, standby, holds)
        self._other: SiteReport | None = None
        self._heard = 0.0
        self._danger, self._danger_since = '', 0.0      # what the last reports have shown
        self._not_following = ''        # why a fenced cluster does not follow by itself
        # After an outage, the standby may have taken over.  Nobody decides that within seconds.
        active = max(time_of(transactions.last_told), tables.in_force.site.time)
        self.holds_commits = (holds.awaits_standby() and not tables.in_force.read_only
                              and node.followed_time() - active > RESTART_IDLE)
        if self.holds_commits:
            node.set_timer(CHECK, node.now + RESTART_CHECK, lambda node: self.allow_commits())

    def allow_commits(self) -> None:
        if self.holds_commits:
            self.holds_commits = False
            self._release()

    def give_up(self) -> None:
        self.holds_commits = False

    # -- the other site -------------------------------------------------------------------------
    @property
    def other(self) -> SiteReport | None:
        """Return the other site's last report, unless it is too old."""
        return self._other if self._node.now - self._heard <= SITE_FRESH else None

    def learn(self, report: SiteReport, not_following: str) -> None:
        table, known = self._tables.newest, self.other
        if known is not None and self._is_related(known) and not self._is_related(report):
            return                      # admin nodes may watch different clusters
        self._other, self._heard = report, self._node.now
        self._not_following = as_reason(not_following)
        if (danger := self._danger_in(report)) != self._danger or known is None:
            self._danger, self._danger_since = danger, self._heard
        self.drills.learn(report)
        if table.follows and report.cluster_id == table.upstream.cluster_id:
            self._completeness.learn_upstream(report)
        if not table.follows:
            self.consider(claim_in(report))
        elif (report.cluster_id == table.upstream.cluster_id
              and self._is_plausible(report.site) and outranks(report.site, table.site)):
            self._tables.write(table.with_site(without_fence(report.site)))
        self.allow_commits()

    def _danger_in(self, report: SiteReport | None) -> str:
        if report is None or not self._is_related(report) or not claim_in(report):
            return ''
        role = role_of(self._tables.in_force)
        if role is SiteRole.ACTIVE:
            return SPLIT
        return UNWATCHED if role is SiteRole.STANDBY and report.watches is None else ''

    def danger(self) -> str:
        """Return SPLIT or UNWATCHED, once the other site has had time to hear from this one."""
        has_lasted = self._heard - self._danger_since > SITE_FRESH
        return self._danger if has_lasted and self._danger == self._danger_in(self.other) else ''

    def last_site_of(self, cluster_id: bytes) -> Site | None:
        """Return the epoch that this cluster has last reported, however long ago."""
        other = self._other
        if other is None or other.cluster_id != cluster_id or not self._is_plausible(other.site):
            return None
        return without_fence(other.site)

    def _is_related(self, report: SiteReport) -> bool:
        return are_related(self._tables.newest, self.cluster_id, report.cluster_id,
                           report.upstream and report.upstream.cluster_id)

    def _is_plausible(self, site: Site) -> bool:
        return bool(site.epoch <= self._tables.newest.site.epoch + MAX_EPOCH_STEP)

    def consider(self, claim: Claim | None) -> None:
        """Fence this cluster if that claim supersedes it."""
        table = self._tables.newest
        if claim is None or not self._is_plausible(claim.site) or not supersedes(
                claim, table, self.cluster_id):
            return
        self._node.log('cluster %s has taken over, in epoch %d: this cluster is read-only',
                       claim.cluster, claim.site.epoch,
                       level=logging.INFO if table.site.fenced else logging.WARNING)
        self._tables.write(table.with_site(without_fence(claim.site)._replace(fenced=True)))

    def should_follow(self) -> bool:
        """Return whether this fenced cluster may become a standby without a command."""
        other, site = self.other, self._tables.in_force.site
        return bool(self._standby.is_superseded() and other is not None and claim_in(other)
                    and self._is_related(other) and other.site.epoch >= site.epoch)

    def problem(self) -> str:
        """Return the warning about the pair of sites, with what ends it, or ''."""
        table = self._tables.in_force
        site = table.site
        if self._other and self.danger():
            return self._danger % self._other.cluster
        if not site.fenced:
            return self.drills.problem(self.other) or self._outdated_standby()
        if is_paused(table):
            return 'writes are paused for a switchover'
        other = self.other
        if self._completeness.reason and site.offer is None and not self.should_follow():
            return ('this cluster is fenced, and %s. It becomes a standby once the other site is'
                    ' active and reachable. Only if that site is lost, run `neoctl takeover'
                    ' --force`, and restore a backup' % incomplete_text(self._completeness.reason))
        idle = [SiteRole.TRIAL, SiteRole.FENCED]
        follows_us = other and other.upstream and other.upstream.cluster_id == self.cluster_id
        if follows_us and site.offer is None and other and not outranks(site, other.site):
            idle.append(SiteRole.STANDBY)
        if other is not None and self._is_related(other) and role_of(other) in idle:
            return ('this cluster is fenced, and cluster %s is not active either: run `neoctl'
                    ' takeover` on the site that should accept writes' % other.cluster)
        if site.offer is not None:
            return ('this cluster has handed over to its standby, and is read-only. The switchover'
                    ' completes once both sites reach each other. If one of them is lost, run'
                    ' `neoctl takeover` on the other')
        text = 'the other site has taken over in epoch %d, and this cluster is read-only' % (
            site.epoch)
        if self.should_follow():
            return text + (': ' + self._not_following if self._not_following else
                           ': it is becoming a standby')
        return text + ('. It becomes a standby once an admin node reaches that site. If that site'
                       ' is lost: neoctl takeover')

    def _outdated_standby(self) -> str:
        other = self.other
        if other is None or other.upstream is None or role_of(other) is not SiteRole.STANDBY:
            return ''
        is_ours = other.upstream.cluster_id == self.cluster_id
        if not is_ours or other.version >= self._tables.in_force.version:
            return ''
        if is_finalized(self._tables.in_force):
            return ('cluster %s cannot replicate this finalized cluster: upgrade it, and run'
                    ' `neoctl finalize` there' % other.cluster)
        return 'the standby cannot replicate: ' + OLD_SITE % other.cluster

    # -- takeover -------------------------------------------------------------------------------
    def take_over(self, peer: Peer, request_id: int, packet: Takeover) -> None:
        """Raises Refused."""
        node, table, other = self._node, self._tables.newest, self.other
        dry_run = packet.dry_run
        # The rescue for a failback may take hours, and the other site can be lost meanwhile.
        is_urgent = other is None and role_of(table) is not SiteRole.ACTIVE
        self._standby.check_no_change(cancels_start=is_urgent)
        if other is not None and not self._is_related(other):
            other = None
        role, offer = role_of(table), table.site.offer
        if role is SiteRole.ACTIVE and (text := self._why_needless(table, other)):
            node.answer(peer, request_id, Takeover.Answer(text, False))
            return
        if packet.needs_copy and (lack := self._what_is_missing(table)):
            raise refused('%s. The other site or a backup may have more. To take over anyway, run'
                          ' `neoctl takeover --force`', lack)
        # The standby that was offered the next epoch may have begun it.
        epoch = 1 + max(table.site.epoch + (offer is not None),
                        other.site.epoch if other and self._is_plausible(other.site) else 0)
        text = 'the cluster %s the active site, in epoch %d' % (
            'would become' if dry_run else 'is now', epoch)
        if role is SiteRole.STANDBY:
            text += ': ' + self._standby.prepare_promotion(dry_run, insists=packet.needs_copy)
        elif self.drills.is_running:
            text += self._drill_text(table, dry_run)
        elif role is SiteRole.FENCED:
            text += '. It lacks what the other site has committed since it was fenced'
        if role is not SiteRole.STANDBY and self._completeness.reason:
            text += MARKED % REASONS[self._completeness.reason]
        if dry_run and self._other is not None and self._is_related(self._other):
            text += '. Cluster %s was last heard %s ago' % (
                self._other.cluster, duration(int(max(0, node.now - self._heard))))
        if other is not None and claim_in(other):
            if not dry_run:
                text += '. Cluster %s turns read-only as soon as it learns of this' % other.cluster
            elif table.follows:
                text += '. If it still runs, `neoctl switchover` would lose nothing'
        elif other is None or role_of(other) is role is SiteRole.STANDBY:
            text += '. The other site may accept writes until it learns of this'
        if self._other is not None and is_finalized(table) and not is_finalized(self._other):
            text += '. This cluster is finalized, and refuses applications of NEO ' + PREVIOUS
        answer = Takeover.Answer(text, True)
        if dry_run:
            node.answer(peer, request_id, answer)
            return
        self._standby.cancel_start()
        ordered(node, peer, '%s', text)
        if role is SiteRole.STANDBY:
            self._standby.promote(epoch, (peer, request_id, answer))
        else:
            promotion = table.upstream.ended if table.upstream else self._tables.history
            table = table.suspending_deletion('a takeover')
            table = table.with_site(Site(epoch, promotion, False, int(node.followed_time()), None))
            self._commands.write(peer, request_id, self._completeness.promoted(table), answer)

    def _drill_text(self, table: PartitionTable, dry_run: bool) -> str:
        copied = self._copied(table)
        if not copied:
            return '. It has only what was restored or committed during the drill'
        text = '. It lacks what cluster %s has committed after %s' % (
            table.upstream.cluster, tid_text(copied))
        if self._standby.last_shown > copied:
            text += ', and keeps the commits of the drill'
            if dry_run:
                text += '. To discard those, first run `neoctl truncate %#018x`' % copied
        return text

    def _copied(self, table: PartitionTable) -> int:
        """Return the last transaction that this standby, or this drill, has of its upstream."""
        if table.follows:
            return self._standby.last_shown
        truncations = [cut.tid for cut in since(table.cuts, table.upstream.ended)]
        return int(min([table.upstream.whole, *truncations]))

    def _what_is_missing(self, table: PartitionTable) -> str:
        """Return why a takeover has to be forced, or ''."""
        if self._completeness.reason:
            last = self._standby.last_shown
            has = 'only the transactions up to ' + tid_text(last) if last else 'nothing'
            return '%s: it has %s' % (incomplete_text(self._completeness.reason), has)
        if not (table.follows or self.drills.is_running):
            return ''
        copied = self._copied(table)
        if not copied:
            return 'this cluster is no copy of cluster %s: it has nothing that was replicated' % (
                table.upstream.cluster)
        if self._completeness.is_below_goal(copied):    # a stored drill may lack the mark
            return REASONS[Incomplete.FIRST_COPY]
        return ''

    def _why_needless(self, table: PartitionTable, other: SiteReport | None) -> str:
        """Return why this active site has nobody to take over from, or ''."""
        if other is not None:
            return '' if claim_in(other) or outranks(other.site, table.site) else (
                'this cluster is already the active site, in epoch %d' % table.site.epoch)
        return '' if table.upstream or table.site.epoch or self._holds.has_standbys() else (
            'nothing was changed: this cluster accepts writes, and knows of no other site')

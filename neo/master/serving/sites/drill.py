"""A drill: a standby accepts writes without fencing its upstream (docs/design/standby.md)."""
from ....cluster.ids import standby_key
from ....cluster.nodes.node import Node, Peer, Refused, refused
from ....cluster.notes.declared import (DRILL_OF_STANDBY, FOLLOWED_PROMOTION, DrillingStandby,
                                        Promotion)
from ....cluster.table.sites import SiteRole, role_of
from ....cluster.table.timelines import since
from ....protocol.packets import Drill
from ....protocol.types import ErrorCode, SiteReport
from ...announcements import ordered
from ...notes import Notes
from ...tables import Tables
from ..history.holds import Holds
from .standby import Standby


class Drills:

    def __init__(self, node: Node, cluster_id: bytes, tables: Tables, notes: Notes,
                 standby: Standby, holds: Holds) -> None:
        self._node, self._cluster_id, self._tables = node, cluster_id, tables
        self._notes, self._standby, self._holds = notes, standby, holds

    @property
    def is_running(self) -> bool:
        """A promotion that the other site has followed is a manual failover, not a drill."""
        table = self._tables.in_force
        if role_of(table) is not SiteRole.TRIAL:
            return False
        return self._notes.first(FOLLOWED_PROMOTION) != Promotion(standby_key(table.upstream.ended))

    def learn(self, report: SiteReport) -> None:
        """Remember what this report of the other site says about drills."""
        table, role, key = self._tables.in_force, role_of(report), standby_key(report.cluster_id)
        is_copy = report.upstream is not None and report.upstream.cluster_id == self._cluster_id
        is_upstream = table.upstream is not None and table.upstream.cluster_id == report.cluster_id
        if is_copy and is_upstream and role is SiteRole.STANDBY and self.is_running:
            promotion = table.upstream.ended
            timelines = [promotion, *[cut.history for cut in since(table.cuts, promotion)]]
            if report.upstream and report.upstream.history in timelines:    # else it is outdated
                self._notes.put(FOLLOWED_PROMOTION, Promotion(standby_key(promotion)))
        serves_us = is_upstream and (table.follows or self.is_running)
        if is_copy and role is SiteRole.TRIAL and not serves_us:
            self._notes.put(DRILL_OF_STANDBY, DrillingStandby(key, report.cluster))
        elif is_copy or self._is_noted(key, report.cluster):
            self._notes.put(DRILL_OF_STANDBY)

    def _is_noted(self, key: int, cluster: str) -> bool:
        """A site that was restored into a new cluster has the same name, and another id."""
        noted = self._notes.first(DRILL_OF_STANDBY)
        return noted is not None and (noted.key == key or noted.cluster == cluster)

    def problem(self, other: SiteReport | None) -> str:
        """Return the warning about a drill on either site, or ''."""
        if self.is_running:
            return ('this cluster is in a drill: it accepts writes, and does not replicate cluster'
                    ' %s. To end the drill, run `neoctl drill --end`. If that cluster is lost or'
                    ' retired, run `neoctl takeover`' % self._tables.in_force.upstream.cluster)
        noted = self._notes.first(DRILL_OF_STANDBY)
        is_retired = other is None and not self._holds.has_standbys()
        if not noted or is_retired:
            return ''
        name = noted.cluster
        return ('cluster %s %s, and does not replicate this one: run `neoctl drill --end` there' % (
            name, 'is in a drill' if other else 'was in a drill when it was last reached'))

    def begin(self, peer: Peer, request_id: int, dry_run: bool, other: SiteReport | None) -> None:
        """Raises Refused."""
        self._standby.check_no_change()
        node, table = self._node, self._tables.newest
        if self.is_running:
            node.answer(peer, request_id, Drill.Answer('the cluster is already in a drill', False))
            return
        if not table.follows:
            raise refused('this cluster is not a standby: only a standby can begin a drill')
        if other is not None and other.site.offer is not None:
            raise refused('a switchover is in progress')
        text = ('the cluster %s writes for a drill: %s. The other site is not fenced, and nothing'
                ' is replicated until `neoctl drill --end`' % (
                    'would accept' if dry_run else 'now accepts',
                    self._standby.prepare_promotion(dry_run)))
        if dry_run:
            node.answer(peer, request_id, Drill.Answer(text, True))
            return
        ordered(node, peer, '%s', text)
        self._standby.promote(None, (peer, request_id, Drill.Answer(text, True)))

    def end(self, peer: Peer, request_id: int, dry_run: bool, other: SiteReport | None) -> None:
        """Raises Refused."""
        table = self._tables.in_force
        if not table.follows:
            self._standby.check_no_change()
            if not self.is_running:
                raise refused('this cluster is not in a drill')
            if other is None:
                raise Refused(ErrorCode.NOT_READY, 'no admin node reaches cluster %s, so nothing'
                              ' was removed, and the drill continues. If that cluster is lost, run'
                              ' `neoctl takeover`' % table.upstream.cluster)
        self._standby.start(peer, request_id, dry_run, ends_drill=True)

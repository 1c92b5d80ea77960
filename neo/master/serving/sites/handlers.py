"""Packet handlers for standbys, switchovers and takeovers."""
from ....cluster.nodes.node import Peer, handles, refused
from ....cluster.nodes.roles import PASSIVE_WATCHER, may_send_commands
from ....cluster.table.cluster_version import TOO_OLD, is_too_old
from ....protocol.packets import (DescribeSite, Drill, Follow, PlanFollowing, RelaySite,
                                  ReportRescue, ReportTakeover, SetUpstream, Switchover, Takeover)
from ....protocol.types import ClusterState, NodeKind
from ..parts import MasterWithServing


@handles(Follow, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def follow(master: MasterWithServing, peer: Peer, packet: Follow, request_id: int) -> None:
    if not may_send_commands(peer.role):
        raise refused('replicating from another cluster requires an admin node certificate')
    if is_too_old(peer, master.tables.newest):
        raise refused(TOO_OLD)
    serving = master.serving
    held = serving.limited_holds.for_upstream() if master.tables.in_force.follows else None
    master.answer(peer, request_id, Follow.Answer(
        serving.standby.appoint(peer, packet.lag), serving.transactions.last_told,
        serving.standby.is_dry_run, serving.standby.ends_drill, serving.standby.wants_rescue, held,
        serving.standby.refuses_drill))


@handles(ReportRescue, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def report_rescue(master: MasterWithServing, peer: Peer, packet: ReportRescue,
                  request_id: int) -> None:
    master.serving.standby.rescued(peer, packet)
    master.answer(peer, request_id, ReportRescue.Answer())


@handles(PlanFollowing, sender=NodeKind.ADMIN)
def plan_following(master: MasterWithServing, peer: Peer, packet: PlanFollowing,
                   request_id: int) -> None:
    master.status.check_runs()
    master.serving.standby.start(peer, request_id, dry_run=True, refuses_drill=packet.refuses_drill)


@handles(SetUpstream, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def set_upstream(master: MasterWithServing, peer: Peer, packet: SetUpstream,
                 request_id: int) -> None:
    master.serving.standby.change(peer, request_id, packet)


@handles(Switchover, sender=NodeKind.ADMIN)
def switchover(master: MasterWithServing, peer: Peer, packet: Switchover, request_id: int) -> None:
    master.status.check_runs()
    master.serving.switching.order(peer, request_id, packet)


@handles(DescribeSite, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def describe_site(master: MasterWithServing, peer: Peer, packet: DescribeSite,
                  request_id: int) -> None:
    master.answer(peer, request_id, DescribeSite.Answer(master.serving.switching.report()))


@handles(RelaySite, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def relay_site(master: MasterWithServing, peer: Peer, packet: RelaySite, request_id: int) -> None:
    if not may_send_commands(peer.role):
        raise refused('reporting on the other site requires an admin node certificate')
    serving = master.serving
    serving.sites.learn(packet.report, packet.not_following)
    serving.switching.advance()
    if peer.connection in master.peers:
        master.answer(peer, request_id, RelaySite.Answer(
            serving.sites.should_follow(), serving.switching.is_urgent()))


@handles(Takeover, sender=NodeKind.ADMIN)
def takeover(master: MasterWithServing, peer: Peer, packet: Takeover, request_id: int) -> None:
    master.status.check_runs()
    master.serving.sites.take_over(peer, request_id, packet)


@handles(Drill, sender=NodeKind.ADMIN)
def drill(master: MasterWithServing, peer: Peer, packet: Drill, request_id: int) -> None:
    master.status.check_runs()
    sites = master.serving.sites
    if master.tables.in_force.site.fenced:
        raise refused('%s', sites.problem())
    step = sites.drills.end if packet.ends else sites.drills.begin
    step(peer, request_id, packet.dry_run, sites.other)


@handles(ReportTakeover, sender=NodeKind.CLIENT)
def report_takeover(master: MasterWithServing, peer: Peer, packet: ReportTakeover,
                    request_id: int) -> None:
    if master.phase == ClusterState.RUNNING and peer.role != PASSIVE_WATCHER:
        master.serving.sites.consider(packet.claim)

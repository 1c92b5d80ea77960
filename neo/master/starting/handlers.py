"""The packet handlers for a forced start."""
from ...cluster.nodes.node import Peer, Refused, handles
from ...protocol.packets import ForceStart, ForgetCluster, PlanForcedStart
from ...protocol.types import ClusterState, ErrorCode, NodeKind
from ..announcements import ordered
from ..base import MasterBase
from .forcing import TERMS_AHEAD
from .start_requests import ForcedStart


@handles(ForceStart, PlanForcedStart, sender=NodeKind.ADMIN)
def force(master: MasterBase, peer: Peer, packet: ForceStart | PlanForcedStart,
          request_id: int) -> None:
    is_question = type(packet) is PlanForcedStart
    may_be_fresh = isinstance(packet, ForceStart) and packet.may_be_fresh
    reason = ''
    if master.phase != ClusterState.RECOVERING or master.tables.pending:
        reason = 'there is nothing to force: the cluster is %s' % (
            master.phase.name if master.phase != ClusterState.RECOVERING else 'about to start')
    elif not master.fresh_start.is_cluster_remembered():
        reason = 'there is no cluster yet: create one with `neoctl start`'
    elif master.voter.is_led():
        reason = ('another master is about to start the cluster: check `neoctl print summary`, then'
                  ' repeat the command')
    elif master.start_requests.forced is not None:
        reason = 'another forced start is in progress'
    elif (is_question or may_be_fresh) and master.election.elsewhere:
        reason = master.reason
    if reason:
        raise Refused(ErrorCode.NOT_READY, reason)
    if not is_question:
        master.stand(TERMS_AHEAD + master.rnd.randrange(TERMS_AHEAD))
    elif not master.leads:              # storages report their state only with a promise
        master.stand()
    if not master.leads:
        raise Refused(ErrorCode.NOT_READY, master.reason)
    master.start_requests.forced = ForcedStart(peer, request_id, is_question, may_be_fresh)
    if not is_question:
        ordered(master, peer, 'starting the cluster with the connected storages')
    master.consider()


@handles(ForgetCluster, sender=NodeKind.MASTER)
def forget_cluster(master: MasterBase, peer: Peer, packet: ForgetCluster, request_id: int) -> None:
    if peer is not master.voter.leader:
        return                          # its table will be refused too
    master.log('%s replaces the lost cluster by a new one', master.members.describe(peer.id))
    master.forget_cluster()
    # Answers to a pre-vote may be on their way, with the tables of the lost cluster.
    for fellow in master.fellows.reached():
        assert fellow.peer is not None
        master.part(fellow.peer, 'a new cluster begins')

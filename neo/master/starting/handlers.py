"""The packet handler for a forced start."""
from ...cluster.nodes.node import Peer, Refused, handles
from ...protocol.packets import ForceStart, PlanForcedStart
from ...protocol.types import ClusterState, ErrorCode, NodeKind
from ..announcements import ordered
from ..base import MasterBase
from .forcing import TERMS_AHEAD
from .start_requests import ForcedStart


@handles(ForceStart, PlanForcedStart, sender=NodeKind.ADMIN)
def force(master: MasterBase, peer: Peer, packet: ForceStart | PlanForcedStart,
          request_id: int) -> None:
    is_question = type(packet) is PlanForcedStart
    reason = ''
    if master.phase != ClusterState.RECOVERING or master.tables.pending:
        reason = 'there is nothing to force: the cluster is %s' % (
            master.phase.name if master.phase != ClusterState.RECOVERING else 'about to start')
    elif master.tables.newest is None:
        reason = 'there is no cluster yet: create one with `neoctl start`'
    elif master.voter.is_led():
        reason = ('another master is about to start the cluster: check `neoctl print summary`, then'
                  ' repeat the command')
    elif master.start_requests.forced is not None:
        reason = 'another forced start is in progress'
    elif is_question and master.election.elsewhere:
        reason = master.reason
    if reason:
        raise Refused(ErrorCode.NOT_READY, reason)
    if not is_question:
        master.stand(TERMS_AHEAD + master.rnd.randrange(TERMS_AHEAD))
    elif not master.leads:              # storages report their state only with a promise
        master.stand()
    if not master.leads:
        raise Refused(ErrorCode.NOT_READY, master.reason)
    master.start_requests.forced = ForcedStart(peer, request_id, is_question)
    if not is_question:
        ordered(master, peer, 'starting the cluster with the connected storages')
    master.consider()

"""What the admin node of a neoserver does for the other members of its cluster
(docs/design/members.md)."""
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from ..cluster.formatting import rows_text
from ..cluster.monitoring import health
from ..cluster.nodes.node import Peer, Refused, handles, refused
from ..cluster.table.floor import waiting_text
from ..cluster.table.partition_table import PartitionTable
from ..protocol.packets import DescribeCluster, DescribeServer, OrderServer
from ..protocol.types import ErrorCode, NodeKind, NodeState, Reach, ServerOrder, ServerState


@dataclass
class OwnServer:
    """The neoserver that runs this admin node.  Its volume has the cluster `cluster_id`, if any.
    `why_down` is what it knows about a cluster that does not start."""
    pass_on: Callable[[ServerOrder], None]
    cluster_id: bytes | None
    state: ServerState | None = None
    why_down: str = ''
    old_backups: tuple[str, ...] = ()           # lines for the status
    why_not_ready: str = ''             # although its nodes may be up to date

    def is_stranger(self, cluster_id: bytes | None) -> bool:
        """The server's backup and its commands must not reach another cluster of the same name."""
        return self.cluster_id is not None and cluster_id not in (None, self.cluster_id)


def _state_of(admin: Any) -> ServerState:
    if admin.server is None:
        raise refused('this admin node belongs to no neoserver')
    if admin.server.state is None:
        raise Refused(ErrorCode.NOT_READY, 'its neoserver is starting')
    state: ServerState = admin.server.state
    return state


@handles(DescribeServer, sender=NodeKind.CTL)
def describe_server(admin: Any, peer: Peer, packet: DescribeServer, request_id: int) -> None:
    state = _state_of(admin)
    is_running = admin.is_served() and admin.cluster_id == state.cluster_id
    admits = is_running and admin.latest().refusal is None
    admin.answer(peer, request_id, DescribeServer.Answer(state, is_running, admits))


@handles(OrderServer, sender=NodeKind.CTL)
def order_server(admin: Any, peer: Peer, packet: OrderServer, request_id: int) -> None:
    if packet.cluster_id != _state_of(admin).cluster_id:
        raise refused('its volume has changed meanwhile')
    admin.server.pass_on(ServerOrder(packet.order))
    admin.answer(peer, request_id, OrderServer.Answer())


def why_not_up_to_date(description: DescribeCluster.Answer, host: str) -> str | None:
    """Return why a rolling update must not go on from the server on this host to the next one."""
    if not health.is_serving(description):
        return health.why_not_serving(description)
    own = [node for node in description.nodes if node.address and node.address.host == host]
    masters = [node for node in own if node.kind == NodeKind.MASTER]
    if not masters:
        return None                     # the growth begins only when the first server is updated
    table = PartitionTable.unpack(description.table)
    if not any(node.state == NodeState.RUNNING and node.id in table.masters for node in masters):
        return 'the master of this server has not joined the cluster'
    if waiting := waiting_text(table, description.floor):
        return waiting
    for node in own:
        if node.kind == NodeKind.STORAGE and node.state == NodeState.RUNNING:
            if node.reach != Reach.OK:
                return '%s: %s' % (node.id, node.condition)
            if behind := table.out_of_date.get(node.id):
                return '%s is catching up with %s' % (node.id, rows_text(sorted(behind)))
            if table.rows_of(node.id):
                return None
    return 'this server has no copies yet'

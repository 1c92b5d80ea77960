"""Packet handlers for reports of clients that cannot reach a node."""
from ....cluster.nodes.node import Peer, handles
from ....protocol.packets import CannotReach, ClientRedirected
from ....protocol.types import ClusterState, NodeKind
from ..parts import MasterWithServing


@handles(CannotReach, sender=NodeKind.CLIENT)
def cannot_reach(master: MasterWithServing, peer: Peer, packet: CannotReach,
                 request_id: int) -> None:
    if master.serving is not None:
        master.serving.reachability.complain(peer, packet)


@handles(ClientRedirected, sender=NodeKind.MASTER)
def client_redirected(master: MasterWithServing, peer: Peer, packet: ClientRedirected,
                      request_id: int) -> None:
    if master.phase == ClusterState.RUNNING:
        master.serving.reachability.redirected(peer, packet)

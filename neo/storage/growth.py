"""Reports how much has been written, which decides when the primary packs."""
from ..cluster.nodes.node import Peer, handles
from ..protocol.packets import MeasureGrowth
from ..protocol.types import ClusterState, NodeKind
from .queries import Queried


@handles(MeasureGrowth, sender=NodeKind.MASTER, phase=ClusterState.RUNNING)
def measure_growth(node: Queried, peer: Peer, packet: MeasureGrowth, request_id: int) -> None:
    node.answer(peer, request_id, MeasureGrowth.Answer(
        node.query(node.engine.last_tid, packet.upto), node.transactions.written,
        node.engine.used()))

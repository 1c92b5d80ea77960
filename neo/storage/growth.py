"""Reports how much has been written, which decides when the primary packs."""
from typing import TYPE_CHECKING

from ..cluster.nodes.node import Peer, handles
from ..protocol.packets import MeasureGrowth
from ..protocol.types import ClusterState, NodeKind

if TYPE_CHECKING:
    from .node import Storage


@handles(MeasureGrowth, sender=NodeKind.MASTER, phase=ClusterState.RUNNING)
def measure_growth(node: 'Storage', peer: Peer, packet: MeasureGrowth, request_id: int) -> None:
    node.answer(peer, request_id, MeasureGrowth.Answer(
        node.query(node.engine.last_tid, packet.upto), node.transactions.written,
        node.engine.used()))

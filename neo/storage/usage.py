"""Answers the scans of `neoctl top` with sums instead of records."""
from ..cluster.nodes.node import Peer, handles
from ..cluster.records import usage
from ..protocol.packets import SumObjects, SumRecords
from ..protocol.types import MAX_OID, ClusterState, NodeKind
from .queries import Queried
from .reads import range_must_wait, small_chunk_for


def _must_wait(node: Queried, peer: Peer, packet: SumObjects | SumRecords, stop: int,
               request_id: int) -> bool:
    peer.data.in_background = True
    return bool(node.scans.must_wait(node, peer, packet, request_id)
                or range_must_wait(node, peer, packet, stop, request_id))


@handles(SumObjects, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def sum_objects(node: Queried, peer: Peer, packet: SumObjects, request_id: int) -> None:
    if not _must_wait(node, peer, packet, packet.before, request_id):
        records, following = node.query(node.engine.objects, packet.start, packet.before,
                                        node.placement, packet.rows, *small_chunk_for(node, peer))
        node.answer(peer, request_id, SumObjects.Answer(*usage.of_objects(records), following))


@handles(SumRecords, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def sum_records(node: Queried, peer: Peer, packet: SumRecords, request_id: int) -> None:
    if not _must_wait(node, peer, packet, packet.stop, request_id):
        records, following = node.query(
            node.engine.records, packet.start, packet.after_oid, packet.stop, node.placement,
            packet.rows, *small_chunk_for(node, peer), MAX_OID)
        node.answer(peer, request_id, SumRecords.Answer(*usage.of_revisions(records), following))

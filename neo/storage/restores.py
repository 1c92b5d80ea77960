"""Answers the questions with which a restore verifies and resumes, without sending any data."""
from ..cluster.nodes.node import Peer, handles
from ..cluster.records import digests
from ..protocol.packets import DigestHistory, FindExisting
from ..protocol.types import ClusterState, NodeKind, RecordPosition
from .queries import Queried
from .reads import horizon_must_wait, not_readable, range_must_wait


@handles(DigestHistory, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def digest_history(node: Queried, peer: Peer, packet: DigestHistory, request_id: int) -> None:
    if range_must_wait(node, peer, packet, packet.stop, request_id):
        return
    page = packet.stop, node.placement, packet.rows, node.amounts.fill_rows, node.amounts.fill_chunk
    if packet.metadata:
        found, tid = node.query(node.engine.transactions, packet.start, *page)
        digest, following = digests.of_metadata(found), tid and RecordPosition(tid, None)
    else:
        found, following = node.query(node.engine.records, packet.start, packet.after_oid, *page)
        digest = digests.of_records(found)
    node.answer(peer, request_id, DigestHistory.Answer(digest.to_bytes(16), following))


@handles(FindExisting, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def find_existing(node: Queried, peer: Peer, packet: FindExisting, request_id: int) -> None:
    if missing := set(node.placement.of_oids(packet.oids)) - node.readable:
        raise not_readable(node, min(missing))
    if horizon_must_wait(node, peer, packet, packet.before, request_id):
        return
    outlines = node.query(node.engine.outlines, [(oid, packet.before) for oid in packet.oids])
    node.answer(peer, request_id, FindExisting.Answer(tuple([
        oid for oid, found in zip(packet.oids, outlines) if found is not None and found.has_data])))

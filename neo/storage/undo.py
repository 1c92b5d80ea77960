"""What a storage knows of a transaction that a client is about to undo."""
from ..cluster.ids import without_chunks
from ..cluster.nodes.node import Refused, handles
from ..protocol.limits import MiB
from ..protocol.packets import FindEarlier, PrepareUndo
from ..protocol.types import MAX_ID, ClusterState, ErrorCode, NodeKind, Undone
from .engine.interface import BrokenData
from .reads import not_readable
from .serve_clients import park

CLIENT = NodeKind.CLIENT
RUNNING = ClusterState.RUNNING
COMPARED = 8 * MiB              # bytes after which one request compares no more revisions


@handles(PrepareUndo, sender=CLIENT, phase=RUNNING)
def prepare_undo(node, peer, packet, request_id):
    transactions = node.transactions
    for oid in packet.oids:
        row = node.placement.of_oid(oid)
        if row not in node.readable:
            raise not_readable(node, row)
        if transactions.locked:
            ttid = transactions.locked_object(oid, MAX_ID)
            if ttid is not None:
                park(node, peer, packet, request_id, ttid)
                return
    node.answer(peer, request_id, PrepareUndo.Answer(packet.tid, node.query(
        undone, node.engine, transactions.current, packet.oids, packet.tid)))


def undone(engine, current, oids, tid):
    """`[Undone]` of these objects without parts of blobs; `current` are the CurrentTids, which are
    asked for the same when the undo is stored."""
    oids = without_chunks(oids)
    changed = [oid for oid in oids if current[oid] != tid]
    same = _are_same(engine, changed, tid) if changed else {}
    return [Undone(oid, current[oid], same.get(oid, True),
                   before.tid if before is not None and before.has_data else None)
            for oid, before in zip(oids, engine.outlines([(oid, tid) for oid in oids]))]


def _are_same(engine, oids, tid):
    """`{oid: bool}`: have these, which were written later too, the data of `tid` again?  Where
    that is not certain, the answer is no, and the client compares them."""
    found, left = {}, COMPARED
    for oid, written, last in zip(oids, engine.outlines([(oid, tid + 1) for oid in oids]),
                                  engine.outlines([(oid, MAX_ID) for oid in oids])):
        if written is None or written.tid != tid:
            raise Refused(ErrorCode.NO_REVISION,
                          'object %#x has no revision at %#x' % (oid, tid))
        found[oid] = written[1:] == last[1:]
        if found[oid] and written.has_data:     # checksums can be made to collide
            data = _data(engine, oid, tid) if left > 0 else None
            found[oid] = data is not None and data == _data(engine, oid, last.tid)
            left -= len(data or b'')
    return found


def _data(engine, oid, tid):
    """Return the stored bytes of this revision, or None if they are corrupt."""
    try:
        return engine.load(oid, tid + 1)[4]
    except BrokenData:
        return None


@handles(FindEarlier, sender=CLIENT, phase=RUNNING)
def find_earlier(node, peer, packet, request_id):
    count = max(1, min(packet.count, node.amounts.chunk_rows))
    node.answer(peer, request_id, FindEarlier.Answer(
        node.query(node.engine.earlier, packet.before, count)))

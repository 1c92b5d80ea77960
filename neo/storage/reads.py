"""What a storage lets clients read, and other storages copy: never something of which others may
not know yet."""
from functools import partial

from ..cluster.nodes.node import Refused, handles
from ..protocol.checksum import NO_DATA
from ..protocol.codec import deflated
from ..protocol.limits import MAX_MESSAGE
from ..protocol.packets import (CopyHistory, FindMissing, ListObjects, ListRecords, ListSerials,
                                ListTombstones, ListTransactions, Load, LoadSome, Measure,
                                ObjectHistory, RowsTold)
from ..protocol.types import (MAX_ID, MAX_OID, ClusterState, ErrorCode, LastRevision, NodeKind,
                              RecordPosition, RowTid)
from . import blob_scan
from .engine.columns import split
from .engine.interface import BrokenData, Unreadable
from .serve_clients import available, park

CLIENT, STORAGE = NodeKind.CLIENT, NodeKind.STORAGE
RUNNING = ClusterState.RUNNING
LOOKED_UP = 100         # objects, before it is looked whether the answer is long enough


def not_readable(node, row):
    return Refused(ErrorCode.NOT_HERE, '%s has no readable cell of partition %d' % (node.id, row))


def must_wait(node, peer, packet, request_id):
    """Check that the object of a read is here; true if the read was parked."""
    row = node.placement.of_oid(packet.oid)
    if row not in node.readable:
        raise not_readable(node, row)
    transactions = node.transactions
    if transactions.locked:
        ttid = transactions.locked_object(packet.oid, packet.before)
        if ttid is not None:
            park(node, peer, packet, request_id, ttid)
            return True
    return False


def horizon_must_wait(node, peer, packet, horizon, request_id):
    """Park a read while a lock could conceal a revision below `horizon`; return whether so."""
    ttid = node.transactions.locked_below(horizon)
    if ttid is not None:
        park(node, peer, packet, request_id, ttid)
    return ttid is not None


@handles(Load, sender=CLIENT, phase=RUNNING)
def load(node, peer, packet, request_id):
    if packet.horizon and horizon_must_wait(node, peer, packet, packet.horizon, request_id):
        return
    if not must_wait(node, peer, packet, request_id):
        node.answer(peer, request_id, revision(node, packet))


def revision(node, packet):
    """The answer to a Load that needs not wait; raises Refused."""
    oid = packet.oid
    found = node.query(node.engine.load, oid, packet.before)
    if found is None:
        if node.query(node.engine.current, oid) is None:
            raise Refused(ErrorCode.NO_OBJECT, 'no object %#x' % oid)
        raise Refused(ErrorCode.NO_REVISION, 'object %#x has no revision before %#x'
                      % (oid, packet.before))
    tid, next_tid, *rest = found
    if next_tid is not None and node.transactions.locked_below(next_tid + 1) is not None:
        next_tid = None         # it may still be dropped: as far as anybody knows, nothing follows
    data = rest[2]
    if data is None:
        raise Refused(ErrorCode.NO_OBJECT if next_tid is None else ErrorCode.NO_REVISION,
                      'object %#x was deleted at %#x' % (oid, tid))
    node.activity.add(data)
    return Load.Answer(oid, tid, next_tid, *rest, (), (), node.stopwatch.spent())


@handles(LoadSome, sender=CLIENT, phase=RUNNING)
def load_some(node, peer, packet, request_id):
    if packet.horizon and horizon_must_wait(node, peer, packet, packet.horizon, request_id):
        return
    oids, records, size, looked_at = packet.oids, [], 0, 0
    while looked_at < len(oids) and size < node.amounts.chunk:
        part = oids[looked_at:looked_at + LOOKED_UP]
        looked_at += len(part)
        found = available(node, node.placement.within(part, node.readable), packet.before)
        records += found
        size += sum([len(it.data) for it in found])
    node.activity.add_some(records)
    node.answer(peer, request_id, LoadSome.Answer(records, looked_at))


@handles(ObjectHistory, sender=CLIENT, phase=RUNNING)
def object_history(node, peer, packet, request_id):
    if must_wait(node, peer, packet, request_id):
        return
    revisions = node.query(node.engine.history, packet.oid, packet.before,
                     min(packet.limit, node.amounts.chunk_rows))
    if not revisions and node.query(node.engine.current, packet.oid) is None:
        raise Refused(ErrorCode.NO_OBJECT, 'no object %#x' % packet.oid)
    node.answer(peer, request_id, ObjectHistory.Answer(packet.oid, revisions))


def range_must_wait(node, peer, packet, stop, request_id):
    """The same for what is below tid `stop`."""
    for row in packet.rows:
        if row not in node.readable:
            raise not_readable(node, row)
    return horizon_must_wait(node, peer, packet, stop, request_id)


def chunk_for(node, peer):
    """`(rows, bytes)` of an answer."""
    amounts = node.amounts
    if peer.kind == STORAGE:
        return amounts.fill_rows, amounts.fill_chunk
    return amounts.chunk_rows, amounts.chunk


def scan_must_wait(node, peer, packet, request_id):
    """Is this chunk for a client served later, as others need the time?"""
    peer.data.in_background = packet.background
    return packet.background and node.scans.must_wait(node, peer, packet, request_id)


def small_chunk_for(node, peer):
    """For who asks for one after the other: what others wait for each time is less."""
    return [amount // 4 + 1 for amount in chunk_for(node, peer)]


def is_packed(node, packet):
    """Return whether these partitions have finished the last pack that the sender knows of."""
    return node.table.last_pack == packet.packed and not node.packing.lacks(packet.rows)


def check_packed(node, packet, records=()):
    """Refuse to replicate what a pack may still remove: revisions up to its tid, and back-pointers
    up to its last transaction.  The destination may lack their targets, or purge them."""
    if not is_packed(node, packet):
        pack, packed = node.table.last_pack, packet.packed
        if packet.start <= max(pack.tid, packed.tid) or any(
                it.data_tid is not None and it.tid <= max(pack.last, packed.last)
                for it in records):
            raise Refused(ErrorCode.NOT_READY, 'these partitions are being packed')


@handles(ListTransactions, sender=(CLIENT, STORAGE), phase=RUNNING)
def list_transactions(node, peer, packet, request_id):
    if peer.kind == STORAGE and node.throttle.must_wait(node, peer, packet, request_id):
        return
    if peer.kind == CLIENT and packet.background and scan_must_wait(node, peer, packet, request_id):
        return
    if range_must_wait(node, peer, packet, packet.stop, request_id):
        return
    origins = node.origins.of(packet.rows) if peer.kind == STORAGE else ()
    try:
        transactions, next = node.engine.transactions(
            packet.start, packet.stop, node.placement, packet.rows,
            *(chunk := chunk_for(node, peer)))
    except BrokenData as error:
        refusal = node.conditions.broken(error)
        if not packet.around or error.position is None:
            raise refusal from error
        broken, _ = error.position
        node.answer(peer, request_id, ListTransactions.Answer(
            [], broken + 1 if broken + 1 < packet.stop else None, broken, origins))
        return
    size = 0
    for i, (tid, _, _, user, description, extension, oids) in enumerate(transactions):
        size += len(user) + len(description) + len(extension) + 9 * len(oids)
        if i and size > 2 * chunk[1]:
            transactions, next = transactions[:i], tid      # a large one comes alone
            break
    node.answer(peer, request_id, ListTransactions.Answer(
        transactions, next, None, origins, node.table.pruned))


@handles(ListRecords, sender=(CLIENT, STORAGE), phase=RUNNING)
def list_records(node, peer, packet, request_id):
    if peer.kind == STORAGE:
        check_packed(node, packet)
        if node.throttle.must_wait(node, peer, packet, request_id):
            return
    elif scan_must_wait(node, peer, packet, request_id):
        return
    if range_must_wait(node, peer, packet, packet.stop, request_id):
        return
    if peer.kind == CLIENT:
        node.bulk.listed(peer.data)
    if packet.sizes:
        sizes, next = node.query(node.engine.sizes, packet.start, packet.after_oid, packet.stop,
                                 node.placement, packet.rows)
        node.answer(peer, request_id, ListRecords.Answer([], next, sizes=sizes))
        return
    chunk = (small_chunk_for if packet.background else chunk_for)(node, peer)
    by_columns = packet.columns and peer.kind == STORAGE
    try:
        records, next = node.engine.records(
            packet.start, packet.after_oid, packet.stop, node.placement, packet.rows,
            *chunk, MAX_ID if peer.kind == STORAGE else MAX_OID, not by_columns)
    except BrokenData as error:
        refusal = node.conditions.broken(error)
        if isinstance(error, Unreadable) and peer.kind == STORAGE:
            # It would skip a corrupt record, and let this copy be dropped.
            if not packet.postpones or error.position is None:
                raise Refused(ErrorCode.NOT_READY, str(error)) from error
            node.answer(peer, request_id, ListRecords.Answer(
                [], RecordPosition(*error.position), unreadable=str(error)[:MAX_MESSAGE]))
            return
        if not packet.around or error.position is None:
            raise refusal from error
        node.answer(peer, request_id, ListRecords.Answer([], RecordPosition(*error.position), True))
        return
    if len(records) > 1 and len(records[-1].data or b'') > chunk[1]:
        records = records[:-1]                              # the same
        next = RecordPosition(records[-1].tid, records[-1].oid)
    if peer.kind == STORAGE:
        check_packed(node, packet, records)
    if packet.blobs:
        records = blob_scan.among(records)
    records, columns = split(records) if by_columns else (records, None)
    node.answer(peer, request_id, ListRecords.Answer(records, next, False, columns))


@handles(CopyHistory, sender=CLIENT, phase=RUNNING)
def copy_history(node, peer, packet, request_id):
    if range_must_wait(node, peer, packet, packet.stop, request_id):
        return
    part = packet.stop, node.placement, packet.rows, *chunk_for(node, peer)
    if packet.metadata:
        answer = ListTransactions.Answer(*node.query(node.engine.transactions, packet.start, *part))
    else:
        answer = ListRecords.Answer(*node.query(
            node.engine.records, packet.start, packet.after_oid, *part))
    node.answer(peer, request_id, CopyHistory.Answer(deflated(answer, peer.version)))


@handles(ListObjects, sender=CLIENT, phase=RUNNING)
def list_objects(node, peer, packet, request_id):
    if scan_must_wait(node, peer, packet, request_id) or range_must_wait(
            node, peer, packet, packet.before, request_id):
        return
    rows, size = small_chunk_for(node, peer)
    objects = partial(blob_scan.objects, node.engine) if packet.blobs else node.engine.objects
    node.answer(peer, request_id, ListObjects.Answer(*node.query(
        objects, packet.start, packet.before, node.placement, packet.rows,
        rows, size)))


@handles(ListSerials, sender=CLIENT, phase=RUNNING)
def list_serials(node, peer, packet, request_id):
    if range_must_wait(node, peer, packet, packet.before, request_id):
        return
    rows, size = chunk_for(node, peer)
    records, next = node.query(node.engine.objects, packet.start, packet.before, node.placement,
                               packet.rows, rows, 4 * size)
    # A blob chunk comes without its data, but with its checksum.
    node.answer(peer, request_id, ListSerials.Answer(
        [LastRevision(it.oid, it.tid, it.data is not None or it.checksum != NO_DATA)
         for it in records], next))


@handles(RowsTold, sender=STORAGE, phase=RUNNING)
def rows_told(node, peer, packet, request_id):
    if range_must_wait(node, peer, packet, packet.stop, request_id):
        return
    rows = set(packet.rows)
    node.answer(peer, request_id, RowsTold.Answer(
        [RowTid(*it) for it in node.engine.told() if it.row in rows]))


def purge_must_wait(node, peer, packet, request_id):
    """Refuse unless the partitions are readable and packed; return whether the request waits."""
    if range_must_wait(node, peer, packet, packet.packed.tid + 1, request_id):
        return True
    if not is_packed(node, packet):
        raise Refused(ErrorCode.NOT_READY, 'these partitions are being packed')
    return node.throttle.must_wait(node, peer, packet, request_id)


@handles(ListTombstones, sender=STORAGE, phase=RUNNING)
def list_tombstones(node, peer, packet, request_id):
    if not purge_must_wait(node, peer, packet, request_id):
        node.answer(peer, request_id, ListTombstones.Answer(
            node.tombstones.segments(packet.start - 1)))


@handles(FindMissing, sender=STORAGE, phase=RUNNING)
def find_missing(node, peer, packet, request_id):
    if not node.placement.of_any([it.oid for it in packet.keys]).issubset(packet.rows):
        raise Refused(ErrorCode.REFUSED, 'these objects are in other partitions')
    if not purge_must_wait(node, peer, packet, request_id):
        node.answer(peer, request_id, FindMissing.Answer(
            node.query(node.engine.missing, packet.keys)))


@handles(Measure, sender=CLIENT, phase=RUNNING)
def measure(node, peer, packet, request_id):
    used = node.query(node.engine.used) if node.engine.has_exact_size else None
    node.answer(peer, request_id, Measure.Answer(*node.query(node.engine.measure), used))

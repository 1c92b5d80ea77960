"""What clients claim, compared with what is known here.

A claim that does not hold fails that request, and so that transaction: it harms nobody else.
Raises Refused before anything is changed.
"""
from itertools import chain
from operator import itemgetter

from ...cluster.ids import highest_oid, term_of
from ...cluster.nodes.node import Refused, refused
from ...protocol.checksum import matches
from ...protocol.types import CHUNKS, MAX_TID, ErrorCode
from .transaction import OPEN, RESERVED, may_be_successor

OID = itemgetter(0)      # of a record or a check


def not_here(node, row):
    return Refused(ErrorCode.NOT_HERE, '%s has no cell of partition %d' % (node.id, row))


def too_high(oid, most):
    return refused('object %#x is above the highest oid that can be stored now, %#x. An import of'
                   ' higher oids needs the certificate or secret of an operator or a node',
                   oid, most)


def own(node, peer, ttid):
    """The transaction of this client that is still open, or None."""
    txn = node.transactions.by_ttid.get(ttid)
    if txn is not None and txn.state is RESERVED:
        raise Refused(ErrorCode.UNKNOWN_TTID, 'transaction %#x is from another term' % ttid)
    if txn is not None:
        if txn.client is not peer.data:
            # One of them has made up the ttid, and the other one is to get another one.
            raise Refused(ErrorCode.RETRY, 'transaction %#x belongs to another client' % ttid)
        if txn.tid is not None:
            raise refused('transaction %#x is being finished', ttid)
    return txn


def open_for_stores(node, peer, packet):
    """The same; no stores come by the ttid of another term, nor more than one client may have."""
    client, ttid, amounts = peer.data, packet.ttid, node.amounts
    if client.locked + len(packet.records) + 2 * len(packet.checks) > amounts.max_locked:
        raise refused('a client can lock at most %d objects on a storage: commit in smaller'
                      ' transactions', amounts.max_locked)
    txn = own(node, peer, ttid)
    if txn is None:
        if len(client.transactions) >= amounts.max_open:
            raise refused('a client can have at most %d open transactions on a storage',
                          amounts.max_open)
        if term_of(ttid) != node.term:
            raise Refused(ErrorCode.UNKNOWN_TTID, 'transaction %#x is from another term' % ttid)
        if node.draining and not may_be_successor(packet):
            raise Refused(ErrorCode.NOT_READY, 'the cluster is stopping')
    return txn


def stores(node, peer, txn, packet):
    """Are these records and checks for rows that are here, and with tids that may be?  Returns the
    bytes of data."""
    placement, here, size, pointers = node.placement, node.writable, 0, []
    most = highest_oid(node.state.oid_mark, peer.data.may_be_ahead)
    imposes = None if txn is None or not txn.writes else bool(txn.imposed)
    for row in placement.of_oids(map(OID, chain(packet.records, packet.checks))):
        if row not in here:
            raise not_here(node, row)
    for oid, _, tid, _, sum, data, data_tid in packet.records:
        if imposes is not (tid is not None):
            if imposes is not None:
                raise refused('some records of transaction %#x impose a tid, and some do not',
                              packet.ttid)
            imposes = tid is not None
        if oid % CHUNKS > most:
            raise too_high(oid, most)
        if tid is not None and not 0 < tid <= MAX_TID:
            raise refused('object %#x has tid %#x, which is out of range', oid, tid)
        if data is not None:
            size += len(data)
            if not matches(data, sum):
                raise Refused(ErrorCode.RETRY, 'object %#x does not match its checksum' % oid)
        elif data_tid is not None:
            pointers.append((oid, tid, data_tid))
    for oid, _ in packet.checks:
        if oid % CHUNKS > most:
            raise too_high(oid, most)
    if pointers:
        _data_elsewhere(node, pointers)
    return size


def _data_elsewhere(node, pointers):
    """Undos: `(oid, imposed tid, tid of the data)`.  Of an import, the data may be under way as
    well, but none that could be packed."""
    wanted = []
    for oid, tid, data_tid in pointers:
        if node.placement.of_oid(oid) not in node.readable:
            continue                    # who can read the row sees to it
        if tid is None or data_tid <= node.table.packed:
            wanted.append((oid, data_tid + 1))
        elif data_tid >= tid:
            raise _no_data(oid, data_tid)
    for (oid, stop), found in zip(wanted, node.query(node.engine.outlines, wanted)):
        if found is None or found.tid != stop - 1 or not found.has_data:
            raise _no_data(oid, stop - 1)


def _no_data(oid, data_tid):
    return refused('object %#x has no data at %#x', oid, data_tid)


def vote(node, peer, txn, packet):
    """Is all here that its client says it has stored here, and do its metadata fit it?  Returns
    the bytes of the metadata."""
    if txn is not None and txn.state is not OPEN:
        raise refused('transaction %#x is already being voted', packet.ttid)
    records = packet.records
    held = {record.oid for record in records}
    imposed = set()
    if records and records[0].tid is not None:
        imposed.update([record.tid for record in records])
    if txn is not None:
        held.update(txn.writes)
        imposed.update(txn.imposed)
    if not held.issuperset(packet.oids):
        raise Refused(ErrorCode.UNKNOWN_TTID, 'a part of transaction %#x is missing here'
                      % packet.ttid)
    size = _metadata(node, packet, held, imposed)
    kept = peer.data.described - (0 if txn is None else txn.described)
    if kept + size > node.amounts.client_in_memory:
        raise refused('the votes of this client already hold %d bytes of metadata; the limit is %d',
                      kept, node.amounts.client_in_memory)
    return size


def _metadata(node, packet, held, imposed):
    size, last, placement, here = 0, 0, node.placement, node.writable
    for tid, status, user, description, extension, oids in packet.transactions:
        if tid is None:
            if last or imposed or len(packet.transactions) > 1:
                raise refused('transaction %#x mixes imposed tids with a new one',
                              packet.ttid)
        elif not last < tid <= MAX_TID:
            raise refused('transaction %#x imposes tid %#x after %#x', packet.ttid, tid, last)
        elif held and not imposed:
            raise refused('the metadata of transaction %#x imposes a tid, but its records do not',
                          packet.ttid)
        last = tid or 0
        row = placement.of_tid(packet.ttid if tid is None else tid)
        if row not in here:
            raise not_here(node, row)
        one = len(user) + len(description) + len(extension) + 9 * len(oids)
        if one > node.engine.longest_metadata:
            raise refused('transaction %#x has %d objects, and %d bytes of metadata: this storage'
                          ' can store at most %d', packet.ttid, len(oids), one,
                          node.engine.longest_metadata)
        size += one
    if imposed:
        # Where a cell is new, clients that do not know of it yet send nothing.
        missing = {tid for tid in imposed if placement.of_tid(tid) in node.readable}.difference(
            [described.tid for described in packet.transactions])
        if missing:
            # Its client may know of a table that takes the row away from here.
            raise Refused(ErrorCode.RETRY, 'transaction %#x has no metadata for tid %#x' % (
                packet.ttid, min(missing)))
    return size


def lock(node, txn, packet):
    """Does the tid that the primary has chosen, by what the client has told it, fit what the
    client has stored here?"""
    first, tid, placement = packet.first, packet.tid, node.placement
    if not node.transactions.last_tid < first <= tid <= MAX_TID:
        raise refused('tids %#x to %#x cannot follow %#x', first, tid, node.transactions.last_tid)
    if not txn.fits(first, tid):
        raise refused('transaction %#x has imposed tids %#x to %#x here, not %#x to %#x',
                      txn.ttid, min(txn.imposed), max(txn.imposed), first, tid)
    row = placement.of_tid(tid)         # its cell may have been taken away since the vote
    if not txn.imposed and txn.metadata and (
            first != tid or row not in node.writable and row != placement.of_tid(txn.ttid)):
        raise refused('tid %#x does not fit transaction %#x', tid, txn.ttid)
    rows = packet.rows if len(packet.rows) < 10 else set(packet.rows)
    for row in placement.of_oids(txn.writes):
        if row not in rows:
            raise refused('transaction %#x also wrote to partition %d', txn.ttid, row)
    for row in rows:
        if row >= placement.partitions:
            raise refused('there is no partition %d', row)

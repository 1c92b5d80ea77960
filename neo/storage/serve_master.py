"""What a storage does for its primary: obey a term, keep tables, settle, lock and unlock."""
import logging
from typing import Any

from ..cluster.balancing.change_text import changes_text
from ..cluster.ids import LETTERS, tid_text, without_chunks
from ..cluster.nodes.discovery import FINAL
from ..cluster.nodes.misdirection import ANOTHER_NODE
from ..cluster.nodes.node import Peer, Refused, handles
from ..cluster.nodes.quorum import grants_term
from ..cluster.table.partition_table import PartitionTable
from ..cluster.table.timelines import LEFT_OUT, forced, history_of, is_left_out, knows
from ..protocol.errors import ProtocolError
from ..protocol.packets import (BackupKept, Canvass, ClusterStateChanged, ConfirmTerm, Drain,
                                DropLocked, Error, Fill, FindLast, FindTransactions,
                                Identify, KeepBackup, Leave, Lock, NodesChanged, RemoveAbove,
                                RequestTerm, ReserveOids, Settle, TableChanged, TableInForce,
                                Unlock, WhatBecameOf, WriteTable)
from ..protocol.types import (MAX_OID, MAX_TID, Backup, ClusterState, Departure, ErrorCode,
                              NodeKind, RowTid, TableKey)
from . import serve_clients, truncation
from .base import StorageBase
from .commit import validation
from .commit.transaction import LOCKED, RESERVED, VOTED
from .notes import report_notes

MASTER = NodeKind.MASTER
RECOVERING, RUNNING = ClusterState.RECOVERING, ClusterState.RUNNING
BACKUP = 'backup'       # (tid, milliseconds since 1970); outside State: older releases ignore it


# -- joining --------------------------------------------------------------------------------
@handles(Identify.Answer, sender=MASTER)
def joined(node, peer, answer, context):
    state = node.state
    if answer.id[0] != LETTERS[MASTER]:     # another storage takes this one for a replica
        node.part(peer, ANOTHER_NODE)
        return
    if state.is_member and answer.cluster_id not in (None, state.cluster_id):
        _refused(node, peer, 'the database belongs to another cluster than the master, although'
                 ' both are called %s' % node.cluster)
        return
    node.accept(peer, MASTER, answer.id)
    node.joined(peer, answer.your_id, answer.session)


@handles(Error, sender=MASTER)
def not_joined(node, peer, error, context):
    if error.error in FINAL:
        _refused(node, peer, 'the master refuses this storage: %s' % error.message)
    else:
        node.close(peer)
        peer.data.lost(node, error.message)


def _refused(node, peer, reason):
    """For good."""
    if node.masters.may_be_wrong(peer.data) or not peer.data.seek.refusals.is_final(
            node.now, peer.address):
        node.close(peer)
        peer.data.lost(node, reason)
    else:
        node.exit(1, reason)


# -- recovery -------------------------------------------------------------------------------
def obeyed(node, peer):
    """Is `peer` the one that has been promised the highest term?"""
    if peer is not node.master:
        raise Refused(ErrorCode.REFUSED, 'this storage follows another master')


@handles(Canvass, sender=MASTER)
def canvass(node, peer, packet, request_id):
    state = node.state
    node.answer(peer, request_id, Canvass.Answer(
        state.term, node.masters.is_led(node, peer), state.cluster_id if state.is_member else None,
        state.table, state.in_force, state.members))


@handles(ConfirmTerm, sender=MASTER)
def confirm_term(node, peer, packet, request_id):
    node.answer(peer, request_id, ConfirmTerm.Answer(packet.term == node.state.term))


@handles(RequestTerm, sender=MASTER)
def request_term(node, peer, packet, request_id):
    state = node.state
    # After a restart only: the votes that a storage still holds need a new term to be reserved.
    resumes = node.engine.is_read_only and not node.belonged and (
        (packet.resumable, packet.candidate) == (state.term, state.candidate))
    if resumes:
        packet = RequestTerm(state.term, state.candidate)
    granted = grants_term(packet, state.term, state.candidate)
    if granted:
        node.is_resumed = resumes
        node.stop_serving('term %d begins' % packet.term)
        state.put(term=packet.term, candidate=packet.candidate)
        node.obey(peer, packet.term)
        node.log('following %s as primary, in term %d', peer, packet.term)
        report_backup(node, peer)
        report_notes(node, peer)
        node.space.reports.report()
        serve_clients.admit_waiting(node)
    else:
        node.log('refused %s term %d: this storage has promised term %d to another master', peer,
                 packet.term, state.term)
    node.durable()
    engine = node.engine
    node.answer(peer, request_id, RequestTerm.Answer(
        granted, state.term, state.table, state.in_force, state.members, engine.last_tid(),
        max(state.next_oid(), node.transactions.next_oid()), node.transactions.unfinished(),
        [RowTid(*told) for told in engine.told()], float(node.now),
        state.history if state.is_member else None, node.cells.copies(), node.damage.positions(),
        node.system_clock.followed))


@handles(WriteTable, sender=MASTER)
def write_table(node, peer, packet, request_id):
    obeyed(node, peer)
    state, table = node.state, packet.table
    key = TableKey(table.term, table.ptid)
    if table.term != node.term:
        raise Refused(ErrorCode.REFUSED, 'the table is from term %d, but term %d has since begun'
                      % (table.term, node.term))
    if state.is_member:
        if state.cluster_id != packet.cluster_id or not knows(
                table.cuts, packet.history, state.history):
            raise Refused(ErrorCode.ANOTHER_CLUSTER, 'the database belongs to another cluster')
        if is_left_out(table.cuts, state.history, state.identity):
            raise Refused(ErrorCode.ANOTHER_CLUSTER, LEFT_OUT)
        if state.partitions != packet.partitions:
            raise Refused(ErrorCode.REFUSED, 'the cluster has %d partitions, not %d'
                          % (state.partitions, packet.partitions))
        if state.table.run != table.run:
            raise Refused(ErrorCode.REFUSED, 'the database has another placement than the table')
        if tuple(state.table_key) > tuple(key):
            raise Refused(ErrorCode.REFUSED, 'this storage has a newer partition table')
    if any(member.id == node.id and member.identity != state.identity
           for member in packet.members):
        raise Refused(ErrorCode.REFUSED, '%s is the id of another storage' % node.id)
    if len(table.rows) != packet.partitions or not packet.partitions:
        raise Refused(ErrorCode.REFUSED, 'the table has %d partitions instead of %d'
                      % (len(table.rows), packet.partitions))
    # A resumed term repeats the stored table.  The next term will store new names and addresses.
    if not (node.is_resumed and key == state.table_key):
        state.put(cluster_id=packet.cluster_id, id=node.id, partitions=packet.partitions,
                  table=table, members=packet.members)
    node.written[key] = packet
    node.cells.table_written(table)
    node.masters.elected()
    node.durable()
    node.answer(peer, request_id, WriteTable.Answer(key))
    node.masters.part_with_older(node)


@handles(TableInForce, sender=MASTER)
def table_in_force(node, peer, packet, request_id):
    obeyed(node, peer)
    written = node.written
    if packet.key in written and node.is_resumed:
        node.use_table(PartitionTable.unpack(written[packet.key].table))
    elif packet.key in written:
        # Tables come in force one after another: so those before it were, though nobody has said
        # so here.  What they have taken away, and this one gives back, was written without us.
        for key in sorted(key for key in written if key <= packet.key):
            put_in_force(node, written[key])
        node.written = {key: later for key, later in written.items() if key > packet.key}
        serve_clients.tell(node)


def is_added(node, members):
    return any(member.id == node.id and member.added for member in members)


def was_replaced(node, members):
    return any(member.id == node.id and member.left == Departure.REPLACED for member in members)


def put_in_force(node, written):
    """This WriteTable of the present term."""
    table, state = written.table, node.state
    before = state.in_force and PartitionTable.unpack(state.in_force)
    if before is None:
        # There is nothing of a former one.
        state.put(history=history_of(table.cuts, written.history))
    state.put(in_force=table)
    added = is_added(node, written.members)
    if added and not node.belonged and node.phase == RUNNING:
        node.log('%s was added to the cluster', node.id)
    node.belonged |= added
    node.lazily()
    if table.listed and (before is None or before.listed != table.listed):
        node.durable()                  # a dropped master exits, and cannot say so later
    node.masters.table_committed(node, table)
    node.use_table(PartitionTable.unpack(table))
    if before is not None:
        tell_changes(node, before, node.table)
    is_replaced = was_replaced(node, written.members)
    node.filling.table_in_force(node, before, node.table, is_replaced)
    node.packing.table_committed(node.table)
    node.pruner.table_committed(before, node.table)
    node.cleanup.table_committed(before, node.table, is_replaced)


def tell_changes(node, before, after):
    """What an order, or the loss of somebody, means for this storage."""
    id = node.id
    if forced(after.cuts) - forced(before.cuts):
        node.log('the start of the cluster was forced, without the nodes that were missing',
                 level=logging.WARNING)
    moves = changes_text(id, before, after, removed=False)      # see Cleanup
    if moves:
        node.log('the partition table has changed: %s', moves)
    elif id in before.out_of_date and id not in after.out_of_date:
        node.log('all partitions are up to date')
    if (id in before.leaving) != (id in after.leaving) and id in after.storages():
        node.log('%s is moving its partitions to other storages' if (
            id in after.leaving) else '%s keeps its partitions', id)


@handles(TableChanged, sender=MASTER)
def table_changed(node, peer, packet, request_id):
    if node.term is None or node.state.table is None:
        return                          # all is told again to who has written a table
    if len(packet.table.rows) != node.state.partitions:
        raise ProtocolError('unexpected table with %d partitions' % len(packet.table.rows))
    if packet.table.run != node.state.table.run:
        raise ProtocolError('unexpected table with another placement')
    node.use_table(PartitionTable.unpack(packet.table))


@handles(Settle, sender=MASTER, phase=RECOVERING)
def settle(node, peer, packet, request_id):
    obeyed(node, peer)
    for kept in packet.keep:
        if kept.first is None or kept.tid is None or not kept.first <= kept.tid <= MAX_TID:
            raise Refused(ErrorCode.REFUSED, '%r cannot be kept' % (kept,))
    transactions = node.transactions
    if transactions.kept and node.preparing.queue:
        raise Refused(ErrorCode.NOT_READY, 'unfinished transactions are already being resolved')
    node.reservations.committed([kept.ttid for kept in packet.keep])
    node.cells.readable_until.resolve(packet.keep, node.cells.complete)
    left = transactions.settle(packet.keep, node.state.placement)
    node.tidy()

    def prepared(txn):
        transactions.lock_kept(txn)
        if not transactions.kept:
            settled(node, peer, request_id)

    for txn in left:
        node.preparing.begin(txn, prepared)
    if not left:
        settled(node, peer, request_id)


def settled(node, peer, request_id):
    node.transactions.are_settled()
    mark = node.state.next_oid()
    if mark > node.state.oid_mark:
        node.state.put(oid_mark=mark)
    node.durable()
    node.answer(peer, request_id, Settle.Answer(node.transactions.last_tid))


@handles(FindTransactions, sender=MASTER)
def find_transactions(node, peer, packet, request_id):
    obeyed(node, peer)
    engine = node.engine
    locked = {ttid for ttid, *_ in engine.locked()}
    # What its client has claimed to write here, and has not, has left no other trace.
    told = {tid for _, tid in engine.told()}
    node.answer(peer, request_id, FindTransactions.Answer([
        span.ttid for span in packet.transactions
        if span.ttid not in locked and (
            span.tid in told or node.query(engine.find, span.first, span.tid))]))


@handles(FindLast, sender=MASTER)
def find_last(node, peer, packet, request_id):
    obeyed(node, peer)
    node.answer(peer, request_id, FindLast.Answer(node.query(node.engine.last_tid, packet.upto)))


@handles(RemoveAbove, sender=MASTER, phase=RECOVERING)
def remove_above(node, peer, packet, request_id):
    obeyed(node, peer)
    if node.transactions.kept:
        raise Refused(ErrorCode.REFUSED, 'unfinished transactions must be resolved first')
    if node.table is None:
        raise Refused(ErrorCode.REFUSED, 'no partition table records this truncation')
    truncation.lower_watermarks(node)
    # Oids of what is removed are not given again.
    node.state.put(history=packet.history, oid_mark=node.state.next_oid())
    if packet.tid < packet.last:
        node.log('removing %s', 'transactions after ' + tid_text(packet.tid) if packet.tid
                 else 'all transactions', level=logging.WARNING)
        node.engine.truncate(packet.tid + 1, packet.last)
        node.cells.lower_to(packet.tid)
        node.transactions.refresh()
        node.tidy()
    node.durable()
    node.answer(peer, request_id, RemoveAbove.Answer(node.transactions.last_tid))


@handles(ReserveOids, sender=MASTER)
def reserve_oids(node, peer, packet, request_id):
    obeyed(node, peer)
    if packet.mark > MAX_OID:
        raise Refused(ErrorCode.REFUSED, 'the oid mark %#x is out of range' % packet.mark)
    if packet.mark > node.state.oid_mark:
        node.state.put(oid_mark=packet.mark)
    node.durable()
    node.answer(peer, request_id, ReserveOids.Answer(packet.mark))


@handles(Leave, sender=MASTER)
def leave(node, peer, packet, request_id):
    node.stop()
    node.exit(0, packet.reason)


@handles(ClusterStateChanged, sender=MASTER)
def cluster_state_changed(node, peer, packet, request_id):
    if node.master not in (None, peer):
        return                          # it speaks of its past
    if packet.state == ClusterState.STOPPING:
        node.log('the cluster is stopping')
        node.stop()
        node.exit(0, 'stopped')
    elif packet.state == RUNNING:
        obeyed(node, peer)
        if node.table is None:
            raise ProtocolError('RUNNING without a table')
        belongs = is_added(node, node.state.members)
        if node.belonged and not belongs:
            # The primary that had to say so was lost, or could not reach this storage.
            node.stop()
            node.exit(0, 'it was dropped from the cluster')
        elif node.is_resumed:
            serve_reads(node, peer)
        elif node.phase != RUNNING:
            node.transactions.drop_kept()
            node.reservations.term_begins()
            node.leases.vote_timeout = packet.vote_timeout
            node.filling.serves(node)
            node.phase = RUNNING
            node.readers.update()
            node.conditions.tell()      # what other copies lack is to be asked anew
            node.origins.report(node.readable)
            if belongs:
                node.log('serving')
            elif was_replaced(node, node.state.members):
                node.log('%s was replaced, and keeps its old database, which adding it would erase:'
                         ' see "Replace a storage without a command" in docs/operations.md',
                         node.id)
            else:
                node.log('waiting to be added to the cluster: neoctl add %s' % node.id)
            node.cleanup.begin()
            node.packing.resume()
            serve_clients.admit_waiting(node)
    elif packet.state == ClusterState.VERIFYING:
        node.masters.elected()
    else:
        node.masters.doubt()
        node.stop_serving(packet.reason or 'the cluster is not running')


def serve_reads(node: Any, master: Peer) -> None:
    """Let the stand-in serve a resumed term.  Whatever it holds back is dropped with the
    connections: the primary has forgotten what it ordered earlier in this term."""
    node.phase = RUNNING
    serve_clients.admit_waiting(node)
    node.engine.wait_until_writable()
    node.part(master, 'the database is writable, so a new term can begin')


@handles(Drain, sender=MASTER, phase=RUNNING)
def drain(node, peer, packet, request_id):
    node.draining, node.drain_request = True, request_id
    node.leases.revoke_all()
    serve_clients.tell(node)


def end_draining(node):
    """Answer, if all that was voted has come to an end.  A withdrawn vote is about to return."""
    if not any(txn.state in (VOTED, RESERVED) or txn.is_withdrawn
               for txn in node.transactions.by_ttid.values()):
        request_id, node.drain_request = node.drain_request, None
        node.answer(node.master, request_id, Drain.Answer())


@handles(NodesChanged, sender=MASTER)
def nodes_changed(node, peer, packet, request_id):
    if node.term is None:
        return                          # they are announced again later
    serve_clients.announce_all(node, packet.nodes)
    for info in packet.nodes:
        if info.kind == NodeKind.STORAGE:
            node.links.announced(node, info)
    for id in packet.removed:
        if id[0] == LETTERS[NodeKind.CLIENT]:
            serve_clients.removed(node, id)
        elif id[0] == LETTERS[NodeKind.STORAGE]:
            node.links.removed(node, id)
    serve_clients.admit_waiting(node)
    serve_clients.tell(node)


@handles(Fill, sender=MASTER, phase=RUNNING)
def fill(node, peer, packet, request_id):
    if packet.upto > MAX_TID:           # what is asked of others ends behind it
        raise ProtocolError('tid %#x is out of range' % packet.upto)
    if packet.oid_mark > node.state.oid_mark:
        node.state.put(oid_mark=packet.oid_mark)
        node.lazily()
    node.filling.take(node, packet)
    serve_clients.tell(node)


# -- commits --------------------------------------------------------------------------------
@handles(Lock, sender=MASTER, phase=RUNNING)
def lock(node, peer, packet, request_id):
    transactions, ttid = node.transactions, packet.ttid
    txn = transactions.by_ttid.get(ttid)
    if txn is not None and txn.tid is not None:
        raise Refused(ErrorCode.REFUSED, 'transaction %#x already has a tid' % ttid)
    if txn is None or txn.state is not VOTED:
        raise Refused(ErrorCode.UNKNOWN_TTID, 'transaction %#x was not voted here' % ttid)
    try:
        validation.lock(node, txn, packet)
    except Refused:
        # It can't be locked like this, by nobody: no recovery is to take it for one that can.
        serve_clients.forget(node, [txn])
        serve_clients.tell(node)
        raise
    txn.lock_asked = node.now
    transactions.begin_lock(txn, packet.first, packet.tid, packet.rows)
    if txn.in_engine or node.preparing.queue:
        node.preparing.begin(txn, lambda txn: locked(node, peer, request_id, txn))
    else:
        locked(node, peer, request_id, txn)


def locked(node, peer, request_id, txn):
    """Nothing is left to be prepared for its lock."""
    node.transactions.lock(txn)
    if txn.imposed:
        node.bulk.imported(txn.client, txn.tid)
    mark = max(without_chunks(txn.writes), default=-1) + 1
    if mark > node.state.oid_mark:
        node.state.put(oid_mark=mark)
    node.durable()
    answer = Lock.Answer(txn.ttid)
    node.stopwatch.complete(answer, txn.lock_asked)
    node.answer(peer, request_id, answer)


@handles(DropLocked, sender=MASTER, phase=RUNNING)
def drop_locked(node, peer, packet, request_id):
    transactions, ttid = node.transactions, packet.ttid
    txn = transactions.by_ttid.get(ttid)
    if txn is not None and txn.state is LOCKED:
        transactions.drop_locked(txn)
        node.tidy()                     # an import may come again with its tids
        node.durable()
        serve_clients.tell(node)
        serve_clients.unpark(node, ttid)
    node.answer(peer, request_id, DropLocked.Answer(ttid))


@handles(Unlock, sender=MASTER)
def unlock(node, peer, packet, request_id):
    obeyed(node, peer)
    transactions, ttid = node.transactions, packet.ttid
    txn = transactions.by_ttid.get(ttid)
    if txn is not None:
        if txn.state is not LOCKED:
            raise ProtocolError('Unlock of transaction %#x, which is not locked' % ttid)
        transactions.unlock(txn)
        node.lazily()
        serve_clients.tell(node)
    elif transactions.unlock_settled(ttid):
        node.lazily()
    # Else it was ended here before a crash of others: everybody is told.
    if node.parked:
        serve_clients.unpark(node, ttid)


@handles(WhatBecameOf, sender=MASTER)
def what_became_of(node, peer, packet, request_id):
    obeyed(node, peer)
    txn = node.transactions.by_ttid.get(packet.ttid)
    tid = None if txn is None else txn.tid
    if tid is None:
        # A client may have begun again what is in the history.
        tid = node.query(node.engine.tid_of, packet.ttid)
    node.answer(peer, request_id, WhatBecameOf.Answer(packet.ttid, tid))


def report_backup(node: StorageBase, master: Peer) -> None:
    """Send the last backup, kept for later primaries, to a master that was granted a term."""
    kept = node.engine.get(BACKUP)
    if kept is not None:
        tid, milliseconds = kept
        node.send(master, BackupKept(Backup(tid, milliseconds / 1000)))


@handles(KeepBackup, sender=MASTER, phase=RUNNING)
def keep_backup(node: StorageBase, peer: Peer, packet: KeepBackup, request_id: int) -> None:
    node.engine.put(BACKUP, (packet.backup.tid, int(packet.backup.time * 1000)))
    node.durable()
    node.answer(peer, request_id, KeepBackup.Answer())

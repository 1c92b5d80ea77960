"""What an open transaction does when storages fail, refuse or are late: it waits for those that it
needs, by the table of now, and goes on without the others."""
from collections.abc import Iterator
from typing import Any

from ....cluster.partition_table import PartitionTable
from ....protocol import limits
from ....protocol.types import ErrorCode
from ...exception import StoreAgain, TransactionFailed, exception_for
from .states import VOTED, VOTING

PATIENCE = 'patience '          # a timer: … and a ttid


def touched(transaction: Any) -> Iterator[int]:
    """The rows of all that is written or checked, with repetitions."""
    partitions = len(transaction.routing.cells)
    if not transaction.imports:
        imposed = transaction.imposed
        yield (transaction.ttid if imposed is None else imposed) % partitions
    for imported in transaction.imports:
        yield imported.tid % partitions
        for oid in imported.oids:
            yield oid % partitions
    for oid in transaction.records:
        yield oid % partitions
    for oid in transaction.chunks:
        yield oid % partitions
    for oid in transaction.checks:
        yield oid % partitions


def needs(transaction: Any, storage: str, table: PartitionTable) -> bool:
    """Has it, by this table, a readable cell of any of that?"""
    readable = table.readable
    return any(storage in readable[row] for row in touched(transaction))


def must_wait_for(client: Any, transaction: Any, part: Any) -> bool:
    routing = transaction.routing
    if routing is client.routing and part.storage not in routing.blind:
        return True
    return needs(transaction, part.storage, client.table)


def can_go_on_without(transaction: Any, storage: str, table: PartitionTable) -> bool:
    """Could none of these cells be read when the transaction was routed, and is there another one
    that has all of it?  Then the primary lets it commit: they are out of date once more, and copy
    it (neo/master/outdating.py).  While more may be stored, that may be in any row."""
    readable, routed, without = table.readable, transaction.table.readable, transaction.without
    rows = set(touched(transaction)) if transaction.described else range(len(readable))
    return all(storage not in readable[row] or storage not in routed[row] and any(
        id in routed[row] and id not in without for id in readable[row]) for row in rows)


def is_held(client: Any, transaction: Any) -> bool:
    """Has, of each row, a storage all of it that can be read now?  One may have been left out while
    the other one was away, and the other one later."""
    readable, without = client.table.readable, transaction.without
    return not without or all(
        any(id in readable[row] and id not in without for id in transaction.cells_of(client, row))
        for row in set(touched(transaction)))


def hold_back(client: Any, transaction: Any) -> bool:
    """Decide whether a vote waits before it asks any storage, because it needs one that is
    unreachable.  Its locks on the others would stall well connected clients meanwhile."""
    if transaction.importing is not None or not any(
            id in transaction.parts and needs(transaction, id, client.table)
            for id in client.links.unreachable.reported):
        return False
    if any(part.asked or part.voted for part in transaction.parts.values()):
        return False                    # it has locks already, and resolved records must get there
    for part in transaction.parts.values():
        part.reach(client)              # so that only the unreachable one counts as missing
    return True


def resume_vote(client: Any, transaction: Any) -> None:
    """Ask for the votes that were held back, if the reason is gone."""
    if transaction.held_back and transaction.state == VOTING and transaction.error is None and (
            not hold_back(client, transaction)):
        transaction.held_back = False
        for part in transaction.parts.values():
            part.vote(client)


def be_patient(client: Any, transaction: Any, parts: Any, seconds: float) -> None:
    """… with these for so long from now on, unless that has begun already."""
    for part in parts:
        if part.until is None:
            part.until = client.now + seconds
    _set_timer(client, transaction)


def _set_timer(client: Any, transaction: Any) -> None:
    ends = [part.until for part in transaction.parts.values() if part.until is not None]
    if ends:
        client.set_timer(PATIENCE + str(transaction.ttid), min(ends))


def patience_ends(client: Any, transaction: Any) -> None:
    """The timer has come."""
    for part in list(transaction.parts.values()):
        if part.until is not None and part.until <= client.now:
            part.until = None
            if transaction.waits_for_storages():
                _give_up(client, transaction, part)
    _set_timer(client, transaction)


def _give_up(client: Any, transaction: Any, part: Any) -> None:
    if must_wait_for(client, transaction, part):
        if part.trouble is not None:
            _has_failed(client, transaction, part, part.trouble)
        elif part.peer is None:
            if can_go_on_without(transaction, part.storage, client.table):
                drop(client, transaction, part)
        elif part.peer.silent:
            _has_failed(client, transaction, part, TransactionFailed(
                '%s does not answer' % part.peer))
    elif transaction.operation is not None and not transaction.operation.done:
        drop(client, transaction, part)
        client.links.is_late(client, part.storage)


def _has_failed(client: Any, transaction: Any, part: Any, error: Exception) -> None:
    """There is no more to be had of this storage, and by the table it is needed."""
    if can_go_on_without(transaction, part.storage, client.table):
        drop(client, transaction, part)
    else:
        transaction.fail(client, error)


def drop(client: Any, transaction: Any, part: Any) -> None:
    """Go on without this storage: it is not needed."""
    part.dropped = True
    del transaction.parts[part.storage]
    transaction.without += part.storage,
    if part.peer is not None:
        client.links.abort(client, part.storage, transaction.ttid)
    if transaction.state == VOTING:
        transaction.end_vote(client)
    else:
        transaction.look_for_room(client)


def table_changed(client: Any, transaction: Any, former: PartitionTable) -> None:
    """`former` was in force before.  Who is there, and is not needed any more by what was stored,
    may be by what is stored next."""
    if not transaction.is_routed:
        # So it holds up nobody who waits for that table.
        transaction.routing, transaction.table = client.routing, client.table
    elif transaction.waits_for_storages():
        for part in list(transaction.parts.values()):
            part.keep_rows(client.table)
            if (part.trouble is not None or transaction.state == VOTING and not part.voted) and (
                    needs(transaction, part.storage, former)
                    and not needs(transaction, part.storage, client.table)):
                drop(client, transaction, part)
        transaction.tell_conflicts(client)
        resume_vote(client, transaction)


def part_refused(client: Any, transaction: Any, part: Any, peer: Any, error: Any) -> None:
    if part.dropped or not transaction.waits_for_storages():
        return
    if not needs(transaction, part.storage, client.table):
        drop(client, transaction, part)
    elif error.error == ErrorCode.NOT_HERE:
        # Its table is newer than the one here, which is on its way; or it is older.
        suspend(client, transaction, part, StoreAgain('%s: %s' % (
            peer, error.message), client.outcomes.era), limits.BLIND_GRACE)
    else:
        _has_failed(client, transaction, part, exception_for(error, peer))


def suspend(client: Any, transaction: Any, part: Any, trouble: TransactionFailed,
            seconds: float) -> None:
    part.suspend(trouble, client.now + seconds)
    _set_timer(client, transaction)


def look(client: Any, transaction: Any) -> None:
    """Now and then, while it waits: for those who are silent, or can't be reached, it does not as
    long as they may be so, where the cluster can leave them behind."""
    resume_vote(client, transaction)
    table = client.table
    silent = [part for part in transaction.parts.values() if not part.voted and (
        can_go_on_without(transaction, part.storage, table) if part.peer is None
        else part.peer.silent and _may_be_left(transaction, part.storage, table))]
    if silent:
        be_patient(client, transaction, silent, limits.SUSPENSION)


def _may_be_left(transaction: Any, storage: str, table: PartitionTable) -> bool:
    readable = table.readable
    return all(storage not in readable[row] or len(readable[row]) > 1
               for row in touched(transaction))


def storage_found(client: Any, transaction: Any, link: Any) -> None:
    part = transaction.parts.get(link.id)
    if part is None or not transaction.waits_for_storages():
        return
    resume_vote(client, transaction)
    if part.peer is None:
        if transaction.state == VOTING:
            part.vote(client)
        elif part.size >= client.amounts.store_batch:
            part.flush(client)
    elif part.trouble is not None and part.session == link.session:
        if not part.voted:
            # It has forgotten what was not voted, and knows of nothing that it should.
            _has_failed(client, transaction, part, StoreAgain(
                str(part.trouble), client.outcomes.era))
            return
        part.resume(client, link)
        if transaction.state == VOTING:
            part.vote(client)


def storage_lost(client: Any, transaction: Any, storage: str, reason: str) -> None:
    part = transaction.parts.get(storage)
    if part is None or part.peer is None or (
            transaction.error is not None or transaction.state > VOTED):
        return
    trouble = TransactionFailed('the connection to %s was lost: %s' % (storage, reason))
    if transaction.state == VOTED:
        part.suspend(trouble, None)         # its vote counts; what is stored now does not
    elif needs(transaction, storage, client.table):
        suspend(client, transaction, part, trouble, limits.SUSPENSION)
    elif not part.voted:
        drop(client, transaction, part)
    else:
        part.suspend(trouble, None)

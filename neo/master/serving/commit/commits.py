"""The rules for finishing a transaction, and what the primary does once it has ended."""
import logging

from ....cluster.ids import tid_text, without_chunks
from ....cluster.nodes.node import Node, Peer, Refused
from ....cluster.placement import Placement
from ....cluster.table.timelines import binding
from ....protocol.limits import CLOCK_TOLERANCE
from ....protocol.packets import Error, Finish, Unlock
from ....protocol.types import CHUNKS, MAX_TID, MOST_AHEAD, ErrorCode
from ...invalidations import Invalidations
from ...members import Members
from ...storages import Storages
from ...tables import Cell, Tables
from .outcomes import Outcomes
from .tids import Clock, Finishing, Transactions


def check_count(count: int, most: int, what: str) -> None:
    if not 0 < count <= most:
        raise Refused(ErrorCode.REFUSED, 'cannot handle %d %s in one request' % (count, what))


def check_oids(packet: Finish, most: int) -> int:
    """Return the highest oid written, chunks excluded.  Raises Refused if one is above `most`."""
    highest = 0
    if not packet.imposed and (last := max(packet.oids, default=0)) <= most < CHUNKS:
        return last                     # as nearly always: no import, and no chunks
    for oids in (packet.oids, *[imported.oids for imported in packet.imposed]):
        for written in oids, without_chunks(oids):
            last = max(written, default=0)
            if last % CHUNKS > most:
                raise Refused(ErrorCode.REFUSED, 'object %#x is above the highest oid that can'
                              ' currently be stored, %#x' % (last, most))
        highest = max(highest, last)
    return highest


def highest_chunk(packet: Finish) -> int:
    """Return the highest chunk number: a standby imports those of another primary."""
    return max([max(imported.oids, default=0) % CHUNKS for imported in packet.imposed], default=0)


def check_imposed(node: Node, tables: Tables, transactions: Transactions, clock: Clock,
                  packet: Finish, may_be_ahead: bool) -> None:
    if packet.oids:
        raise Refused(ErrorCode.REFUSED, 'the import contains oids that belong to no tid')
    last = transactions.last
    used = max([cut.last for cut in binding(tables.in_force.cuts)], default=0)
    if last < packet.imposed[0].tid <= used:
        raise Refused(ErrorCode.REFUSED, 'tid %#018x belonged to a removed transaction, and'
                      ' cannot be reused yet. To allow that: neoctl truncate %#x' % (
                          packet.imposed[0].tid, transactions.last_told))
    for imported in packet.imposed:
        if imported.tid <= last:
            raise Refused(ErrorCode.REFUSED, 'tid %#018x is not above %#018x'
                          % (imported.tid, last))
        last = imported.tid
    if last > MAX_TID:
        raise Refused(ErrorCode.REFUSED, 'tid %#018x is above the highest possible tid, %#018x'
                      % (last, MAX_TID))
    ahead = clock.ahead(last)
    if ahead > MOST_AHEAD and not may_be_ahead:
        raise Refused(ErrorCode.REFUSED, 'transaction %s is more than a year ahead of the clocks'
                      ' of the cluster, and all new ones would be too. To import it anyway:'
                      ' neomigrate --future, with the certificate or secret of an operator or a'
                      ' node' % tid_text(last))
    # Not for each batch: only when they are much further ahead than what was there.
    if ahead > CLOCK_TOLERANCE and ahead > 2 * clock.ahead(transactions.last):
        node.log('importing transactions that are %.0f s ahead of the clock, up to %s: new tids'
                 ' continue from there', ahead, tid_text(last), level=logging.WARNING)


def votes(members: Members, storages: Storages, tables: Tables, packet: Finish,
          touched: set[int]) -> tuple[list[Peer], dict[Cell, str]]:
    """Return the storages that voted in their current session, and {cell: reason} for the readable
    cells of `touched` partitions that did not (docs/architecture.md, "Life of a transaction").  A
    vote covers the cells that the storage has in the table that the client routed with."""
    voted, away = {}, set()
    known, table = members.storages, tables.in_force
    for ballot in packet.voted:
        id = ballot.storage
        if id in voted or id in away:
            raise Refused(ErrorCode.REFUSED, '%s has voted twice' % id)
        peer = known.get(id)
        if peer is None or peer.data.session != ballot.session or (
                not storages.belongs(id)):
            away.add(id)                # or it was dropped
        else:
            voted[id] = peer
    readable, given, key = table.readable, tables.past.was_given, packet.table
    now = key == table.key              # as nearly always
    missing = {(partition, id): 'has disconnected since it voted' if id in away else 'has not voted'
               for partition in touched for id in readable[partition]
               if id not in voted or not (now or given(partition, id, key))}
    return list(voted.values()), missing


def rows(packet: Finish, placement: Placement) -> tuple[set[int], set[int]]:
    """Return the partitions written (objects and metadata), and these plus the ones checked."""
    written = set(placement.of_oids(packet.oids))
    if not packet.imposed:
        written.add(placement.of_tid(packet.ttid))
    for imported in packet.imposed:
        written.add(placement.of_tid(imported.tid))
        written.update(placement.of_oids(imported.oids))
    if not packet.checked:
        return written, written
    return written, written.union(placement.of_oids(packet.checked))


class Commits:
    """Concludes the transactions of one term once all their storages have answered."""

    def __init__(self, node: Node, invalidations: Invalidations, tables: Tables,
                 outcomes: Outcomes) -> None:
        self._node, self._invalidations, self._tables = node, invalidations, tables
        self._outcomes = outcomes

    def conclude(self, transaction: Finishing) -> None:
        """Acknowledge a transaction, queue its invalidations, and let its storages show it."""
        node, client = self._node, transaction.client
        if transaction.refusal is not None:
            self._fail(transaction, transaction.refusal)
            return
        if client.connection in node.peers:
            node.answer(client, transaction.request_id, Finish.Answer(
                transaction.ttid, transaction.tid, transaction.slowest,
                int(transaction.took * 1e6), transaction.spent, transaction.sequence))
        table = self._tables.in_force
        if not table.follows or table.whole is None:
            self._invalidations.add(client, transaction.changes, transaction.sequence)
        unlock = Unlock(transaction.ttid)
        for storage in transaction.storages:
            node.send(storage, unlock)
        self._outcomes.known(transaction.ttid, transaction.tid)

    def _fail(self, transaction: Finishing, error: Error) -> None:
        """Fail a transaction for which a storage has not voted as the client claims."""
        client = transaction.client
        if client.connection in self._node.peers:
            self._node.refuse(client, transaction.request_id, ErrorCode.RETRY, error.message)
        self._outcomes.known(transaction.ttid, None)

"""Aborting idle transactions that block others.

The primary requests this (neo/master/serving/commit/blocking_clients.py).  A transaction that has
already failed is aborted at once, since an application that hangs would never do so."""
import logging

from ...cluster.nodes.node import Peer, handles
from ...cluster.table.facts import packed_so_far
from ...cluster.table.partition_table import PartitionTable
from ...protocol.limits import MAX_OPEN
from ...protocol.packets import EndIdle, UndosTaken
from ...protocol.types import NodeKind
from ..exception import PrimaryLost, StoreAgain, TransactionFailed
from .states import FINISHING, VOTED
from .transactions import Committer, Transaction


@handles(EndIdle, sender=NodeKind.MASTER)
def end_idle(client: Committer, peer: Peer, packet: EndIdle, request_id: int) -> None:
    wanted = [transaction for transaction in client.transactions.values()
              if is_waited_for(transaction, packet)]
    wanted += [promise.holder for promise in client.promises.open
               if isinstance(promise.holder, Transaction) and promise.holder not in wanted
               and promise.holder.state != FINISHING
               and not set(promise.ttids).isdisjoint(packet.blocking)]
    ended = [transaction for transaction in wanted if has_failed(transaction)
             or is_from_before_standby(client, transaction)
             or 0 < timeout_of(transaction, packet) <= transaction.idle(client)]
    del ended[MAX_OPEN:]                # the primary asks again about the others
    for transaction in ended:
        end(client, transaction)
    left = max([transaction for transaction in wanted if transaction not in ended],
               key=lambda transaction: transaction.idle(client), default=None)
    ttids = tuple([transaction.ttid for transaction in ended])
    if left is None:
        answer = EndIdle.Answer(ttids, None, 0, 0)
    else:
        idle = int(left.idle(client))
        age = max(0, int(client.now - left.began))
        answer = EndIdle.Answer(ttids, left.ttid, idle, age)
    client.answer(peer, request_id, answer)


def has_voted(transaction: Transaction) -> bool:
    return transaction.state == VOTED or transaction.promise is not None


def has_failed(transaction: Transaction) -> bool:
    """Return whether it has failed for good; after a vote, it resumes under the next primary."""
    return transaction.error is not None and not (
        transaction.promise is not None and isinstance(transaction.error, StoreAgain))


def is_from_before_standby(client: Committer, transaction: Transaction) -> bool:
    """Return whether it predates the standby: it cannot commit, and must not block replication."""
    return bool(client.table.follows and not transaction.table.follows)


def timeout_of(transaction: Transaction, packet: EndIdle) -> int:
    """Return the seconds for which the transaction may be idle; 0: no limit.  The limit differs
    after the vote, because another database may have committed its part by then."""
    if not has_voted(transaction):
        return packet.timeout
    return packet.timeout and packet.vote_timeout and max(packet.timeout, packet.vote_timeout)


def report_undos(client: Committer, table: PartitionTable) -> None:
    """Report the oldest table that still routes an undo: a pending pack waits for this."""
    if table.packed > packed_so_far(table.last_pack):
        key = min([transaction.table.key for transaction in client.transactions.values()
                   if transaction.undoes and transaction.error is None], default=table.key)
        if client.taken < key:
            client.send(client.primary, UndosTaken(key))


def is_waited_for(transaction: Transaction, packet: EndIdle) -> bool:
    """Return whether the transaction has written anything, and the EndIdle applies to it."""
    if not transaction.is_routed or transaction.state >= FINISHING or (
            isinstance(transaction.error, PrimaryLost)):        # storages have forgotten it
        return False
    key = transaction.table.key
    return (key < packet.key or transaction.undoes and key < packet.undos
            or transaction.ttid in packet.blocking)


def end(client: Committer, transaction: Transaction) -> None:
    error = transaction.error if has_failed(transaction) else None
    error = error or TransactionFailed(
        'the cluster has become a standby' if is_from_before_standby(client, transaction) else
        'the transaction was idle for %.0f s while others waited for it (see `%s-timeout`)'
        % (transaction.idle(client), 'vote' if has_voted(transaction) else 'idle'))
    client.log('transaction %#x is aborted: %s', transaction.ttid, error, level=logging.WARNING)
    if transaction.importing is not None:
        transaction.importing.fail(client, error)       # later imports fail with it
    else:
        transaction.fail(client, error)
        transaction.error = error       # replaces a StoreAgain: it must not be retried
        client.abort(transaction)

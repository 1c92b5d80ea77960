"""Which transactions are ended because their application does nothing while others wait for them.

The primary asks (neo/master/serving/blocking_clients.py).  What has failed is ended at once: an
application that hangs would never hear of it.
"""
import logging
from typing import Any

from ....cluster.facts import packed_so_far
from ....cluster.node import handles
from ....cluster.partition_table import PartitionTable
from ....protocol.limits import MAX_OPEN
from ....protocol.packets import EndIdle, UndosTaken
from ....protocol.types import NodeKind
from ...exception import PrimaryLost, StoreAgain, TransactionFailed
from .states import FINISHING, VOTED
from .transactions import Transaction


@handles(EndIdle, sender=NodeKind.MASTER)
def end_idle(client: Any, peer: Any, packet: EndIdle, request_id: int) -> None:
    wanted = [transaction for transaction in client.transactions.values()
              if is_waited_for(transaction, packet)]
    wanted += [promise.holder for promise in client.promises.open
               if isinstance(promise.holder, Transaction) and promise.holder not in wanted
               and promise.holder.state != FINISHING
               and not set(promise.ttids).isdisjoint(packet.blocking)]
    ended = [transaction for transaction in wanted if has_failed(transaction)
             or is_from_before_standby(client, transaction)
             or 0 < timeout_of(transaction, packet) <= transaction.idle(client)]
    del ended[MAX_OPEN:]                # the others are asked about again
    for transaction in ended:
        end(client, transaction)
    left = max([transaction for transaction in wanted if transaction not in ended],
               key=lambda transaction: transaction.idle(client), default=None)
    client.answer(peer, request_id, EndIdle.Answer(
        tuple([transaction.ttid for transaction in ended]),
        *((None, 0, 0) if left is None else (
            left.ttid, int(left.idle(client)), max(0, int(client.now - left.began))))))


def has_voted(transaction: Transaction) -> bool:
    return transaction.state == VOTED or transaction.promise is not None


def has_failed(transaction: Transaction) -> bool:
    """A transaction that had voted goes on under the next primary."""
    return transaction.error is not None and not (
        transaction.promise is not None and isinstance(transaction.error, StoreAgain))


def is_from_before_standby(client: Any, transaction: Transaction) -> bool:
    """A standby never commits it, so replication must not wait for its locks."""
    return bool(client.table.follows and not transaction.table.follows)


def timeout_of(transaction: Transaction, packet: EndIdle) -> int:
    """Seconds for which it may be idle; 0: no limit.  Once it has voted, another database may have
    committed its part."""
    if not has_voted(transaction):
        return packet.timeout
    return packet.timeout and packet.vote_timeout and max(packet.timeout, packet.vote_timeout)


def tell_undos(client: Any, table: PartitionTable) -> None:
    """A pack that is to begin waits for all undos to be routed by this table or a later one."""
    if table.packed > packed_so_far(table.last_pack):
        key = min([transaction.table.key for transaction in client.transactions.values()
                   if transaction.undoes and transaction.error is None], default=table.key)
        if client.taken < key:
            client.send(client.primary, UndosTaken(key))


def is_waited_for(transaction: Transaction, packet: EndIdle) -> bool:
    """Has it written, and is it one of those that the EndIdle is about?"""
    if not transaction.is_routed or transaction.state >= FINISHING or (
            isinstance(transaction.error, PrimaryLost)):        # storages have forgotten it
        return False
    key = transaction.table.key
    return (key < packet.key or transaction.undoes and key < packet.undos
            or transaction.ttid in packet.blocking)


def end(client: Any, transaction: Transaction) -> None:
    error = transaction.error if has_failed(transaction) else TransactionFailed(
        'the cluster has become a standby' if is_from_before_standby(client, transaction) else
        'the transaction was idle for %.0f s while others waited for it (see `%s-timeout`)'
        % (transaction.idle(client), 'vote' if has_voted(transaction) else 'idle'))
    client.log('transaction %#x is aborted: %s', transaction.ttid, error, level=logging.WARNING)
    if transaction.importing is not None:
        transaction.importing.fail(client, error)       # and those that follow it
    else:
        transaction.fail(client, error)
        transaction.error = error       # in place of a StoreAgain: it must not be begun again
        client.abort(transaction)

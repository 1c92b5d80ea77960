"""What storages tell a client about its open transactions, without being asked."""
from ...cluster.nodes.node import Peer, handles
from ...protocol import limits
from ...protocol.packets import Conflict, DatabaseLocked, Delayed, DoesWait, GiveWay, Spared
from ...protocol.types import NodeKind
from ..exception import ObjectReserved
from ..load.loads import keep
from .states import OPEN, VOTING
from .transactions import Committer


@handles(Conflict, sender=NodeKind.STORAGE)
def conflicted(client: Committer, peer: Peer, packet: Conflict, request_id: int) -> None:
    transaction, part = client.part_of(packet.ttid, peer)
    if part is not None and packet.round >= part.round:
        readable = client.table.readable
        for loaded in packet.current:
            # A cell that is not readable may be out of date.
            if peer.id in readable[client.table.placement.of_oid(loaded.oid)]:
                keep(client, (loaded,), loaded.tid + 1)
        transaction.heard_from(peer, packet)
        transaction.met_conflicts(client, part, packet.conflicts)


@handles(GiveWay, sender=NodeKind.STORAGE)
def asked_to_give_way(client: Committer, peer: Peer, packet: GiveWay, request_id: int) -> None:
    transaction, part = client.part_of(packet.ttid, peer)
    if part is not None and transaction.state in (OPEN, VOTING):
        transaction.give_way(client, part)
    elif reservation := client.reservations.open.get(packet.ttid):
        reservation.give_way(client, peer)


@handles(Delayed, sender=NodeKind.STORAGE)
def delayed(client: Committer, peer: Peer, packet: Delayed, request_id: int) -> None:
    transaction, part = client.part_of(packet.ttid, peer)
    if part is None:
        return
    if not packet.is_delayed:
        transaction.withdrawal.lease_ended(client, transaction, part)
    elif not transaction.has_full_reservation():
        transaction.withdrawal.lease_found(client, transaction, part)


@handles(DatabaseLocked, sender=NodeKind.STORAGE)
def database_locked(client: Committer, peer: Peer, packet: DatabaseLocked, request_id: int) -> None:
    link = client.links.connected_to(peer.id)
    if link is not None:
        link.locked_until = client.now + 2 * limits.DATABASE_LOCK_REPORT


@handles(Spared, sender=NodeKind.STORAGE)
def spared(client: Committer, peer: Peer, packet: Spared, request_id: int) -> None:
    transaction, part = client.part_of(packet.ttid, peer)
    if part is not None and transaction.waits_for_storages():
        transaction.fail(client, ObjectReserved(oid=packet.oid.to_bytes(8)))


@handles(DoesWait, sender=NodeKind.STORAGE)
def asked_what_it_waits_for(client: Committer, peer: Peer, packet: DoesWait,
                            request_id: int) -> None:
    transaction = client.transactions.get(packet.ttid)
    client.answer(peer, request_id, DoesWait.Answer(
        transaction is not None and transaction.does_wait()))

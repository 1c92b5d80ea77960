"""How a primary reports and adopts the facts of a timeline (docs/design/history.md)."""

from typing import TYPE_CHECKING

from ...cluster.ids import highest_oid, tid_text
from ...cluster.node import Peer, Refused, handles, refused
from ...cluster.partition_table import read_only_text
from ...protocol.packets import AdoptFacts, NextOid
from ...protocol.types import ClusterState, ErrorCode, NodeKind
from ...protocol.versions import NEO_2_2
from ..announcements import ordered

if TYPE_CHECKING:
    from ..node import Master


@handles(NextOid, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def next_oid(master: 'Master', peer: Peer, packet: NextOid, request_id: int) -> None:
    master.answer(peer, request_id, NextOid.Answer(master.serving.oids.next))


@handles(AdoptFacts, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def adopt_facts(master: 'Master', peer: Peer, packet: AdoptFacts, request_id: int) -> None:
    if packet.restoring is not None:
        _mark_restore(master, peer, packet.restoring, request_id)
        return
    serving, table = master.serving, master.tables.newest
    packs = packet.packed > table.packed or bool(
        packet.packed and packet.collected > table.last_pack.collected)
    if table.follows:
        serving.standby.check_writer(peer)
        if packs:                       # a standby takes its packs with SetUpstream
            raise Refused(ErrorCode.READ_ONLY, read_only_text(table))
    most = highest_oid(serving.oids.next, peer.data.may_be_ahead)
    if packet.next_oid > most:
        raise refused('oids up to %#x cannot be skipped: the limit is %#x. Use an operator'
                      ' certificate', packet.next_oid, most)
    if max(packet.packed, packet.collected) > serving.transactions.last_told:
        raise refused('the pack to adopt is above the last transaction, %s',
                      tid_text(serving.transactions.last_told))
    if packet.packed and (master.tables.pending or master.truncations) or (
            packs and not serving.packing.is_over()):
        raise Refused(ErrorCode.NOT_READY, 'a pack or another change is in progress')

    def answer() -> None:
        if peer.connection in master.peers:
            master.answer(peer, request_id, AdoptFacts.Answer())
    if packs:
        ordered(master, peer, 'the copied history was packed up to %s', tid_text(packet.packed))
        serving.oids.skip(packet.next_oid, lambda: None)    # storages get that before the table
        serving.commands.write(peer, request_id, serving.packing.adopt(
            table, packet.packed, packet.collected), AdoptFacts.Answer())
    elif packet.next_oid:
        serving.oids.skip(packet.next_oid, answer)
    else:
        serving.oids.flush(answer)


def _mark_restore(master: 'Master', peer: Peer, restoring: bool, request_id: int) -> None:
    table = master.tables.newest
    if table.follows:
        raise Refused(ErrorCode.READ_ONLY, read_only_text(table))
    if master.tables.pending or master.truncations:
        raise Refused(ErrorCode.NOT_READY, 'another change is in progress')
    # An older master or storage would be locked out by the mark.
    if restoring == table.restoring or restoring and any(
            other.version < NEO_2_2 and other.kind in (NodeKind.MASTER, NodeKind.STORAGE)
            for other in [*master.members.joined.values(), *master.members.reached().values()]):
        master.answer(peer, request_id, AdoptFacts.Answer())
        return
    ordered(master, peer, 'a restore begins' if restoring else 'the restore has finished')
    master.serving.commands.write(peer, request_id, table.with_restore(restoring),
                                AdoptFacts.Answer())

"""The request with which a neoserver claims the site's backup."""
from ....cluster.nodes.node import Peer, handles
from ....protocol.packets import ClaimBackup
from ....protocol.types import NodeKind
from ..parts import MasterWithServing


@handles(ClaimBackup, sender=NodeKind.ADMIN)
def claim_backup(master: MasterWithServing, peer: Peer, packet: ClaimBackup,
                 request_id: int) -> None:
    master.status.check_runs()
    turns = master.serving.backup_turns
    turns.apply(packet)
    answer = ClaimBackup.Answer(turns.claims, turns.holder(packet.key),
                                turns.is_wanted(packet.key), not master.refusal)

    def reply() -> None:
        if peer.connection in master.peers:
            master.answer(peer, request_id, answer)

    if packet.new is None:
        reply()
    else:
        turns.when_shared(reply)

"""What only nodes of NEO 2.9 ask a primary.  An unknown packet would end their connection."""
from ...cluster.balancing.balance import only_on
from ...cluster.formatting import rows_text
from ...cluster.nodes.node import Peer, handles
from ...protocol.packets import PrepareStop
from ...protocol.types import NodeKind, as_reason
from .parts import MasterWithServing


@handles(PrepareStop, sender=(NodeKind.ADMIN, NodeKind.STORAGE))
def prepare_stop(master: MasterWithServing, peer: Peer, packet: PrepareStop,
                 request_id: int) -> None:
    """A bypass that a primary of NEO 2.9 has begun may have left one copy.  It has ended, but that
    copy must stay until the bypassed storage has caught up."""
    master.status.check_runs()
    table = master.tables.in_force
    stopping = packet.storages if peer.kind == NodeKind.ADMIN else (peer.id,)
    alone = set(only_on(table, stopping))
    obstacle = ''
    for id in master.serving.bypass_times.set_aside():
        needed = alone.intersection(table.out_of_date.get(id, ()))
        if needed and id in master.members.storages and id not in stopping:
            obstacle = '%s was bypassed, and has not caught up on %s' % (
                master.members.describe(id), rows_text(sorted(needed)))
    master.answer(peer, request_id, PrepareStop.Answer(as_reason(obstacle)))

"""Applications that list two sites, and ask each for its role (docs/design/client.md, "Two sites").

A watcher is not a member of the cluster: it gets no id, no tables and no invalidations, and nothing
ever waits for it."""

from ..cluster.nodes import roles
from ..cluster.nodes.node import Peer, Refused, handles, make_room
from ..protocol.limits import MAX_CLIENTS
from ..protocol.packets import DescribeRole, Identify
from ..protocol.types import ClusterState, ErrorCode, NodeKind
from .serving.parts import MasterWithServing


def accept(master: MasterWithServing, peer: Peer, request_id: int) -> None:
    """Accept a watcher in any phase, so that it need not reconnect until there is a primary."""
    watchers = [other for other in master.peers.values() if other.role in roles.WATCHERS]
    if len(watchers) >= MAX_CLIENTS and not make_room(master, watchers, peer):
        raise Refused(ErrorCode.NOT_READY, '%d applications are watching, which is the limit'
                      % MAX_CLIENTS)
    peer.role = roles.PASSIVE_WATCHER if peer.role == roles.READER else roles.WATCHER
    master.accept(peer, NodeKind.CLIENT, None)
    master.answer(peer, request_id, Identify.Answer(master.id, master.id, None, None, 0, 0, 0, 0))


@handles(DescribeRole, sender=NodeKind.CLIENT)
def describe_role(master: MasterWithServing, peer: Peer, packet: DescribeRole,
                  request_id: int) -> None:
    if master.phase != ClusterState.RUNNING:
        raise Refused(ErrorCode.NOT_READY, master.redirection.text()
                      if master.voter.primary is not None else master.reason or 'it is not running')
    table = master.tables.in_force
    master.answer(peer, request_id, DescribeRole.Answer(
        master.cluster.id, master.tables.history_of(table), table.key, table.site, table.upstream,
        not master.serving.transactions.last_told))

"""The mark of a copy whose blobs are empty placeholders
(docs/design/restore-copying.md, "One state")."""
from ....cluster.nodes.node import Peer, handles, refused
from ....cluster.table.policies import PLACEHOLDERS
from ....protocol.packets import MarkPlaceholders
from ....protocol.types import ClusterState, NodeKind
from ...announcements import ordered
from ..parts import MasterWithServing


@handles(MarkPlaceholders, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def mark_placeholders(master: MasterWithServing, peer: Peer, packet: MarkPlaceholders,
                      request_id: int) -> None:
    table = master.tables.newest
    master.check_writable()
    master.check_no_change()
    if table.policies.placeholders:
        master.answer(peer, request_id, MarkPlaceholders.Answer())
        return
    if master.serving.transactions.last_told:
        raise refused('only an empty cluster can become a copy without blobs')
    policies = table.policies._replace(placeholders=True)
    ordered(master, peer, '%s', PLACEHOLDERS)
    master.serving.commands.write(peer, request_id, table.with_policies(policies),
                                  MarkPlaceholders.Answer())

"""The mark of a copy whose blobs are empty placeholders (docs/design/backups.md, "One state")."""

from ....cluster.nodes.node import Peer, Refused, handles, refused
from ....cluster.table.partition_table import read_only_text
from ....cluster.table.policies import PLACEHOLDERS
from ....protocol.packets import MarkPlaceholders
from ....protocol.types import ClusterState, ErrorCode, NodeKind
from ...announcements import ordered
from ..parts import MasterWithServing
from .policies import check_releases


@handles(MarkPlaceholders, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def mark_placeholders(master: MasterWithServing, peer: Peer, packet: MarkPlaceholders,
                      request_id: int) -> None:
    table = master.tables.newest
    if table.read_only:
        raise Refused(ErrorCode.READ_ONLY, read_only_text(table))
    if master.tables.pending or master.truncations:
        raise Refused(ErrorCode.NOT_READY, 'another change is in progress')
    if table.policies.placeholders:
        master.answer(peer, request_id, MarkPlaceholders.Answer())
        return
    if master.serving.transactions.last_told:
        raise refused('only an empty cluster can become a copy without blobs')
    policies = table.policies._replace(placeholders=True)
    check_releases(master.members, table.policies, policies)
    ordered(master, peer, '%s', PLACEHOLDERS)
    master.serving.commands.write(peer, request_id, table.with_policies(policies),
                                  MarkPlaceholders.Answer())

"""Which releases a policy needs, and the parts that carry it out (docs/design/policies.md)."""
from typing import Protocol

from ....cluster.ids import node_order
from ....cluster.nodes.node import refused
from ....cluster.table.policies import in_use
from ....protocol.types import NodeKind, Policies, PolicyStatus
from ....protocol.versions import NEO_2_2
from ...members import Members


class PolicyPart(Protocol):
    """Carries out one policy during a term.  It sets no timer while the policy is off."""

    def table_changed(self) -> None:
        """Reconsider: a table was committed, or the cluster has begun to serve."""

    def status(self) -> PolicyStatus | None:
        """Return what the policy is doing, and will do next."""


def check_releases(members: Members, before: Policies, policies: Policies) -> None:
    """Raise Refused if these policies would lock out a connected node of an older release."""
    kinds: list[NodeKind] = []
    if set(in_use(policies)) - set(in_use(before)):
        kinds = [NodeKind.MASTER, NodeKind.STORAGE]
    if policies.prunes and not before.prunes:
        kinds.append(NodeKind.CLIENT)
    if policies.blobs.buckets and not before.blobs.buckets:
        kinds = list(NodeKind)
    older = sorted([id for id, peer in {**members.joined, **members.reached()}.items()
                    if peer.kind in kinds and peer.version < NEO_2_2], key=node_order)
    if older:
        raise refused('this setting needs NEO 2.2: upgrade %s first', ', '.join(older))


def check_may_lack_metadata(members: Members) -> None:
    """Raise Refused if a connected node or client would misread a pruned history."""
    older = sorted([id for id, peer in {**members.joined, **members.reached()}.items()
                    if peer.kind != NodeKind.ADMIN and peer.version < NEO_2_2], key=node_order)
    if older:
        raise refused('a history from which packs have removed transaction metadata needs NEO 2.2:'
                      ' upgrade %s', ', '.join(older))

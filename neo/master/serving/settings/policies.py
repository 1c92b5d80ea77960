"""The commands that set policies, and the parts that carry them out (docs/design/policies.md)."""
from typing import TYPE_CHECKING, Protocol

from ....cluster.ids import node_order
from ....cluster.nodes.node import Peer, handles, refused
from ....cluster.table.collecting import obstacle
from ....cluster.table.policies import POLICIES, in_use
from ....protocol.packets import SetPackMetadata, SetPolicy
from ....protocol.types import NodeKind, Policies, PolicyStatus
from ....protocol.versions import NEO_2_2
from ...announcements import ordered
from ...members import Members

if TYPE_CHECKING:
    from ...node import Master


class PolicyPart(Protocol):
    """Carries out one policy during a term.  It sets no timer while the policy is off."""

    def table_changed(self) -> None:
        """Reconsider: a table was committed, or the cluster has begun to serve."""

    def status(self) -> PolicyStatus | None:
        """Return what the policy is doing, and will do next."""

    def give_up(self) -> None:
        """Ignore late events: the term has ended."""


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


def _with_policy(before: Policies, packet: SetPolicy) -> tuple[Policies, str]:
    """Return the new policies, and the answer for the operator.  Raises Refused."""
    policy = POLICIES.get(packet.name)
    if policy is None:
        raise refused('there is no such policy: use one of %s', ', '.join(POLICIES))
    if not policy.allows(packet.seconds):
        raise refused('%s', policy.refusal('%ss' % packet.seconds))
    text = '%s is %s' % (policy.name, policy.words(packet.seconds))
    if policy.of(before) != packet.seconds:
        text += '; it was ' + policy.words(policy.of(before))
    elif policy.name in before.suspended:
        text += ', and no longer suspended'
    return policy.changed(before, packet.seconds), text


def _with_pruning(before: Policies, packet: SetPackMetadata) -> tuple[Policies, str]:
    return before._replace(prunes=packet.prunes), (
        'packs %s the metadata of transactions that have no record left'
        % ('remove' if packet.prunes else 'keep'))


@handles(SetPolicy, SetPackMetadata, sender=NodeKind.ADMIN)
def set_policy(master: 'Master', peer: Peer, packet: SetPolicy | SetPackMetadata,
               request_id: int) -> None:
    master.status.check_runs()
    table = master.tables.newest
    policies, text = (_with_policy(table.policies, packet) if isinstance(packet, SetPolicy)
                      else _with_pruning(table.policies, packet))
    if policies.collect_every is not None and (why := obstacle(table.with_policies(policies))):
        text += '. collect-every removes no object: ' + why
    if policies == table.policies == master.tables.in_force.policies:
        master.answer(peer, request_id, packet.Answer(text))
        return
    if master.serving.standby.is_in_step():
        raise refused('a standby has the policies of its upstream: set this in cluster %s',
                      table.upstream.cluster)
    if table.follows:
        text += ('. This standby returns to the policies of cluster %s once it can copy them'
                 % table.upstream.cluster)
    check_releases(master.members, table.policies, policies)
    ordered(master, peer, '%s', text)
    master.serving.commands.write(peer, request_id, table.with_policies(policies),
                                  packet.Answer(text))

"""The packet handler that sets a policy."""
from ....cluster.nodes.node import Peer, handles, refused
from ....cluster.table.collecting import obstacle
from ....cluster.table.policies import POLICIES
from ....protocol.packets import SetPackMetadata, SetPolicy
from ....protocol.types import NodeKind, Policies
from ...announcements import ordered
from ..parts import MasterWithServing
from . import choices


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
def set_policy(master: MasterWithServing, peer: Peer, packet: SetPolicy | SetPackMetadata,
               request_id: int) -> None:
    master.status.check_runs()
    table = master.tables.newest
    policies, text = (_with_policy(table.policies, packet) if isinstance(packet, SetPolicy)
                      else _with_pruning(table.policies, packet))
    if policies.collect_every is not None and (why := obstacle(table.with_policies(policies))):
        text += '. collect-every removes no object: ' + why
    if isinstance(packet, SetPolicy) and packet.seconds is None:
        choices.remember(master.notes, packet.name)
    if policies == table.policies == master.tables.in_force.policies:
        master.answer(peer, request_id, packet.Answer(text))
        return
    if master.serving.standby.is_in_step():
        raise refused('a standby has the policies of its upstream: set this in cluster %s',
                      table.upstream.cluster)
    if table.follows:
        text += ('. This standby returns to the policies of cluster %s once it can copy them'
                 % table.upstream.cluster)
    ordered(master, peer, '%s', text)
    master.serving.commands.write(peer, request_id, table.with_policies(policies),
                                  packet.Answer(text))

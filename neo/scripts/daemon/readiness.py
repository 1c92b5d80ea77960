"""When a master or storage passes the health checks /ready and /up-to-date."""
from typing import TYPE_CHECKING, cast

from ...cluster.nodes.node import Node
from ...protocol.types import ClusterState, NodeKind

if TYPE_CHECKING:               # a daemon loads only its own role
    from ...master.node import Master
    from ...storage.node import Storage


def why_not_ready(node: Node) -> str | None:
    """Return why the node is not ready, or None if it serves clients or follows a primary."""
    if node.phase == ClusterState.RUNNING:
        return None
    if node.kind == NodeKind.STORAGE:
        return 'this storage is not serving: ' + (
            'it has no primary master' if cast('Storage', node).master is None
            else 'it is waiting for the cluster')
    master = cast('Master', node)
    if master.voter.primary is not None:
        return None
    return 'the cluster is %s%s' % (ClusterState(node.phase).name,
                                    master.reason and ': ' + master.reason)


def why_not_up_to_date(node: 'Storage') -> str | None:
    """Return why this serving storage does not yet make up for another one that stops, or None."""
    behind = len(node.table.out_of_date.get(node.id, ()))
    if behind:
        return 'this storage is catching up: %d of its %d partitions are out of date' % (
            behind, behind + len(node.readable))
    if not node.readable:       # it may stand in for a lost one, whose copies are still missing
        return 'this storage has no partitions: see `neoctl print summary`'
    return node.why_commits_wait() or None

"""How many failures still leave a cluster with a primary."""
from collections import Counter
from collections.abc import Mapping

from ...protocol.packets import DescribeCluster
from ...protocol.types import NodeKind, NodeState
from ..nodes.quorum import half, majority
from ..table.partition_table import PartitionTable


def quorum_reserve(description: DescribeCluster.Answer, table: PartitionTable,
                   domains: Mapping[str, str]) -> int:
    """Return how many failure domains can fail at once, whichever they are, and leave a master
    with enough voters.  `domains` has the domain of each node that may fail, by id."""
    running = {node.id: node for node in description.nodes
               if node.state == NodeState.RUNNING and not node.refused}
    voters = table.voters()
    present = [id for id in voters if id in running]
    votes = Counter(domains[id] for id in present if id in domains)
    _, to_continue = half(voters)
    reserve = _within(votes, len(present) - to_continue)
    if description.primary is None or description.primary not in domains:
        return reserve
    # If the primary's domain is among them, another master must remain, and win an election.
    _, to_elect = majority(voters)
    lost = votes.pop(domains[description.primary], 0)
    spare = len(present) - lost - to_elect
    if spare < 0:
        return 0
    with_master = {domains[id] for id, node in running.items() if node.kind == NodeKind.MASTER}
    return min(reserve, 1 + _within(votes, spare), max(0, len(with_master) - 1))


def _within(votes: Counter[str], spare: int) -> int:
    """Return how many of the largest domains have at most `spare` votes together."""
    for count, (_, size) in enumerate(votes.most_common()):
        spare -= size
        if spare < 0:
            return count
    return len(votes)

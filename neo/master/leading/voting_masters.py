"""Which masters vote, beside the storages."""
from ...cluster.node import Node
from ...protocol.types import ClusterState
from ..members import Members
from ..tables import Tables


def settle(node: Node, members: Members, tables: Tables) -> None:
    """Update the voting masters when no table is pending: a master with a state file votes, and one
    that has lost the file or is no longer listed does not."""
    if tables.pending or node.phase != ClusterState.RUNNING:
        return
    former, known = tables.newest, members.known
    here = {node.address} | {fellow.address for fellow in members.fellows.reached()
                             if fellow.grant is not None}
    away = [fellow.address for fellow in members.fellows if fellow.address not in here]
    table = former.with_masters(members.enlist_masters() + [
        id for id in former.masters if known[id].address in away])
    if table.masters != former.masters:
        node.log('voting masters: %s', ', '.join(table.masters) or 'none')
        tables.write(table)

"""Which cells are out of date, and why.

    lost       a storage is gone or silent, and others have its data (disconnections.py)
    full       it has no space, and others have its data
    behind     it lacks what clients have seen, as a start has found (starting/verification.py)
    late       it has become readable since a transaction began that is committed without it
    wrong      it was CORRUPTED, and knows that: it is replicated again (serving/checks/checking.py)
    new        a partition is moved or copied to it (cluster/balancing/balance.py)
    left out   of a forced start, by the operator (starting/forcing.py)

Whatever the reason, they are not read until they have caught up, and the table that marks them is
committed before any node relies on it.
"""
from ..cluster.nodes.node import Node, Refused
from ..protocol.packets import Finish
from ..protocol.types import ClusterState, ErrorCode
from .floor import FloorKeeper
from .members import Members
from .tables import Cell, Tables


def do_without(node: Node, members: Members, tables: Tables, floor: FloorKeeper, packet: Finish,
               missing: dict[Cell, str]) -> None:
    """Mark as out of date the cells that became readable after the transaction began: they need not
    have voted, and will replicate it.  Raises Refused if other cells did not vote, or if too few
    copies would remain."""
    table = tables.in_force.outdated(missing)
    are_spare = table.operational(members.storages) and floor.allows(table)
    if node.phase != ClusterState.RUNNING or not are_spare or (
            any(tables.past.was_readable(*cell, packet.table) for cell in missing)):
        (_, id), reason = next(iter(missing.items()))
        raise Refused(ErrorCode.RETRY, '%s %s' % (id, reason))
    ids = sorted({id for _, id in missing})
    node.log('%s became readable during a commit, and will replicate that transaction',
             ', '.join(map(members.describe, ids)))
    # A storage without this table might take later commits as a sign that it lacks nothing.
    tables.write(table, concerned=ids)

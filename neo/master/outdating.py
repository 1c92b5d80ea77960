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
import logging
from typing import TYPE_CHECKING

from ..cluster.nodes.node import Node, Peer, Refused, handles
from ..protocol.packets import DiskFull, Finish
from ..protocol.types import ClusterState, ErrorCode, NodeKind
from .members import Members
from .tables import Cell, Tables

if TYPE_CHECKING:
    from .node import Master


# -- full -----------------------------------------------------------------------------------------
@handles(DiskFull, sender=NodeKind.STORAGE)
def disk_is_full(master: 'Master', peer: Peer, packet: DiskFull, request_id: int) -> None:
    """Mark its cells out of date, except the only copies: for those it refuses writes."""
    if master.phase != ClusterState.RUNNING:
        return                          # stale; the next refused write repeats the report
    table, storages = master.tables.newest, master.members.storages
    cells = [(row, id) for row, id in table.cells_of([peer.id])
             if any(other in storages for other in table.readable[row] if other != id)]
    if cells:
        peer.data.full = True
        master.log('the disk of %s is full: continuing without it; its copies are out of date (%d'
                   ' partitions)', master.members.describe(peer.id), len(cells),
                   level=logging.WARNING)
        # It stays connected, and must know what it lacks before more is acknowledged.
        master.tables.outdate(cells, concerned=[peer.id])


# -- late -----------------------------------------------------------------------------------------
def do_without(node: Node, members: Members, tables: Tables, packet: Finish,
               missing: dict[Cell, str]) -> None:
    """Mark as out of date the cells that became readable after the transaction began: they need not
    have voted, and will replicate it.  Raises Refused if other cells did not vote, or if no copy
    would remain."""
    table = tables.in_force.outdated(missing)
    if node.phase != ClusterState.RUNNING or not table.operational(members.storages) or (
            any(tables.past.was_readable(*cell, packet.table) for cell in missing)):
        (_, id), reason = next(iter(missing.items()))
        raise Refused(ErrorCode.RETRY, '%s %s' % (id, reason))
    ids = sorted({id for _, id in missing})
    node.log('%s became readable during a commit, and will replicate that transaction',
             ', '.join(map(members.describe, ids)))
    # A storage without this table might take later commits as a sign that it lacks nothing.
    tables.write(table, concerned=ids)

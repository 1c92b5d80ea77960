"""What happens to copies that were compared (docs/design/copies.md).

    doubt      where the correct copy is undecidable, the operator is notified, and nothing changes
    condemn    a wrong cell is CORRUPTED, as is whatever may have copied from it
               (condemned_cells.py): it is no longer read or written
    repair     once its storage knows that, it is OUT_OF_DATE, and replicated from the beginning
    equal      copies that are identical count as independent witnesses again
"""
import logging
from collections.abc import Collection

from ....cluster.monitoring.problems import CORRUPT, DISCARDS
from ....cluster.nodes.node import Node, Peer
from ....protocol.packets import FoundEqual
from ....protocol.types import MAX_TID, ClusterState
from ...announcements import Announcements
from ...members import Members
from ...tables import Tables
from .condemned_cells import Untouched, condemned
from .verdict import NOTHING

MEND = 'mend'                   # timer


class Findings:

    def __init__(self, node: Node, members: Members, tables: Tables,
                 announcements: Announcements) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._announcements = announcements
        self._untouched = Untouched(tables.in_force)
        # Partitions whose correct copy is undecidable.
        self.doubtful = {dispute.row for dispute in tables.in_force.disputes
                         if dispute.right is None}
        self.doubted: set[int] = set()      # those found so since the continuous pass began

    def doubt(self, partition: int, ids: Collection[str]) -> None:
        self.doubtful.add(partition)
        self.doubted.add(partition)
        self._report_doubts([partition])
        self._node.log('partition %d: the copies on %s differ or are corrupt, and the correct one'
                       ' is unknown. To choose it: neoctl check %d:STORAGE. %s',
                       partition, ', '.join(sorted(ids)), partition, DISCARDS, level=logging.ERROR)

    def decide(self, partition: int) -> None:
        """End the doubt about a partition that has been compared in full."""
        if partition in self.doubtful:
            self.doubtful.discard(partition)
            self._report_doubts([partition])

    def _report_doubts(self, partitions: Collection[int]) -> None:
        for id, peer in self._members.storages.items():
            there = {partition for partition in partitions if partition in self.doubtful
                     and id in self._tables.in_force.readable[partition]}
            doubtful = peer.data.doubtful.difference(partitions) | there
            if doubtful != peer.data.doubtful:
                peer.data.doubtful = doubtful
                self._announcements.condition_changed(peer)

    def condemn(self, partition: int, bad: set[str], good: set[str]) -> None:
        """Mark the `bad` cells as corrupt, and all but the `good` ones that may be wrong too."""
        table = self._tables.newest
        cells = condemned(table, self._members.storages, partition, bad, good, self._untouched)
        if cells and self._node.phase == ClusterState.RUNNING:
            self._tables.write(table.condemned(cells))

    def equal(self, peers: Collection[Peer], partition: int, end: int) -> None:
        """Let the storages forget where they replicated the partition from, unless one has
        replicated more since the comparison began: tids from `end` on were not compared."""
        if any(upto >= end for peer in peers
               for _, upto in peer.data.origins.get(partition, NOTHING).values()):
            return
        for peer in peers:
            # A destroyed page names no partition.
            is_corrupt = partition in peer.data.lacks or any(
                problem.kind == CORRUPT.name for problem in peer.data.problems)
            if peer.data.origins.pop(partition, None) or is_corrupt:
                self._node.send(peer, FoundEqual((partition,)))

    def table_changed(self) -> None:
        table = self._tables.in_force
        self._untouched.table_changed(table, self._members.storages)
        self._report_doubts(self.doubtful)
        if table.corrupted:
            self._node.set_timer(MEND, self._node.now)

    def repair(self) -> None:
        """Replicate corrupt cells again, once their storage is connected and knows their state."""
        tables = self._tables
        if self._node.phase != ClusterState.RUNNING or tables.pending:
            return                      # called again with the next table
        table, storages = tables.in_force, self._members.storages
        cells = [(partition, id) for id, partitions in table.corrupted.items()
                 for partition in partitions
                 if id in storages and storages[id].data.holds(table)
                 and any(other in storages for other in table.readable[partition])]
        if cells:
            self._tables.outdate(cells)
            for partition, id in cells:
                self.forget_broken(storages[id], partition)

    def forget_broken(self, peer: Peer, partition: int, first: int = 0,
                      last: int = MAX_TID) -> None:
        """Clear the clients' corruption reports for this range of tids, which is now intact."""
        placement = self._tables.in_force.placement
        left = {(oid, tid): None for oid, tid in peer.data.broken
                if placement.of_oid(oid) != partition or not first <= tid <= last}
        if left != peer.data.broken:
            peer.data.broken = left
            self._announcements.condition_changed(peer)

"""Storages that no longer belong to the cluster."""
from collections.abc import Iterable

from ...cluster.balance import lacking
from ...cluster.formatting import rows_text
from ...cluster.node import Node, Peer
from ...cluster.partition_table import PartitionTable
from ...protocol.packets import Leave
from ..announcements import Announcements
from ..members import Members
from ..storages import Storages


class DroppedStorages:

    def __init__(self, node: Node, members: Members, storages: Storages,
                 announcements: Announcements) -> None:
        self._node, self._members = node, members
        self._storages, self._announcements = storages, announcements

    def text(self, table: PartitionTable, ids: list[str]) -> str:
        """Describe the result of dropping these storages; `table` no longer has them."""
        text = '%s do%s not belong to the cluster any more' % (
            ', '.join(ids), 'es' * (len(ids) == 1))
        few = [row for row, there in enumerate(table.readable) if len(there) <= table.replicas]
        rows = [row for row in lacking(table) if row in few]
        if rows:
            others = self._storages.takers({*table.leaving, *ids})
            return text + '. %s lack%s copies: %srun neoctl tweak' % (
                rows_text(rows).capitalize(), 's' * (len(rows) == 1),
                '' if len(others) > table.replicas else 'add a storage, then ')
        if few:
            text += '. Copies of %s are not up to date yet: see neoctl print summary' % (
                rows_text(few))
        return text

    def dismiss(self, ids: Iterable[str]) -> None:
        """Dismiss these storages, once a table without them is committed."""
        for id in ids:
            there = self._members.storages.get(id)
            if there is None:
                self._announcements.changed(id)
            else:
                dismiss(self._node, there, 'it was dropped from the cluster')


def dismiss(node: Node, peer: Peer, reason: str) -> None:
    """Ask a node's process to exit."""
    node.send(peer, Leave(reason))
    node.part(peer, reason)

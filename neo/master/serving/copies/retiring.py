"""Storages that leave the cluster, or are only drained, once others have their data
(docs/design/copies.md).

    command    the table lists them (`leaving`), and their cells feed the new ones
    copy       each committed table is reviewed: storages may be lost meanwhile, or
               come back
    drop       a storage that is no longer needed is asked to exit, unless it is `drained`: then
               it stays, and gets no partitions

The table holds all the state, so the next primary resumes where this one stopped.
"""

from collections.abc import Iterable

from ....cluster.balancing import balance
from ....cluster.balancing.balance import lacking
from ....cluster.balancing.change_text import moves_text
from ....cluster.formatting import rows_text
from ....cluster.nodes.node import Node, Peer, refused
from ....cluster.table.partition_table import PartitionTable
from ....protocol.packets import Leave, Retire
from ....protocol.types import ClusterState
from ...announcements import Announcements, ordered
from ...members import Members
from ...storages import Storages
from ...tables import Tables
from ..settings.pending_commands import PendingCommands
from .kept_cells import KeptCells
from .last_copies import LastCopies


class DroppedStorages:

    def __init__(self, node: Node, members: Members, storages: Storages,
                 announcements: Announcements) -> None:
        self._node, self._members = node, members
        self._storages, self._announcements = storages, announcements

    def text(self, table: PartitionTable, ids: list[str]) -> str:
        """Describe the result of dropping these storages; `table` no longer has them."""
        text = '%s do%s not belong to the cluster any more' % (
            ', '.join(ids), 'es' * (len(ids) == 1))
        few = [partition for partition, there in enumerate(table.readable)
               if len(there) <= table.replicas]
        partitions = [partition for partition in lacking(table) if partition in few]
        if partitions:
            others = self._storages.takers({*table.leaving, *ids})
            return text + '. %s lack%s copies: %srun neoctl tweak' % (
                rows_text(partitions).capitalize(), 's' * (len(partitions) == 1),
                '' if len(others) > table.replicas else
                'start a new storage, run neoctl add all, then ')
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


class Retiring:

    def __init__(self, node: Node, members: Members, tables: Tables, storages: Storages,
                 dropped: DroppedStorages, kept_cells: KeptCells, last_copies: LastCopies,
                 commands: PendingCommands) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._storages, self._dropped = storages, dropped
        self._kept_cells, self._last_copies, self._commands = kept_cells, last_copies, commands

    # -- the command ----------------------------------------------------------------------------
    def order(self, peer: Peer, request_id: int, ids: list[str], drains: bool) -> None:
        """Start dropping or draining these storages.  Raises Refused."""
        before = self._tables.newest
        # A storage to be drained may be absent: the others replicate its data from each other.
        lost = [id for id in ids if id not in self._members.storages and not drains]
        for id in lost:
            self._last_copies.check(id, 'dropped')
            needed = self._last_copies.reason(id)
            if needed:
                raise refused('%s: start it, or run neoctl drop --now %s if its disk is lost',
                              needed, id)
        table = balance.dropped(before, lost)
        table = table.next(leaving={*table.leaving, *ids}.difference(lost),
                           drained=before.drained + tuple(ids) if drains else
                           set(before.drained).difference(ids))
        table, gone = self._advanced(table)
        gone += lost
        new = [id for id in table.leaving if id not in before.leaving]
        if new:                         # a drop in progress may wait for others to come back
            self._check_room(table, new, drains)
        text = self._text(table, ids)
        answer = Retire.Answer(text, table.leaving)
        if gone or (table.leaving, table.drained) != (before.leaving, before.drained):
            moves = moves_text(before, table)
            ordered(self._node, peer, '%s%s', text, moves and '. ' + moves)
            self._members.set_added(gone, False)
            self._commands.write(peer, request_id, table, answer,
                                 lambda: self._dropped.dismiss(gone))
        else:
            self._node.answer(peer, request_id, answer)

    def _text(self, table: PartitionTable, ids: list[str]) -> str:
        words = [future_text(table, id) for id in ids if id in table.leaving]
        gone = [id for id in ids if id not in table.leaving]
        return '. '.join(words + [self._dropped.text(table, gone)] * bool(gone))

    def _check_room(self, table: PartitionTable, ids: list[str], drains: bool) -> None:
        """Refuse if too few storages remain for the copies, suggesting only remedies that work."""
        others = self._storages.takers(table.leaving)
        for id in self._last_copies.awaited():      # this command ends its bypass
            if id not in table.leaving:
                others[id] = self._members.machine_of(id)
        try:
            balance.check_room(others, table.replicas + 1)
        except balance.Impossible as impossible:
            ways = ['Add a storage (start it, then neoctl add all)']
            if others:
                ways.append('lower the number of replicas (neoctl set replicas %d)' % (
                    len(others) - 1))
            if not drains and not any(self._last_copies.only_on(id) or self._last_copies.reason(id)
                       for id in ids):
                ways.append('drop it without a copy (neoctl drop --now %s)' % ' '.join(ids))
            raise refused('other storages cannot take the partitions of %s: %s. %s', ' '.join(ids),
                          impossible, ', or '.join(ways)) from None

    # -- what comes of it -------------------------------------------------------------------------
    def _advanced(self, table: PartitionTable) -> tuple[PartitionTable, list[str]]:
        """Return `table` with the copies to be made and without the storages that are no longer
        needed, and the ids of those storages."""
        homes = self._storages.takers(table.leaving)
        table = self._kept_cells.keep(table, table.next(balance.relieved(
            table, homes, self._storages.disk_sizes(homes))))
        gone = [id for id in table.leaving if id not in (*table.storages(), *table.drained)]
        return balance.dropped(table, gone), gone

    def is_due(self) -> bool:
        """Return whether a copy must be made or a storage dropped."""
        before = self._tables.newest
        return bool(before.leaving) and self._advanced(before)[0].rows != before.rows

    def advance(self) -> None:
        """Make missing copies and drop unneeded storages, unless a table is pending."""
        before = self._tables.newest
        if (self._node.phase != ClusterState.RUNNING or self._tables.pending
                or not before.leaving):
            return
        table, gone = self._advanced(before)
        if gone:
            self._members.set_added(gone, False)
            self._node.log('replication to the other storages is complete.'
                           ' %s', self._dropped.text(table, gone))
        if gone or table.rows != before.rows:
            self._tables.write(table, lambda: self._dropped.dismiss(gone))


def future_text(table: PartitionTable, id: str) -> str:
    """Describe what will happen to a storage that is being dropped or drained."""
    partitions = table.rows_of(id)
    if not partitions:
        return '%s has no partitions' % id
    return ('%s is moving its %s to other storages' if id in table.drained else
            '%s leaves the cluster once other storages have copies of its %s') % (
                id, rows_text(partitions))

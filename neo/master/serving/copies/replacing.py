"""An empty storage takes the place of an absent one (docs/design/policies.md).

    match      it has the same name and machine, and neither of the two has another match;
               or both belong to a neoserver that has got another name
    hand over  it is added, with a cell of each partition of the old storage, which keeps its own
    reverse    if the old database returns meanwhile, it replaces the newcomer in turn
    retire     the old storage leaves once all its partitions have enough verified copies
"""
import logging
from collections.abc import Callable, Collection

from ....cluster.balancing import balance, rebuilds
from ....cluster.ids import node_order
from ....cluster.nodes.node import Node
from ....cluster.table.partition_table import PartitionTable
from ....protocol.types import CellState, Departure
from ...announcements import Announcements
from ...members import Members
from ...storages import Storages
from ...tables import Tables
from .last_copies import LastCopies


class Replacing:
    """`verify(partitions)` has the copies of these partitions compared."""

    def __init__(self, node: Node, members: Members, tables: Tables, storages: Storages,
                 announcements: Announcements, last_copies: LastCopies,
                 verify: Callable[[list[int]], None]) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._storages, self._announcements = storages, announcements
        self._last_copies, self._verify = last_copies, verify

    def pending(self) -> list[str]:
        """Return the connected storages that do not belong to the cluster."""
        return [id for id in self._storages.all() if not self._storages.belongs(id)]

    def matches(self) -> dict[str, str]:
        """Return {absent storage: the pending one that may take its place}."""
        members, table = self._members, self._tables.newest
        places: dict[tuple[str, str], list[str]] = {}
        old = rebuilds.replaced(table)
        for id in self._storages.all():
            member = members.known.get(id)
            if member is not None and member.name and id not in old:
                places.setdefault((member.name, members.machine_of(id)), []).append(id)
        pending = [id for id in self.pending()
                   if id in members.known and members.known[id].left != Departure.DROPPED]
        pairs = [ids for ids in places.values() if len(ids) == 2]
        if members.fellows.is_in_server:        # so the list of masters names the storages' hosts
            pairs += self._renamed([ids[0] for ids in places.values() if len(ids) == 1], pending)
        return {absent: new for ids in pairs
                for absent, new in (ids, ids[::-1]) if new in pending
                and absent not in members.storages and absent not in table.leaving}

    def _renamed(self, unmatched: list[str], pending: list[str]) -> list[list[str]]:
        """Pair an absent storage whose server is no longer listed with the new one of a server that
        is, unless there is a choice.  The others have brought their ids to their new names."""
        members = self._members
        listed = {host for host, _ in members.fellows.listed}
        hosts = {id: address.host for id in unmatched if (address := members.known[id].address)}
        gone = [id for id, host in hosts.items()
                if host not in listed and id not in members.storages]
        new = [id for id, host in hosts.items() if host in listed and id in pending]
        return [gone + new] if len(gone) == len(new) == 1 else []

    def hand_over(self, old: str, new: str, reason: str) -> None:
        members, table = self._members, self._tables.newest
        why = 'it has the same name and machine'
        if members.known[old].name != members.known[new].name:
            why = 'its server is listed instead of that one'
        self._node.log('%s takes the place of %s, since %s, and %s',
                       members.describe(new), old, why, reason, level=logging.WARNING)
        members.set_added([new], True)
        self._write(rebuilds.handed_over(table, old, new), new)

    def advance(self, maintained: Collection[str], may_retire: bool) -> bool:
        """Take the next step of a replacement; return whether that has written a table."""
        table, present = self._tables.newest, self._members.storages
        for old, new in rebuilds.replaced(table).items():
            if not (self._storages.belongs(old) and self._storages.belongs(new)):
                self._write(_without_pair(table, old))      # the operator has dropped one
            elif old in present and (new not in present or node_order(old) < node_order(new)):
                self._node.log('%s has returned, and is used again instead of %s',
                               self._members.describe(old), new, level=logging.WARNING)
                self._write(rebuilds.handed_over(table, new, old))
            elif old in present:
                self._node.log('dropping %s, since %s has returned', old, new)
                self._write(_without_pair(table.next(leaving={*table.leaving, old}), old))
            elif old in maintained or new in maintained or not (
                    may_retire and self._retire(table, old, new)):
                continue
            return True
        return False

    def is_complete(self, table: PartitionTable, old: str, new: str) -> bool:
        """Return whether the partitions of `old` have all their copies without it."""
        present = self._members.storages
        if new not in present or new in table.out_of_date:
            return False
        copy_counts = (
            sum(state == CellState.UP_TO_DATE and id in present for id, state in cells.items())
            for cells in table.rows if old in cells)
        return all(table.replicas < count for count in copy_counts)

    def reason_to_keep(self, old: str) -> str:
        return self._last_copies.reason(old)

    def _retire(self, table: PartitionTable, old: str, new: str) -> bool:
        if not self.is_complete(table, old, new):
            return False
        after = balance.dropped(table, [old])
        kept, unread = self._last_copies.kept(table, after)
        if kept:
            if unread:
                self._verify(unread)
            return False
        self._node.log('%s has replaced %s, which leaves the cluster: all copies of its partitions'
                       ' are verified', new, self._members.describe(old))
        self._members.set_added([old], False, Departure.REPLACED)
        self._write(_without_pair(after, old), old)
        return True

    def _write(self, table: PartitionTable, *changed: str) -> None:
        def announce() -> None:
            for id in changed:
                self._announcements.changed(id)
        self._tables.write(table, announce)


def _without_pair(table: PartitionTable, old: str) -> PartitionTable:
    after: PartitionTable = table.with_rebuild(table.rebuild._replace(
        replacements=[replacement for replacement in table.rebuild.replacements
                      if replacement.old != old]))
    return after

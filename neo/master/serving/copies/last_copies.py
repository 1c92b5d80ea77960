"""Cells that may have what no other one has any more: they stay (docs/design/copies.md).

    corrupt     a storage with a readable cell reports corrupt records, and has not learned yet
                that this cell lacks them too
    compared    the operator has named this cell as the one that is right
    unverified  it was not compared with the remaining copies, which may have lost a record
"""
from collections.abc import Callable, Collection, Iterable
from typing import Any

from ....cluster.balancing.balance import only_on
from ....cluster.formatting import rows_text
from ....cluster.nodes.node import refused
from ....cluster.table.partition_table import READABLE, PartitionTable
from ....protocol.types import CellState
from ...members import Members
from ...storages import Storages
from ...tables import Tables
from ..checks.checking import Checking
from ..checks.departing_cells import Departures

Lacking = dict[int, dict[str, frozenset[str]]]


class LastCopies:

    def __init__(self, members: Members, tables: Tables, storages: Storages, checking: Checking,
                 departures: Departures, is_catching_up: Callable[[str], bool],
                 set_aside: Callable[[], Collection[str]]) -> None:
        self._members, self._tables, self._storages = members, tables, storages
        self._checking, self._departures = checking, departures
        self._is_catching_up = is_catching_up       # of a storage id
        self._set_aside = set_aside                 # returns storage ids

    def _lacking(self) -> Lacking:
        """Return {partition: {storage with corrupt records: storages that lack them too}}."""
        found: Lacking = {}
        for id, peer in self._members.storages.items():
            for partition in self._storages.lacks(peer):
                found.setdefault(partition, {})[id] = frozenset(
                    [cell.storage for cell in peer.data.without if cell.row == partition])
        return found

    def _needed_by(self, partition: int, id: str, cells: dict[str, Any],
                   lacking: Lacking) -> list[str]:
        """Return the storages, readable in `cells`, that may repair their records from `id`."""
        if id not in self._tables.newest.rows[partition]:
            return []
        return [other for other, without in lacking.get(partition, {}).items()
                if other != id and id not in without and cells.get(other) in READABLE]

    def kept(self, before: PartitionTable, table: PartitionTable,
             ) -> tuple[dict[int, dict[str, Any]], list[int]]:
        """Return, by partition, the cells of `before` that `table` removes but others need, and the
        partitions where that is because the remaining copies are unverified.  An unreadable cell
        continues to catch up."""
        found, unread = {}, []
        lacks, past = self._lacking(), self._tables.past
        failing = {id for ids in lacks.values() for id in ids}
        right = {dispute.row: dispute.right for dispute in self._checking.disputes()}
        for partition, (there, cells) in enumerate(zip(before.rows, table.rows)):
            stay = {id: CellState.FEEDING if state in READABLE else state
                    for id, state in there.items() if id not in cells}
            if stay and partition not in self._checking.doubtful:
                needed = {id for id in stay
                          if id == right.get(partition)
                          or self._needed_by(partition, id, cells, lacks)}
                uncompared = {id for id in stay if self._must_be_compared(partition, id)}
                needed |= uncompared
                if not self._departures.were_read(partition, cells):
                    # Where a record is corrupt, others may be.
                    fails = any(id in failing and cells[id] in READABLE for id in cells)
                    needed.update(id for id in stay if fails or not past.is_new(partition, id))
                    if needed:
                        unread.append(partition)
                elif any(there[id] in READABLE for id in uncompared):
                    unread.append(partition)
                stay = {id: state for id, state in stay.items() if id in needed}
            if stay:
                found[partition] = stay
        return found, unread

    def _must_be_compared(self, partition: int, id: str) -> bool:
        """Return whether this cell may have records of its own, and is or will be readable."""
        if self._departures.was_compared(partition, id):
            return False
        state = self._tables.newest.rows[partition].get(id)
        if state == CellState.OUT_OF_DATE and not self._tables.past.is_copied(partition, id):
            return self._storages.has_room(id) and self._is_catching_up(id)
        return state in READABLE

    # -- for the operator -----------------------------------------------------------------------
    def reason(self, id: str) -> str:
        """Return why this storage should not be dropped, or '' if no reason is known."""
        table, lacks, disputes = self._tables.newest, self._lacking(), self._checking.disputes()
        held = [dispute.row for dispute in disputes if dispute.right == id]
        if held:
            return 'neoctl check compares %s with %s' % (rows_text(held), id)
        doubtful = [dispute.row for dispute in disputes
                    if dispute.right is None and id in table.rows[dispute.row]]
        if doubtful:
            return '%s may have the correct copy of %s, whose copies differ' % (
                id, rows_text(doubtful))
        needed = {partition: others for partition in lacks
                  if (others := self._needed_by(partition, id, table.rows[partition], lacks))}
        if not needed:
            return ''
        return '%s may have intact copies of records that are corrupt on %s (%s)' % (
            id, names(needed.values()), rows_text(sorted(needed)))

    def kept_text(self, table: PartitionTable) -> str:
        """Describe the cells that stay in `table` for the repair of others."""
        lacks = self._lacking()
        stay: dict[str, list[int]] = {}
        for partition in lacks:
            cells = table.rows[partition]
            if sum(state == CellState.UP_TO_DATE for state in cells.values()) > table.replicas:
                for id, state in cells.items():
                    if state == CellState.FEEDING and self._needed_by(partition, id, cells, lacks):
                        stay.setdefault(id, []).append(partition)
        return '. '.join(['%s keeps %s until the corrupt records on other storages are repaired' % (
            id, rows_text(partitions)) for id, partitions in stay.items()])

    def awaited(self) -> list[str]:
        """Return the bypassed storages that would catch up if another one were drained."""
        return [id for id in self._set_aside() if id in self._members.storages]

    def only_on(self, id: str) -> list[int]:
        """Return the partitions that cannot be read without this storage."""
        others = [other for other in self._members.storages if other != id]
        table = self._tables.newest
        return only_on(table, set(table.storages()).difference(others))

    def check(self, id: str, what: str) -> None:
        """Raise Refused if a partition cannot be read without this storage."""
        partitions = self.only_on(id)
        if partitions:
            raise refused('%s cannot be %s: there is no other readable copy of %s. %s', id, what,
                          rows_text(partitions), self._advice(id, partitions))

    def _advice(self, id: str, partitions: Collection[int]) -> str:
        table = self._tables.newest
        others = self._storages.takers({*table.leaving, id}).keys()
        if all(table.rows[partition].keys() & others for partition in partitions):
            return 'Other storages are replicating them: neoctl print summary'
        if len(others) > table.replicas:
            return 'To make copies elsewhere: neoctl drain %s' % id
        return 'To make copies elsewhere, first start or add another storage'


def names(ids: Iterable[Iterable[str]]) -> str:
    return ', '.join(sorted({id for some in ids for id in some}))

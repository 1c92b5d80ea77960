"""The partition tables of automatic rebuilds (docs/design/policies.md).  Tables in, tables out.

    rebuilt      running storages get *stand-ins* for the cells of lost storages, which stay
    released     stand-ins go once their partitions have enough other copies
    handed_over  a storage gets a cell of each partition of the one that it replaces
"""
from collections import Counter
from collections.abc import Collection, Mapping
from typing import NamedTuple

from ...protocol.types import CellState, Rebuild, Replacement, RowCopy
from ..ids import node_order
from ..table.partition_table import READABLE, PartitionTable
from .balance import Partners
from .topology import crowding

UP_TO_DATE, OUT_OF_DATE, FEEDING = CellState.UP_TO_DATE, CellState.OUT_OF_DATE, CellState.FEEDING


class Plan(NamedTuple):
    """The cells to add, and the partitions that get none for lack of a machine, or of space."""
    cells: list[RowCopy]
    no_machine: list[int]
    no_space: list[int]


def replaced(table: PartitionTable) -> dict[str, str]:
    """Return {storage that is being replaced: its replacement}."""
    return dict(table.rebuild.replacements)


def _own_cells(table: PartitionTable) -> list[int]:
    """Return how many cells each partition has by the operator's placement."""
    stand_ins, old = set(table.rebuild.stand_ins), replaced(table)
    return [sum(id not in old and (partition, id) not in stand_ins and state != FEEDING
                for id, state in cells.items()) for partition, cells in enumerate(table.rows)]


def plan(table: PartitionTable, lost: Collection[str], machines: Mapping[str, str],
         room: Mapping[str, float]) -> Plan:
    """Choose stand-ins for the unreadable cells of the `lost` storages.  `machines` has the label
    of every storage, and `room` how many more partitions each candidate can hold."""
    found, room, gone = Plan([], [], []), dict(room), {*lost, *replaced(table)}
    load, partners = Counter(id for cells in table.rows for id in cells), Partners(table.rows)
    for partition, (cells, own) in enumerate(zip(table.rows, _own_cells(table))):
        if gone.isdisjoint(cells):
            continue
        live = [id for id, state in cells.items() if id not in gone or state in READABLE]
        # Copies that the operator has not made yet, or has dropped, are left to `tweak`.
        for _ in range(min(own, table.replicas + 1) - len(set(live).difference(table.leaving))):
            used = [machines[id] for id in live]
            free = [id for id in room if id not in cells and machines[id] not in used]
            able = [id for id in free if room[id] >= 1]
            if not able:
                (found.no_space if free else found.no_machine).append(partition)
                break
            best = min(able, key=lambda id: (crowding(machines[id], used), load[id],
                                             partners.shared(id, live), node_order(id)))
            partners.count(best, live, 1)
            live.append(best)
            load[best] += 1
            room[best] -= 1
            found.cells.append(RowCopy(partition, best))
    return found


def rebuilt(table: PartitionTable, cells: Collection[RowCopy]) -> PartitionTable:
    """Return the next table, with these stand-ins."""
    partitions = [dict(copies) for copies in table.rows]
    for partition, id in cells:
        partitions[partition][id] = OUT_OF_DATE
    return table.with_rebuild(
        table.rebuild._replace(stand_ins=(*table.rebuild.stand_ins, *cells)), partitions)


def adopted(table: PartitionTable) -> tuple[RowCopy, ...]:
    """Return the stand-ins that stand in for nothing any more: the operator has dropped the absent
    storage, or wants more replicas."""
    own, found = _own_cells(table), []
    for cell in sorted(table.rebuild.stand_ins,
                     key=lambda cell: table.rows[cell.row][cell.storage] != UP_TO_DATE):
        if own[cell.row] <= table.replicas:
            own[cell.row] += 1
            found.append(cell)
    return tuple(found)


def released(table: PartitionTable, present: Collection[str],
             machines: Mapping[str, str]) -> PartitionTable:
    """Return the next table, without the stand-ins that are no longer needed, or else `table`.
    Only the cells of `present` storages count as copies, and only theirs are removed."""
    partitions = list(table.rows)

    def uselessness(cell: RowCopy) -> tuple[bool, tuple[int, ...]]:
        others = [machines[id] for id in table.readable[cell.row] if id != cell.storage]
        state = table.rows[cell.row][cell.storage]
        return state != UP_TO_DATE, crowding(machines[cell.storage], others)
    for partition, id in sorted(table.rebuild.stand_ins, key=uselessness, reverse=True):
        others = {other: state for other, state in partitions[partition].items() if other != id}
        if id in present and table.replicas < sum(
                state == UP_TO_DATE and other in present for other, state in others.items()):
            partitions[partition] = others
    return table if partitions == table.rows else table.next(partitions)


def handed_over(table: PartitionTable, old: str, new: str) -> PartitionTable:
    """Return the next table, in which `new` replaces `old` and all that `old` was replacing."""
    partitions = [{new: OUT_OF_DATE} | cells if old in cells else cells for cells in table.rows]
    stand_ins, pairs = table.rebuild
    inherited = [RowCopy(partition, new) for partition, id in stand_ins
                 if id == old and new not in table.rows[partition]]
    pairs = [Replacement(pair.old, new) if pair.new == old else pair for pair in pairs
             if pair.old != new]
    return table.with_rebuild(
        Rebuild((*stand_ins, *inherited), (*pairs, Replacement(old, new))), partitions)

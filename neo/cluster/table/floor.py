"""The floor of two copies, as pure functions (docs/design/floor.md).

Once a partition has had three readable copies, no commit to it is acknowledged on fewer than two.
Where a function takes a Floor, None means that the cluster has none.
"""
from collections.abc import Iterable

from ...protocol.types import Floor
from ..formatting import rows_text
from ..notes.bitmaps import bitmap, members
from ..notes.declared import LiftedFloor
from .partition_table import PartitionTable

FLOOR = 2                       # readable copies that a commit needs …
FULL = 3                        # … once its partition has had so many


def has_floor(table: PartitionTable) -> bool:
    return bool(table.replicas + 1 >= FULL)


def floor_of(table: PartitionTable, noted: LiftedFloor | None) -> Floor | None:
    """Return the floor of a committed table.  It is lifted only where the note says so, or after a
    forced start that the note does not account for."""
    if not has_floor(table):
        return None
    noted = noted or LiftedFloor('', ())
    lifted: Iterable[int] = members(noted.partitions, table.partitions)
    if _last_forced_start(table) not in ('', noted.forced_start):
        lifted = range(table.partitions)
    return Floor(tuple(sorted(partition for partition in lifted
                              if len(table.readable[partition]) < FULL)), False)


def note_of(table: PartitionTable, lifted: Iterable[int]) -> list[LiftedFloor]:
    """Return the records of the note from which `floor_of` finds these partitions again."""
    numbers = bitmap(lifted, table.partitions)
    forced_start = _last_forced_start(table)
    if not forced_start and not any(numbers):
        return []
    return [LiftedFloor(forced_start, tuple(numbers))]


def _last_forced_start(table: PartitionTable) -> str:
    for cut in reversed(table.cuts):
        if cut.kept:
            return str(cut.history.hex())
    return ''


def copies_needed(table: PartitionTable, floor: Floor | None) -> list[int]:
    """Return, for each partition, how many readable copies a commit needs."""
    if floor is None:
        return [1] * table.partitions
    lifted = set(floor.lifted)
    return [1 if partition in lifted else FLOOR for partition in range(table.partitions)]


def below_floor(table: PartitionTable, floor: Floor | None) -> list[int]:
    """Return the partitions that have too few readable copies for a commit."""
    if floor is None:
        return []
    return [partition for partition, needed in enumerate(copies_needed(table, floor))
            if len(table.readable[partition]) < needed]


def waiting_partitions(table: PartitionTable, floor: Floor | None) -> frozenset[int]:
    """Return the partitions whose commits wait."""
    if floor is not None and floor.holds_all:
        return frozenset(range(table.partitions))
    return frozenset(below_floor(table, floor))


def missing_storages(table: PartitionTable, floor: Floor | None) -> list[str]:
    """Return the storages with an unreadable copy of a partition that is below the floor."""
    missing = {id for partition in below_floor(table, floor) for id in table.rows[partition]
               if id not in table.readable[partition]}
    return [id for id in table.storages() if id in missing]


def waiting_text(table: PartitionTable, floor: Floor | None) -> str:
    """Say for what commits wait, or return ''."""
    partitions = below_floor(table, floor)
    if not partitions:
        return ''
    text = 'commits wait for a second copy of ' + rows_text(partitions)
    if storages := missing_storages(table, floor):
        text += ', until %s is up to date' % ' or '.join(storages)
    return text

"""Describes the changes between two partition tables, for logs and operators."""
from collections.abc import Collection

from ...protocol.types import CellState
from ..formatting import count
from ..ids import node_order
from ..table.partition_table import READABLE, PartitionTable


def moves_text(before: PartitionTable, after: PartitionTable) -> str:
    """Describe the changes for all storages, as in `S3: 6 partitions to replicate from S1; …`."""
    ids = sorted({*before.storages(), *after.storages()}, key=node_order)
    moves = {id: changes_text(id, before, after) for id in ids}
    return '; '.join(['%s: %s' % (id, text) for id, text in moves.items() if text])


def changes_text(id: str, before: PartitionTable, after: PartitionTable,
                 removed: bool = True) -> str:
    """Describe what one storage newly has to replicate, hand over or remove; may be empty."""
    if before.rows == after.rows:
        return ''
    copied = given = kept = wrong = gone = 0
    sources: set[str] = set()
    takers: set[str] = set()
    for old, new in zip(before.rows, after.rows):
        state = new.get(id)
        if state == old.get(id):
            continue
        if state == CellState.OUT_OF_DATE:
            copied += 1
            sources.update(other for other, its in new.items() if its in READABLE)
        elif state == CellState.FEEDING:
            others = {other for other, its in new.items() if its == CellState.OUT_OF_DATE}
            takers |= others
            given += bool(others)
            gone += removed and not others      # after the remaining copies are verified
        elif state == CellState.CORRUPTED:
            wrong += 1
        elif state is None:
            gone += removed
        elif old.get(id) == CellState.FEEDING:
            kept += 1
    return ', '.join([text for number, text in (
        (copied, '%s to replicate from %s' % (count(copied, 'partition'), _names(sources))),
        (given, '%s to hand over to %s' % (count(given, 'partition'), _names(takers))),
        (kept, '%s to keep after all' % count(kept, 'partition')),
        (wrong, '%s to replicate again because the copy is corrupt' % count(wrong, 'partition')),
        (gone, '%s to remove' % count(gone, 'partition'))) if number])


def _names(ids: Collection[str]) -> str:
    *others, last = sorted(ids, key=node_order) or ['other storages']
    return '%s and %s' % (', '.join(others), last) if others else last

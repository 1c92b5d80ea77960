"""What a new partition table changes, in words for logs and operators."""
from collections.abc import Collection

from ..protocol.types import CellState
from .ids import node_order
from .partition_table import READABLE, PartitionTable


def moves_text(before: PartitionTable, after: PartitionTable) -> str:
    """Of all storages: `S3: 6 rows to copy from S1 and S2; S2: 6 rows to hand over to S3`."""
    ids = sorted({*before.storages(), *after.storages()}, key=node_order)
    moves = {id: changes_text(id, before, after) for id in ids}
    return '; '.join(['%s: %s' % (id, text) for id, text in moves.items() if text])


def changes_text(id: str, before: PartitionTable, after: PartitionTable,
                 removed: bool = True) -> str:
    """Of one storage; empty if there is nothing new that it has to copy, hand over or remove."""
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
            gone += removed and not others      # once the copies that stay were read
        elif state == CellState.CORRUPTED:
            wrong += 1
        elif state is None:
            gone += removed
        elif old.get(id) == CellState.FEEDING:
            kept += 1
    return ', '.join([text for count, text in (
        (copied, '%s to replicate from %s' % (_rows(copied), _names(sources))),
        (given, '%s to hand over to %s' % (_rows(given), _names(takers))),
        (kept, '%s to keep after all' % _rows(kept)),
        (wrong, '%s to replicate again because the copy is corrupt' % _rows(wrong)),
        (gone, '%s to remove' % _rows(gone))) if count])


def _rows(count: int) -> str:
    return '%d partition%s' % (count, 's' * (count != 1))


def _names(ids: Collection[str]) -> str:
    *others, last = sorted(ids, key=node_order) or ['other storages']
    return '%s and %s' % (', '.join(others), last) if others else last

"""The list of the transactions that can be undone."""
from itertools import islice
from sys import maxsize

from ...protocol.limits import CHUNK_ROWS
from ..blobs.moved import is_move
from ..history.history import FIRST_PAGE, describe
from .undo import fault, id_of


def undo_log(history, first, last, filter):
    """Descriptions of the transactions that can be undone, the last one first; as
    `IStorageUndoable.undoLog` wants them."""
    if last < 0:
        last = first - last
    bounds = [min(max(position, 0), maxsize) for position in (first, last)]
    table = history.table()
    undoable = (metadata for metadata in history.backwards(table.packed)
                if not (fault(table, metadata) or is_move(metadata)))
    if filter is None:                  # skipped entries need no size
        return list(_entries(history, islice(undoable, *bounds)))
    return list(islice((entry for entry in _entries(history, undoable) if filter(entry)), *bounds))


def _entries(history, transactions):
    count = FIRST_PAGE
    while page := list(islice(transactions, count)):
        sizes = history.sizes_of(page)
        for metadata in page:
            entry = describe(metadata)
            entry['id'] = id_of(metadata.tid)
            entry.setdefault('size', sizes[metadata.tid])
            yield entry
        count = min(2 * count, CHUNK_ROWS)

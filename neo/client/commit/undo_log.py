"""The list of the transactions that can be undone."""
from functools import cache, partial

from ..blobs.moved import is_move
from ..history.history import describe
from .undo import fault, id_of


class _Entry(dict):
    """An entry of the undo log.  If a filter reads its size, the whole page is measured."""

    __slots__ = 'tid', 'sizes'

    def __missing__(self, key):
        if key != 'size':
            raise KeyError(key)
        return self.setdefault(key, self.sizes()[self.tid])

    def get(self, key, default=None):
        return self[key] if key == 'size' else super().get(key, default)


def undo_log(history, first, last, filter):
    """Descriptions of the transactions that can be undone, the last one first; as
    `IStorageUndoable.undoLog` wants them."""
    if last < 0:
        last = first - last
    found, passed, table = [], 0, history.table()
    for page in history.pages_backwards(table.packed) if first < last else ():
        undoable = {it.tid: it for it in page if not (fault(table, it) or is_move(it))}
        all_sizes = cache(partial(history.sizes_of, page, set(undoable)))
        chosen = []
        for tid, metadata in undoable.items():
            entry = _Entry(describe(metadata), id=id_of(tid))
            entry.tid, entry.sizes = tid, all_sizes
            if passed < last and (filter is None or filter(entry)):
                passed += 1
                if passed > first:
                    chosen.append(entry)
        sizes = history.sizes_of(page, {entry.tid for entry in chosen if 'size' not in entry})
        found += [{'size': sizes.get(entry.tid), **entry} for entry in chosen]
        if passed >= last:
            break
    return found

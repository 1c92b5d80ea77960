"""The list of the transactions that can be undone."""
from ..blobs.moved import is_move
from ..history.history import describe
from .undo import fault, id_of


class _Entry(dict):
    """An entry of the undo log.  Its size costs requests, so it is looked up only when needed."""

    def __init__(self, history, metadata):
        super().__init__(describe(metadata), id=id_of(metadata.tid))
        self._history = history
        self._metadata = metadata

    def __missing__(self, key):
        if key != 'size':
            raise KeyError(key)
        return self.setdefault(key, self._history.size_of(self._metadata))

    def get(self, key, default=None):
        return self[key] if key == 'size' else super().get(key, default)


def undo_log(history, first, last, filter):
    """Descriptions of the transactions that can be undone, the last one first; as
    `IStorageUndoable.undoLog` wants them."""
    if last < 0:
        last = first - last
    found, passed, table = [], 0, history.table()
    for metadata in history.backwards(table.packed) if first < last else ():
        if fault(table, metadata) or is_move(metadata):
            continue
        entry = _Entry(history, metadata)
        if filter is None or filter(entry):
            passed += 1
            if passed > first:
                found.append(dict(entry, size=entry['size']))
            if passed >= last:
                break
    return found

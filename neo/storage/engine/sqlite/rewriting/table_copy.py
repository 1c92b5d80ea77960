"""Keep a table of the new file equal to that of the old one, while commits change it."""
from collections import OrderedDict
from itertools import islice

from .....protocol.limits import MiB
from .....protocol.types import MAX_ID
from ...interface import BrokenData
from ..sqlite_tables import Tables
from .new_file import BY_ROWID, NewFile
from .rowids import Rowids

LARGEST_STEP = 2 * MiB


class TableCopy:
    """Copies all rows but the `omitted` ones, with their rowids."""

    def __init__(self, name: str, old: Tables, new: NewFile, omitted: Rowids) -> None:
        self._name, self._old, self._new, self._omitted = name, old, new, omitted
        self._listed = -MAX_ID          # all rowids up to this one are copied, or wait below
        self._next: int | None = None   # the rowid with which the next listing must begin
        self._stale: set[int] = set()   # to be deleted from the new file, and copied again
        self._due: OrderedDict[int, bool] = OrderedDict()       # rowid -> whether it must exist
        size = ' + '.join(['IFNULL(LENGTH(it.%s), 0)' % column for column in new.columns(name)])
        self._sizes = ('SELECT j.value, (SELECT %s FROM "%s" AS it WHERE it.rowid = j.value)'
                       ' FROM JSON_EACH(?) AS j' % (size, name))

    def changed(self, rowid: int) -> None:
        """Note that this row may have been inserted, updated or deleted."""
        if rowid <= self._listed:
            self._stale.add(rowid)
        elif rowid == self._next:
            self._next = None

    def step(self, amount: int) -> bool:
        """Copy about `amount` rows, and return whether the tables are equal."""
        # All stale rows go first, or one of them could have the key of a new row.
        if stale := [self._stale.pop() for _ in range(min(amount, len(self._stale)))]:
            self._new.delete(self._name, stale)
            self._due.update(dict.fromkeys(stale, False))
        if self._stale:
            return False
        is_listed = len(self._due) <= amount and self._list(amount)
        if self._due:
            self._copy(list(islice(self._due, 2 * amount)))
        return is_listed and not self._due

    def _list(self, amount: int) -> bool:
        """Return whether the table ends here.  Listings overlap, since a corrupt rowid could make
        SQLite's search skip rows."""
        rowids = [rowid for rowid, in self._old.execute(
            'SELECT rowid FROM "%s" WHERE rowid > ? ORDER BY rowid LIMIT ?' % self._name,
            (self._listed, amount + 1))]
        is_ascending = all(map(int.__lt__, [self._listed, *rowids], rowids))
        if not is_ascending or self._next is not None and rowids[:1] != [self._next]:
            raise self._corrupt()
        self._next = rowids.pop() if len(rowids) > amount else None
        self._listed = max([self._listed, *rowids]) if self._next is None else self._next - 1
        self._due.update({rowid: True for rowid in rowids if rowid not in self._omitted})
        return self._next is None

    def _copy(self, rowids: list[int]) -> None:
        chosen, total = [], 0
        for rowid, size in self._old.execute(self._sizes, (str(rowids),)):
            if self._due.pop(rowid) and size is None:
                raise self._corrupt()
            chosen.append(rowid)
            total += size or 0
            if total > LARGEST_STEP:
                break
        rows = self._old.execute(BY_ROWID % self._name, (str(chosen),)).fetchall()
        self._new.insert(self._name, rows)
        self._new.wrote(total)          # the rows may fill free pages

    def _corrupt(self) -> BrokenData:
        return BrokenData('%s: the keys of the table %s are corrupt' % (self._old.path, self._name))

"""Reads the objects of an SQL database with a query for each page or batch.  `loadBefore` takes up
to three for each object.

The queries begin at the table of current objects, as an application's loads do.  The iterators
begin at the transactions.  What a query does not yield is left to the storage's `loadBefore`."""
from abc import abstractmethod
from collections.abc import Callable, Iterator
from typing import NamedTuple

from ZODB.interfaces import IStorage

from ..endpoints import DAMAGED, Listed, Served
from .reader import StorageReader

PAGE = 10_000                   # objects in one query without their data
PAGE_WITH_DATA = 200
LARGEST = 1 << 16               # bytes; larger objects are loaded one by one, to bound the memory


class Row(NamedTuple):
    """A revision.  `data` is None if it was not asked for, or is too large."""
    oid: int
    tid: int
    exists: bool
    data: bytes | None


class SqlReader(StorageReader):
    """A subclass names its tables.  All statements are valid in PostgreSQL, MySQL and SQLite."""

    def __init__(self, storage: IStorage, current: str, history: str | None) -> None:
        """`history` is the table of earlier revisions, if the database keeps any."""
        super().__init__(storage)
        self._current = current
        self._history = history
        self._prefetched: dict[tuple[int, int], Served | None] = {}     # by oid and `before`

    @abstractmethod
    def _select(self, tables: str, with_data: bool) -> list[Row]:
        """Return the revisions that this FROM clause yields."""

    def _with_states(self, current: str) -> str:
        """Return a FROM clause for the states of these rows of the table of current objects."""
        return current

    def sync(self) -> None:
        self._prefetched.clear()
        super().sync()

    def prefetch(self, oids: list[int], before: int) -> None:
        self._prefetched.clear()
        try:
            rows = self._current_rows('WHERE zoid IN (%s)' % _list(oids), True)
            earlier = self._earlier_rows(rows, before, True)
        except Exception:               # each driver has its own; the loads will say what is wrong
            self.sync()                 # PostgreSQL refuses all queries until the rollback
            return
        for current in rows:
            row = current if current.tid < before else earlier.get(current.oid)
            if row is None:
                self._prefetched[current.oid, before] = None
            elif row.data is not None:
                self._prefetched[row.oid, before] = Served(row.data, row.tid, row is current)

    def load_before(self, oid: int, before: int) -> Served | None:
        if (oid, before) in self._prefetched:
            return self._prefetched.pop((oid, before))
        return super().load_before(oid, before)

    def objects(self, before: int, with_data: bool) -> Iterator[Listed]:
        size = PAGE_WITH_DATA if with_data else PAGE
        last = -1
        while True:
            try:
                rows = self._current_rows('WHERE zoid > %d ORDER BY zoid LIMIT %d' % (last, size),
                                          with_data)
                earlier = self._earlier_rows(rows, before, with_data)
            except Exception:           # as in `prefetch`
                self.sync()
                yield last + 1, DAMAGED, None
                return
            for current in rows:
                row = current if current.tid < before else earlier.get(current.oid)
                if row is None:
                    yield current.oid, None, None
                elif row.exists and with_data and row.data is None:
                    yield from self._resolved(row.oid, before, with_data)
                elif row.exists:
                    yield row.oid, row.tid, row.data
            if len(rows) < size:
                return
            last = rows[-1].oid

    def _current_rows(self, choice: str, with_data: bool) -> list[Row]:
        chosen = '(SELECT * FROM %s %s) chosen' % (self._current, choice)
        return sorted(self._select(self._with_states(chosen), with_data))

    def _earlier_rows(self, rows: list[Row], before: int, with_data: bool) -> dict[int, Row]:
        """Return, by oid, the last revision below `before` of the objects that have changed since.
        """
        changed = [row.oid for row in rows if row.tid >= before]
        if not (changed and self._history):
            return {}
        tables = ('(SELECT zoid, MAX(tid) AS tid FROM %s WHERE zoid IN (%s) AND tid < %d'
                  ' GROUP BY zoid) chosen JOIN %s USING (zoid, tid)'
                  % (self._history, _list(changed), before, self._history))
        return {row.oid: row for row in self._select(tables, with_data)}


class RelStorageReader(SqlReader):
    """Reads in the snapshot of the storage's own loads.  `base` is the RelStorage inside `storage`,
    and `decode` does to a record what the wrappers between them do."""

    def __init__(self, storage: IStorage, base: IStorage, decode: Callable[[bytes], bytes]) -> None:
        if base.keep_history:
            super().__init__(storage, 'current_object', 'object_state')
        else:
            super().__init__(storage, 'object_state', None)
        self._base = base
        self._decode = decode

    def _with_states(self, current: str) -> str:
        if self._history is None:
            return current
        return current + ' LEFT JOIN object_state USING (zoid, tid)'

    def _select(self, tables: str, with_data: bool) -> list[Row]:
        state = 'CASE WHEN state_size <= %d THEN state END' % LARGEST if with_data else 'NULL'
        cursor = self._base._load_connection.cursor
        cursor.execute('SELECT zoid, tid, state IS NOT NULL, %s FROM %s' % (state, tables))
        return [Row(oid, tid, bool(exists), self._decode(bytes(data)) if data else None)
                for oid, tid, exists, data in cursor.fetchall()]


def unwrapped(storage: IStorage) -> tuple[IStorage, Callable[[bytes], bytes]]:
    """Return the storage inside all wrappers that only transform records, such as by compression,
    and the function that turns its records into those that `storage` serves."""
    base = storage
    decode: Callable[[bytes], bytes] = bytes
    while hasattr(type(base), 'untransform_record_data') and hasattr(base, 'base'):
        decode = base.untransform_record_data   # it calls those of the wrappers around it
        base = base.base
    if storage.loadBefore == base.loadBefore:   # a wrapper for servers leaves that to the clients
        return base, bytes
    return base, decode


def _list(oids: list[int]) -> str:
    return ','.join(map(str, oids))

"""Sort the keys that a large pack removes by the place of their rows (docs/design/databases.md).

This is a bulk load in reverse.  In the stage PACKING, slices first move those keys from the oid
index into runs.  The pass in tid order then changes one small run at a time, and not the whole
index.  `build_index` can end this at any moment: it merges the remaining keys back.
"""
from collections.abc import Collection, Mapping
from typing import Any

from ....cluster.placement import Placement
from ....protocol.types import MAX_ID, Pack
from ..interface import MERGED, Packed
from ..sql.schema import OID_WANTED
from ..sql.sql_reads import oids_in
from ..sql.sql_writes import EVERYTHING, NOTHING
from . import sqlite_load_schema as load
from .sqlite_loading import KEY_SIZE, Key, SqliteLoading
from .sqlite_packs import LARGEST_SLICE, removable

FEWEST_RUNS = 16        # a smaller index is cheap to rewrite, and stays available to readers
MOST_RUNS = 500         # each commit of the sort writes to all of them
LOOKAHEAD = 4000        # keys, or several pages of the index

_RUN_SIZE = '(SELECT run_size FROM load_state)'
_IN_RUN = ('EXISTS (SELECT 1 FROM load_keys WHERE run = found.%s / ' + _RUN_SIZE
           + ' AND oid = found.oid AND tid = found.tid)')
_SLICE = 'load_index AS found WHERE (oid, tid) > (?1, ?2) AND (oid, tid) <= (?3, ?4)'
ADD_RUNS = f'INSERT OR IGNORE INTO load_runs SELECT id / {_RUN_SIZE} FROM {_SLICE}'
# An object must lose its oldest revision first, so that one must be ahead of the sort and the pass.
COPY_KEYS = f"""INSERT INTO load_keys SELECT id / {_RUN_SIZE}, oid, tid, id FROM {_SLICE}
    AND tid <= ?5 AND {removable('load_index')}
    AND (SELECT (oid, tid) > (?1, ?2) AND (tid, oid) > (?, ?) FROM load_index
         WHERE oid = found.oid ORDER BY tid LIMIT 1)"""
DROP_KEYS = f"DELETE FROM {_SLICE} AND {_IN_RUN % 'id'}"
SORTED = f"""SELECT oid, tid FROM obj AS found INDEXED BY obj_tid_oid
    WHERE (tid, oid) > (?, ?) AND (tid, oid) <= (?, ?) AND {_IN_RUN % 'rowid'} AND {OID_WANTED}
    ORDER BY tid, oid"""


class SqliteSortedPacks(SqliteLoading):

    _sorted_to: Key = EVERYTHING
    _relied_on: Mapping[int, int] = {}      # partition -> the last tid that counted for the sort

    def defer_index_for_pack(self, run_size: int) -> bool:
        rows = self._execute(self._sql.last_row).fetchone()[0] or 0
        free = self.free_space()
        if (rows < FEWEST_RUNS * run_size or free is not None and free < rows * KEY_SIZE
                or not self.defer_index(rows, max(run_size, rows // MOST_RUNS))):
            return False
        self._first_stage, self._sorted_to = load.PACKING, NOTHING
        return True

    def _pack(self, *args: Any) -> Any:
        if self.index_deferred:         # the scan's lookups must see all keys
            self._write(load.END_PACKING, ())
        return super()._pack(*args)

    def _replace_records(self, after: tuple[int, int], last: tuple[int, int], placement: Placement,
                         rows: Collection[int], *args: Any) -> None:
        # An added revision would hide sorted ones from loads.  A removal may make one current.
        if self.index_deferred and (not self._relied_on or any(      # unknown after a restart
                after < (self._relied_on.get(row, -1), MAX_ID) for row in rows)):
            self._write(load.END_PACKING, ())
        super()._replace_records(after, last, placement, rows, *args)

    def _pack_superseded(self, after: tuple[int, int], pack: Pack, placement: Placement,
                         rows: Collection[int], amount: int) -> Packed:
        if self.index_deferred:
            if self._state().stage != load.PACKING:     # the runs may have keys that must stay
                return Packed(None, 0, ())
            if self._sorted_to != EVERYTHING:
                if self._sorted_to == NOTHING:
                    self._relied_on = dict.fromkeys(rows, max(pack.tid, pack.collected))
                self._sort((*self._bounds(pack), *oids_in(placement, rows), *after),
                           min(amount, LARGEST_SLICE))
                return Packed(after, 0, ())
        return super()._pack_superseded(after, pack, placement, rows, amount)

    def _sort(self, conditions: tuple[Any, ...], amount: int) -> None:
        if not self.promise(MERGED, 2 * KEY_SIZE * amount, 0):      # in the index and in a run
            self._sorted_to = EVERYTHING        # the pass frees space, and the scan does the rest
            return
        self._space.locked(MERGED)
        self._index_recent()
        start = self._sorted_to
        end = self._further(start, amount)
        self._further(end, LOOKAHEAD)   # next to a corrupt page, keys could not be merged back
        self._write(ADD_RUNS, (*start, *end))
        self._write(COPY_KEYS, (*start, *end, *conditions))
        self._write(DROP_KEYS, (*start, *end))
        self._sorted_to = end

    def _further(self, start: Key, amount: int) -> Key:
        found = self._execute(load.FURTHER_IN_INDEX, (MAX_ID, *start, amount - 1)).fetchone()
        return self._checked_key(found, start) if found else EVERYTHING

    def _removable(self, span: tuple[int, ...], pack: Pack, wanted: tuple[Any, ...]) -> Any:
        if self.index_deferred:
            return self._execute(SORTED, (*span, *wanted)).fetchall()
        return super()._removable(span, pack, wanted)

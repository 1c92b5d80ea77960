"""Bulk loading: an external merge sort builds the oid index (docs/design/bulk-loading.md).

    LOADING     commits sort the keys of new rows into runs
    PACKING     in place of LOADING: see sqlite_sorted_packs.py
    MERGING     slices merge the runs into the index; commits add new rows to it directly
    CLEARING    slices delete the runs; then a commit restores the ordinary schema

All state is in the database, so a rollback or a crash leaves it consistent with the rows.
"""
import sqlite3
from contextlib import suppress
from heapq import heappop, heappush
from typing import Any, NamedTuple

from ..interface import MERGED, BrokenData, EngineError
from ..sql.sql_writes import EVERYTHING
from . import sqlite_load_schema as load
from .sqlite_compaction import SqliteCompaction
from .sqlite_opening import DIALECT

Key = tuple[int, int]           # (oid, tid)
FENCES = 512                    # in a full run: the keys at which a slice can end
PASSED = 8                      # keys of the index are passed in the time in which one is merged
INDEX = -1                      # in place of the number of a run
KEY_SIZE = 48                   # bytes, at worst, in a page that has just been split
LARGEST_SLICE = 20_000          # keys
# A merge passes the whole index, so a load must be worth that: one rewrite for so many rows.
WORTHWHILE = 100
LOOKUPS, OWN_READS = frozenset(load.LOOKUPS.values()), frozenset(load.OWN_READS.values())


class State(NamedTuple):
    stage: int
    run_size: int
    mark: int
    objects: int
    merged_oid: int
    merged_tid: int
    last_row: int


class SqliteLoading(SqliteCompaction):

    path: str
    _connection: Any
    _undo: Any
    _first_stage = load.LOADING
    _is_built = False           # the next commit ends the load
    _corrupt_end = 0            # while opening: the last rowid, if its page is corrupt
    _fences: list[tuple[Key, int]] | None = None        # a heap, with the next one of each run
    _last_in_runs = -1          # an oid; a corrupt page that stopped a pack may be among its keys

    def _resume_load(self) -> None:
        if self._execute(load.IS_DEFERRED).fetchall():
            self._undo()        # no later rollback may take the temporary tables away
            load.create_recent(self._execute)
            self._use_statements(True)
            try:
                self.last_oid()
            except BrokenData:  # one corrupt page of recent rows would fail every read by oid
                try:
                    self._state()
                except sqlite3.Error as error:
                    if not self._survives(error):
                        raise
                    self._corrupt_end, = self._execute(load.RESCUE_LAST_ROW).fetchone()
                state = self._state()
                if state.stage != load.LOADING and state.mark < state.last_row:
                    raise
                self._change()
                self._sort_runs(state, state.last_row, load.RESCUE_RUN)

    def _end_damaged_load(self) -> None:
        """Without the last page of `obj`, new rows would go unnoticed: end the load before any."""
        while self._corrupt_end and self.index_deferred:
            if self.build_index(LARGEST_SLICE) is None:
                raise EngineError('%s: the oid index cannot be built: the disk is full' % self.path)
            self.commit()
        self._corrupt_end = 0

    def _use_statements(self, is_deferred: bool) -> None:
        self.index_deferred = is_deferred
        self._run_size, self._is_built, self._fences = 0, False, None
        self._execute = self._execute_deferred if is_deferred else self._connection.execute
        ordinary = vars(DIALECT.statements())
        for name, statement in (load.LOOKUPS | load.OWN_READS).items():
            setattr(self._sql, name, statement if is_deferred else ordinary[name])

    def _execute_deferred(self, statement: str, values: Any = ()) -> Any:
        execute = self._connection.execute
        if (statement in LOOKUPS or statement in OWN_READS) and not self._corrupt_end:
            self.lookups += statement in LOOKUPS
            for update in load.SEE_RECENT:
                execute(update)
        return execute(statement, values)

    def _state(self) -> State:
        return State(*self._execute(load.STATE, (self._corrupt_end,)).fetchone())

    # -- commits ----------------------------------------------------------------------------
    def defer_index(self, rewrites: int, run_size: int) -> bool:
        if self.index_deferred or not load.is_supported():
            return False
        rows, = self._execute(self._sql.last_row).fetchone()
        if rewrites * WORTHWHILE < (rows or 0):
            return False
        self._change()
        self._run_size, self._first_stage = run_size, load.LOADING
        return True

    def _commit_load(self) -> None:
        """Only here does the schema change, so that no rollback has to undo that."""
        if self._run_size:
            load.detach_index(self._write, self._run_size, self._objects, self._first_stage)
            self._use_statements(True)
            return
        is_built, self._is_built = self._is_built, False
        with suppress(BrokenData):      # the rows stay recent, and `build_index` reports it
            self._carefully(self._index_recent)
            if is_built:
                self._objects = self._state().objects
                load.attach_index(self._write)
                self._use_statements(False)

    def _index_recent(self) -> None:
        state = self._state()
        if state.stage == load.LOADING:
            self._sort_runs(state, state.last_row - state.last_row % state.run_size - 1)
        elif state.mark < state.last_row:
            self._write(load.COUNT_RECENT, ())
            self._write(load.INDEX_RECENT, ())
            self._set_mark(state.last_row)

    def _sort_runs(self, state: State, last_row: int, sort: str = load.SORT_RUN) -> None:
        mark = state.mark
        while mark < last_row:
            run = (mark + 1) // state.run_size
            mark = min(last_row, (run + 1) * state.run_size - 1)
            self._space.wrote(2 * KEY_SIZE * state.run_size)    # to the log and to the file
            self._write(load.ADD_RUN, (run,))
            self._write(sort, (run, mark))
            self._set_mark(mark)

    def _set_mark(self, mark: int) -> None:
        self._write(load.SET_MARK, (mark,))
        for statement in load.FORGET_RECENT:
            self._write(statement, ())

    # -- slices -----------------------------------------------------------------------------
    def build_index(self, amount: int) -> bool | None:
        self._run_size = 0
        if not self.index_deferred:
            return False
        amount = min(amount, LARGEST_SLICE)
        if not self.promise(MERGED, KEY_SIZE * PASSED * amount, 0):
            return None
        self._space.release(MERGED)     # each stage accounts for what it really writes
        try:
            self._carefully(self._build, amount)
        except BrokenData:
            self._fences, self._is_built = None, False
            raise
        return not self._is_built

    def _build(self, amount: int) -> None:
        self._index_recent()
        state = self._state()
        if state.stage == load.LOADING:
            self._sort_runs(state, state.last_row)
            self._write(load.SET_STAGE, (load.MERGING,))
        elif state.stage == load.PACKING:
            self._write(load.END_PACKING, ())
        elif state.stage == load.MERGING:
            self._merge(state, amount)
        elif end := self._execute(load.CLEAR_END, (amount,)).fetchone():
            self._space.wrote(KEY_SIZE * amount)
            self._write(load.CLEAR, end)
        else:
            self._is_built = True

    def _merge(self, state: State, amount: int) -> None:
        start = state.merged_oid, state.merged_tid
        end, keys = self._slice_end(start, amount, max(1, state.run_size // FENCES))
        self._space.wrote(2 * KEY_SIZE * keys)
        oids = start[0], min(end[0], self._last_in_runs)
        before, = self._execute(load.COUNT_OBJECTS, oids).fetchone()
        self._write(load.MERGE, (*start, *end))
        after, = self._execute(load.COUNT_OBJECTS, oids).fetchone()
        self._write(load.SET_MERGED, (after - before, *end))
        if end == EVERYTHING:
            self._write(load.FORGET_RUNS, ())
            self._write(load.SET_STAGE, (load.CLEARING,))

    def _slice_end(self, start: Key, amount: int, stride: int) -> tuple[Key, int]:
        """Return the last key of a slice, and about how many keys the index will have in it.

        Only every `stride`-th key of each run is merged here, which bounds the slice however the
        keys are distributed.  SQLite merges the others."""
        if self._fences is None:
            self._write(load.FORGET_EMPTY_RUNS, ())
            self._last_in_runs, = self._execute(load.LAST_IN_RUNS).fetchone()
            self._fences = []
            for run, in [(INDEX,), *self._execute(load.RUNS)]:
                self._add_fence(run, start, stride)
        end, keys = start, 0
        for _ in range(0, amount, stride):
            if not self._fences:
                return EVERYTHING, keys
            end, run = heappop(self._fences)
            keys += stride * PASSED if run == INDEX else stride
            self._add_fence(run, end, stride)
        return end, keys

    def _add_fence(self, run: int, after: Key, stride: int) -> None:
        assert self._fences is not None
        if run == INDEX:
            found = self._execute(load.FURTHER_IN_INDEX,
                                  (self._last_in_runs, *after, stride * PASSED - 1))
        else:
            found = self._execute(load.FURTHER_IN_RUN, (run, *after, stride - 1))
        for key in found.fetchall():
            heappush(self._fences, (self._checked_key(key, after), run))

    def _checked_key(self, key: Key, after: Key) -> Key:
        if not all([type(part) is int for part in key]) or key <= after:
            raise BrokenData('%s: the keys of the oid index are corrupt' % self.path)
        return key

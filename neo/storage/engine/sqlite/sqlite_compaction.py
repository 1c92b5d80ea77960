"""Free the SQLite pages that packs leave sparse (docs/design/databases.md).

Rows are appended with consecutive rowids, so the gaps between rowids show how much of a page was
removed.  A cursor circles through the table.  If one lap finds much unused space, the next one
moves the rows of sparse ranges to the end.
"""
import logging
from collections.abc import Callable
from typing import Any

from ....protocol.limits import MiB
from ..interface import BrokenData
from .sqlite_tables import Tables

LOGGER = logging.getLogger(__name__)
RANGE = 100             # rows that are examined, and moved, together
PACE = 16               # rows that the cursor passes for each one that a pack removes
SAMPLE = 4              # a lap that moves nothing examines one range in so many
SPARSE = 160            # rowids in a range that is worth moving; SQLite merges much emptier pages
WASTEFUL = 120          # rowids in the average range of a table that is worth compacting
ROOM = 16 * MiB         # of free space, below which nothing is moved


class Compaction:

    def __init__(self, tables: Tables, sql: Any, has_room: Callable[[int, int], bool]) -> None:
        self._tables, self._sql, self._has_room = tables, sql, has_room
        self._cursor = 0            # the last rowid passed
        self._credit = 0            # rows that are due to be examined
        self._excess = 0            # rowids beyond WASTEFUL in the ranges of this lap
        self._is_moving = False
        self._is_intact = True      # false once the cursor has met a corrupt page

    def removed(self, count: int) -> None:
        self._credit += count * PACE // (1 if self._is_moving else SAMPLE)
        if self._is_intact and self._credit >= RANGE:
            try:
                self._tables.carefully(self._compact)
            except BrokenData as error:
                self._is_intact = False
                LOGGER.warning('%s; sparse pages are not compacted until this storage is restarted',
                               error)

    def _compact(self) -> None:
        ranges, self._credit = divmod(self._credit, RANGE)
        for _ in range(ranges):
            rows, first, last = self._tables.execute(
                self._sql.row_range, (self._cursor, RANGE)).fetchone()
            if rows < RANGE:
                self._cursor, self._excess, self._is_moving = 0, 0, self._excess > 0
                return
            span = last - first + 1
            self._cursor = last if self._is_moving else last + (SAMPLE - 1) * span
            self._excess += min(SPARSE, span) - WASTEFUL
            if self._is_moving and span >= SPARSE and self._has_room(RANGE, ROOM):
                self._move_to_end(first, last)

    def _move_to_end(self, first: int, last: int) -> None:
        sql = self._sql
        top, = self._tables.execute(sql.last_row).fetchone()
        rows = self._tables.execute(sql.rows_between, (first, last)).fetchall()
        self._tables.space.removed(len(rows))
        self._tables.space.wrote(2 * sum([size or 0 for _, size in rows]))      # log and file
        self._tables.write_many(sql.move_row,
                                [(new, old) for new, (old, _) in enumerate(rows, top + 1)])

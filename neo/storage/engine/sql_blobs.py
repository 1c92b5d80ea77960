"""How an engine on an SQL database finds blobs without reading the data of other objects."""
from typing import Any

from ...cluster.placement import Placement
from ...protocol.limits import SCAN_ROWS
from ...protocol.types import CHUNKS


class SqlBlobs:

    _execute: Any
    _sql: Any
    _indexes_blobs = False      # True if an SQL index lists them; else all rows are searched

    def possible_blobs(self, start: int, placement: Placement, rows: tuple[int, ...],
                       max_rows: int) -> tuple[list[int], int | None]:
        first, = self._execute(self._sql.first_oid, (start,)).fetchone()
        if first is None or first >= CHUNKS:
            return [], None
        stop = CHUNKS if self._indexes_blobs else min(first + SCAN_ROWS, CHUNKS)
        statement = self._sql.indexed_blobs if self._indexes_blobs else self._sql.blobs
        oids = [oid for oid, in self._execute(statement, (first, stop, max_rows)).fetchall()]
        if len(oids) == max_rows:
            stop = oids[-1] + 1
        return placement.within(oids, set(rows)), stop if stop < CHUNKS else None

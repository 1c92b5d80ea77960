"""How an engine on an SQL database finds blobs without reading the data of other objects."""
from typing import Any

from ....cluster.placement import Placement
from ....protocol.limits import SCAN_ROWS
from ....protocol.types import CHUNKS


class SqlBlobs:

    _execute: Any
    _sql: Any
    _indexes_blobs = False      # True if an SQL index lists them; else all rows are searched

    def possible_blobs(self, start: int, placement: Placement, rows: tuple[int, ...],
                       max_rows: int) -> tuple[list[int], int | None]:
        sql, stop = self._sql, CHUNKS
        if not self._indexes_blobs:
            stop, = self._execute(sql.serials_end, (start, stop, SCAN_ROWS)).fetchone() or (stop,)
        oids = [oid for oid, in self._execute(sql.indexed_blobs if self._indexes_blobs else
                                              sql.blobs, (start, stop, max_rows)).fetchall()]
        if len(oids) < max_rows and stop < CHUNKS:
            oids.append(stop)           # not searched: it may have any number of revisions
        has_more = stop < CHUNKS or len(oids) == max_rows
        return placement.within(oids, set(rows)), oids[-1] + 1 if has_more else None

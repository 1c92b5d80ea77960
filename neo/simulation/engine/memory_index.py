"""How the engine in plain Python keeps the reference index."""
from bisect import bisect_left
from typing import Any

from ...cluster.placement import Placement
from ...storage.engine.interface import INDEXED


class MemoryIndex:

    _index: dict[int, bytes]
    _oids: list[int]
    _revisions: dict[int, list[int]]
    _promised: dict[int, int]
    _used: int
    _due: int
    _visible: Any
    _set: Any
    _delete: Any

    def serials(self, start: int, stop: int, before: int, placement: Placement,
                rows: tuple[int, ...], max_rows: int) -> tuple[list[tuple[int, int]], int | None]:
        found: list[tuple[int, int]] = []
        wanted = set(rows)
        for oid in self._oids[bisect_left(self._oids, start):]:
            if oid >= stop or max_rows < 0:
                return found, oid
            max_rows -= len(self._revisions[oid])
            tids = self._visible(oid)
            if placement.of_oid(oid) in wanted and (end := bisect_left(tids, before)):
                found.append((oid, tids[end - 1]))
        return found, None

    def index_block(self, key: int) -> bytes:
        return self._index.get(key, b'')

    def index_keys(self, first: int, last: int, limit: int) -> list[int]:
        return sorted(key for key in self._index if first <= key <= last)[:limit]

    def put_index_block(self, key: int, data: bytes) -> None:
        self._due += self._promised.pop(INDEXED, 0)
        self._used += len(data) - len(self._index.get(key, b''))
        self._set(self._index, key, data)

    def drop_index_blocks(self, keys: list[int]) -> None:
        for key in self._index.keys() & keys:
            self._used -= len(self._index[key])
            self._delete(self._index, key)

"""Snapshot reads from the last commit of the engine in plain Python."""
from collections.abc import Sequence
from typing import Any

from ...protocol.limits import LARGEST_READ
from ...storage.engine.interface import SMALL
from ...storage.engine.snapshot_reads import End, Row, SnapshotReads, followed


class MemorySnapshots(SnapshotReads):

    def __init__(self, engine: Any) -> None:
        self._engine = engine

    def one(self, oid: int, before: int) -> list[Row]:
        return self._last(oid, before, LARGEST_READ)

    def small(self, oids: Sequence[int], before: int, is_scan: bool = False) -> list[Row]:
        return [row for oid in oids for row in self._last(oid, before, SMALL)]

    def ends(self, oids: Sequence[int], before: int, horizon: int) -> list[End]:
        return [(oid, self._end(oid, before, horizon)) for oid in oids]

    def _end(self, oid: int, before: int, horizon: int) -> int | None:
        end = None
        while (found := self._engine.committed_revision(oid, horizon)) and found[0] >= before:
            end = horizon = found[0]
        return end

    def _last(self, oid: int, before: int, largest: int) -> list[Row]:
        rows = followed(self._stored(oid, before), self._stored)
        return [row for row in rows if len(row[4]) <= largest]

    def _stored(self, oid: int, before: int) -> list[Any]:
        found = self._engine.committed_revision(oid, before)
        if found is None or (found[0], oid) in self._engine.broken:
            return []
        return [(oid, *found)]

    def close(self) -> None:
        pass

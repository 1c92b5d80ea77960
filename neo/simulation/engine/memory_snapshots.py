"""Snapshot reads from the last commit of the engine in plain Python."""
from collections.abc import Sequence
from typing import Any

from ...protocol.limits import LARGEST_READ
from ...storage.engine.interface import SMALL
from ...storage.engine.snapshot_reads import End, Row, SnapshotReads


class MemorySnapshots(SnapshotReads):

    def __init__(self, engine: Any) -> None:
        self._engine = engine

    def one(self, oid: int, before: int) -> list[Row]:
        return self._last(oid, before, LARGEST_READ)

    def small(self, oids: Sequence[int], before: int) -> list[Row]:
        return [row for oid in oids for row in self._last(oid, before, SMALL)]

    def ends(self, oids: Sequence[int], before: int, horizon: int) -> list[End]:
        return [(oid, self._end(oid, before, horizon)) for oid in oids]

    def _end(self, oid: int, before: int, horizon: int) -> int | None:
        end = None
        while (found := self._engine.committed_revision(oid, horizon)) and found[0] >= before:
            end = horizon = found[0]
        return end

    def _last(self, oid: int, before: int, largest: int) -> list[Row]:
        found = self._engine.committed_revision(oid, before)
        if found is None:
            return []
        tid, encoding, checksum, data, data_tid = found
        if (data is None or data_tid is not None or len(data) > largest
                or (tid, oid) in self._engine.broken):
            return []
        return [(oid, tid, encoding, checksum, data)]

    def close(self) -> None:
        pass

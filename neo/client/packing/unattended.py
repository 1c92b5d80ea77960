"""The collectors of a pack, adapted to run unattended (docs/design/policies.md)."""
from collections.abc import Callable, Iterator
from itertools import groupby
from typing import Any

from ...protocol.types import CHUNKS, MAX_ID, Candidates
from ..core.holds import Snapshot
from ..history.background import ObjectsPage
from . import candidates
from .collector import ChunkCollector, Collector
from .index import every_copy

GROUP = 10                      # Marks returns oids in order, but for these low bits


class Unattended(Collector):
    """Runs in the background, and moves its `hold` along as it reads the history."""

    background = True
    hold: Snapshot
    on_progress: Callable[[int], None]

    def _catch_up(self) -> int:
        count: int = super()._catch_up()
        self.hold.tid = self.known
        return count

    def _progress(self, message: str, *args: Any) -> None:
        self.on_progress(args[0])
        super()._progress(message, *args)


class Chunks(Unattended, ChunkCollector):
    """Removes the chunks of removed blob revisions, and completes an interrupted collection."""

    def _scan_index(self, tid: int, dry_run: bool) -> tuple[int, int]:
        """Mark the blobs of every copy: one that has lost a blob must not decide on its chunks."""
        count = 0
        for storage, partitions in every_copy(self._history):
            def fetch(core: Any, group: tuple[int, ...], start: int, at: Any = storage) -> Any:
                return core.attempt(ObjectsPage(group, start, tid + 1, True, at))
            count = self._mark(fetch, [partitions], 0, count)
        return CHUNKS, count


class Sparing(Unattended):
    """Deletes only objects that the `ripe` candidates list at the same revision.  `find` spares all
    others, with everything that they refer to; `objects` and `bytes` are then left to delete."""

    ripe: Candidates | None = None

    def find(self, tid: int, dry_run: bool = False) -> None:
        super().find(tid, dry_run)
        # Sparing an object reaches it, so this is the last chance to list it.
        self._found = candidates.encode((oid for oid, _ in self._unreached()), MAX_ID)
        self._spares = True
        listed = candidates.Cursor(candidates.decode(self.ripe.oids) if self.ripe else ())
        for oid, revision in self._unreached():
            if not (self.ripe and revision <= self.ripe.tid and oid in listed):
                self._marks.reach(oid)
        self._follow()
        found, _ = self._found
        doomed = candidates.Cursor(oid for oid, _ in self._unreached())
        self._spared, self.spared = candidates.encode(
            (oid for oid in candidates.decode(found) if oid not in doomed), MAX_ID)
        self.objects, self.bytes, self.chunks = 0, 0, 0
        for oid, _, size in self._marks.unreached():
            self.objects += oid < CHUNKS
            self.chunks += oid >= CHUNKS
            self.bytes += size

    def bring_back(self) -> None:
        super().bring_back()
        if self.hindrance:              # it may have arisen after `find`
            self._spared, self.spared = self._found
            self.objects, self.bytes = 0, 0

    def remaining(self) -> Iterator[int]:
        """Yield the objects that were found unreferenced, and were spared."""
        return candidates.decode(self._spared)

    def _unreached(self) -> Iterator[tuple[int, int]]:
        """Yield `(oid, tid)` in order.  No application can link a chunk, so none is spared."""
        for _, group in groupby(self._marks.unreached(), lambda record: record[0] >> GROUP):
            yield from sorted({(oid, tid) for oid, tid, _ in group if oid < CHUNKS})

"""The collectors of a pack, adapted to run unattended (docs/design/policies.md)."""
from collections.abc import Callable, Iterator
from itertools import groupby
from typing import Any

from ...protocol.types import CHUNKS, MAX_ID, Candidates
from ..core.holds import Snapshot
from ..core.upkeep.reference_index import BlobsChunk
from ..packing.collector import ChunkCollector, Collector
from ..packing.index import every_copy
from . import candidates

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
                return core.attempt(BlobsChunk(group, start, tid + 1, at))
            count = self._mark(fetch, [partitions], 0, count)
        return CHUNKS, count


class Sparing(Unattended):
    """Deletes only objects that the `ripe` candidates list at the same revision.  `find` spares all
    others, with everything that they refer to; `objects` and `bytes` are then left to delete."""

    ripe: Candidates | None = None

    def find(self, tid: int, dry_run: bool = False) -> None:
        super().find(tid, dry_run)
        # Sparing an object reaches it, so this is the last chance to list it.
        found, _ = candidates.encode((oid for oid, _ in self._unreached()), MAX_ID)
        if self._unreadable and self.ripe:
            self._wait_for_unreadable(self.ripe.tid)
        listed = candidates.Cursor(candidates.decode(self.ripe.oids) if self.ripe else ())
        for oid, revision in self._unreached():
            if not (self.ripe and revision <= self.ripe.tid and oid in listed):
                self._marks.reach(oid)
        self._marks.follow()
        for oid in self._kept_unreadable():     # being spared does not make it an obstacle
            del self._unreadable[oid]
        doomed = candidates.Cursor(oid for oid, _ in self._unreached())
        self._spared, self.spared = candidates.encode(
            (oid for oid in candidates.decode(found) if oid not in doomed), MAX_ID)
        self.objects, self.bytes = 0, 0
        for oid, _, size in self._marks.unreached():
            self.objects += oid < CHUNKS
            self.bytes += size

    def _wait_for_unreadable(self, listed_at: int) -> None:
        """Spare everything if an unreadable object was written or referred to after the candidates
        were listed: it may refer to them.  One that merely did not fit into the list must not have
        this effect, or the list would never shrink."""
        for oid, revision in self._unreached():
            if revision > listed_at:
                self._marks.reach(oid)
        self._marks.follow()
        if self._kept_unreadable():
            self._say('all objects are spared this time: a recently used one cannot be read')
            self._marks.keep(CHUNKS)

    def remaining(self) -> Iterator[int]:
        """Yield the objects that were found unreferenced, and were spared."""
        return candidates.decode(self._spared)

    def _unreached(self) -> Iterator[tuple[int, int]]:
        """Yield `(oid, tid)` in order.  No application can link a chunk, so none is spared."""
        for _, group in groupby(self._marks.unreached(), lambda record: record[0] >> GROUP):
            yield from sorted({(oid, tid) for oid, tid, _ in group if oid < CHUNKS})

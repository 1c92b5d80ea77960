"""A bounded, durable log of the objects whose deletions packs have removed.

A pack leaves no trace of a deleted object, so a storage that missed both the deletion and the pack
needs this log to find it (purge.py).  The log may name too many oids, but never too few: when it is
full, its oldest segments are merged into wider ranges.  A storage that replicates packed history
inherits the segments of its source.
"""
from collections.abc import Iterable

from ...protocol.limits import TOMBSTONE_RANGES, TOMBSTONE_SEGMENTS
from ...protocol.types import MAX_ID, OidRange, TombstoneSegment
from ..base import StorageBase
from ..engine.rows import pack_oids, unpack_oids

# Named values, which older releases ignore: the number of segments, and each segment.
COUNT, SEGMENT = 'tombstones', 'tombstones %d'
ANY_OID = [(0, MAX_ID)]

Ranges = list[tuple[int, int]]          # of oids, both ends inclusive; ascending and disjoint


class Tombstones:
    """A segment has ranges of oids, and a tid that none of their deletions is above."""

    def __init__(self, node: StorageBase) -> None:
        self._engine = engine = node.engine
        self._most_ranges = min(TOMBSTONE_RANGES, node.amounts.fill_rows)
        self._most_segments = min(TOMBSTONE_SEGMENTS, node.amounts.fill_rows + 1)
        self._segments: list[tuple[int, bytes]] = [
            engine.get(SEGMENT % slot) for slot in range(engine.get(COUNT) or 0)]
        self._open: int | None = None       # the slot that the packs of this process add to

    def packed(self, tid: int, oids: Iterable[int]) -> None:
        """Record that a pack up to `tid` has removed deletions of these objects here."""
        ranges = union((oid, oid) for oid in oids)
        if ranges and self._open is not None:
            both = union(self._ranges(self._open) + ranges)
            if len(both) <= self._most_ranges:
                self._put(self._open, max(tid, self._segments[self._open][0]), both)
                return
        for start in range(0, len(ranges), self._most_ranges):
            self._open = self._add(tid, ranges[start:start + self._most_ranges])

    def unknown(self, tid: int) -> None:
        """Record that an older release, which keeps no log, has packed up to `tid`."""
        self.inherit(tid, ANY_OID)

    def inherit(self, tid: int, ranges: Iterable[tuple[int, int]]) -> None:
        """Add a segment of another storage, unless it is already here."""
        ranges = union(ranges)
        packed = _packed(ranges)
        if tid and not any(at >= tid and known == packed for at, known in self._segments):
            self._add(tid, ranges)

    def segments(self, since: int) -> list[TombstoneSegment]:
        """Return the segments that may name deletions above the tid `since`."""
        return [TombstoneSegment(tid, tuple(map(OidRange._make, self._ranges(slot))))
                for slot, (tid, _) in enumerate(self._segments) if tid > since]

    def ranges(self, since: int) -> Ranges:
        return union(span for segment in self.segments(since) for span in segment.ranges)

    def _add(self, tid: int, ranges: Ranges) -> int:
        slot = len(self._segments)
        if slot < self._most_segments:
            self._segments.append((0, b''))
            self._engine.put(COUNT, slot + 1)
        else:
            slot, kept = sorted(range(slot), key=lambda index: self._segments[index][0])[:2]
            self._put(kept, self._segments[kept][0], _widened(
                union(self._ranges(slot) + self._ranges(kept)), self._most_ranges))
            if self._open in (slot, kept):
                self._open = None       # wide ranges must not pass for recent ones
        self._put(slot, tid, ranges)
        return slot

    def _ranges(self, slot: int) -> Ranges:
        ends = unpack_oids(self._segments[slot][1])
        return list(zip(ends[::2], ends[1::2]))

    def _put(self, slot: int, tid: int, ranges: Ranges) -> None:
        self._segments[slot] = tid, _packed(ranges)
        self._engine.put(SEGMENT % slot, self._segments[slot])


def union(ranges: Iterable[tuple[int, int]]) -> Ranges:
    found: Ranges = []
    for first, last in sorted(ranges):
        if found and first <= found[-1][1] + 1:
            found[-1] = found[-1][0], max(last, found[-1][1])
        else:
            found.append((first, last))
    return found


def _widened(ranges: Ranges, most: int) -> Ranges:
    """Close the smallest gaps, until at most `most` ranges are left."""
    gaps = sorted([(one[1], other[0]) for one, other in zip(ranges, ranges[1:])],
                  key=lambda gap: gap[1] - gap[0])
    return union(ranges + gaps[:max(0, len(ranges) - most)])


def _packed(ranges: Ranges) -> bytes:
    return bytes(pack_oids([end for both in ranges for end in both]))

"""Trails: the objects that clients have loaded after an object (docs/design/reads.md).

All readers of a storage share one block of memory of a fixed size, without a lock.  Trails are only
hints, so a race or a false trail costs a client some time, and nothing else.
"""
from collections.abc import Callable
from mmap import mmap

from ..protocol.limits import MiB, TRAIL

SIZE = 24 * MiB         # two million oids; the oldest are overwritten
END = -1                # follows each trail in the ring


class Trails:
    """`memory` is initially zero.  It holds the next position to write at, an index that maps oids
    to positions, and a ring of trails."""

    def __init__(self, memory: mmap | bytearray) -> None:
        view = memoryview(memory)
        third = len(view) // 24 * 8
        self._next = view[:4].cast('I')
        # An odd number of slots, so that oids at regular distances use all of them.
        self._index = view[4:third].cast('I')
        self._ring = view[third:3 * third].cast('q')

    def remember(self, trail: bytes, is_here: Callable[[int], bool]) -> None:
        """Keep a trail, a string of 8-byte oids, for those of its objects that are read here."""
        ring, index, slots = self._ring, self._index, len(self._index)
        oids = memoryview(trail)[:len(trail) // 8 * 8].cast('q')[:TRAIL]
        start = self._next[0] or 1      # position 0 stands for none
        if start + len(oids) >= len(ring):
            start = 1
        end = start + len(oids)
        self._next[0] = end + 1
        ring[start:end], ring[end] = oids, END
        for position, oid in enumerate(oids[:-1], start):
            if oid >= 0 and is_here(oid):
                index[oid % slots] = position

    def after(self, oid: int) -> bytes:
        """Return the rest of the last trail that led through this object, possibly nothing."""
        position = self._index[oid % len(self._index)]
        if not position or self._ring[position] != oid:
            return b''
        rest = self._ring[position + 1:position + 1 + TRAIL]
        oids = rest.tolist()
        return rest[:oids.index(END)].tobytes() if END in oids else b''

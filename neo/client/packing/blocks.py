"""A block of the reference index: what one revision of each object in a range of oids refers to."""
import sys
from array import array
from bisect import bisect_left
from collections.abc import Iterable, Mapping
from hashlib import blake2b
from itertools import accumulate, compress
from operator import itemgetter
from typing import NamedTuple

from ...cluster.records import columns
from ...protocol.limits import INDEX_BLOCK, INDEX_EXPANDED, INDEX_SPAN

FORMAT = 1
SEAL = 16                       # bytes of the checksum
# Typecodes of the slots, tids, kinds, sizes, counts and targets.  `counts` divides the targets.
TYPES = 'HQBIIQ'
LIVE, DELETED, COLLECTED = range(3)     # kinds of revisions


class Entry(NamedTuple):
    tid: int
    kind: int
    size: int = 0
    references: bytes = b''     # oids of 8 bytes each


class Block:
    """The entries are sorted by slot, which is the offset of an oid in the range."""

    def __init__(self, found: Iterable['array[int]'] | None = None) -> None:
        self._columns: list[array[int]] = list(found or [array(typecode) for typecode in TYPES])
        self.slots, self.tids, self.kinds, self.sizes, self.counts, self.targets = self._columns
        self._starts: list[int] | None = None

    def __len__(self) -> int:
        return len(self.slots)

    @property
    def starts(self) -> list[int]:
        """The position of each entry's targets, followed by the end of the last."""
        if self._starts is None:
            self._starts = list(accumulate(self.counts, initial=0))
        return self._starts

    def entry(self, slot: int) -> Entry | None:
        i = bisect_left(self.slots, slot)
        if i == len(self) or self.slots[i] != slot:
            return None
        return Entry(self.tids[i], self.kinds[i], self.sizes[i],
                     _swapped(self.targets[self.starts[i]:self.starts[i + 1]]).tobytes())

    def changed(self, changes: Mapping[int, Entry | None]) -> 'Block':
        """Return a block in which these slots have another entry, or none."""
        if not changes:
            return self
        added = _block_of({slot: entry for slot in sorted(changes) if (entry := changes[slot])})
        if not self:
            return added
        runs, done, slots = [], 0, self.slots
        for slot in sorted(changes):
            i = bisect_left(slots, slot, done)
            if i > done:
                runs.append((self, slice(done, i)))
            done = i + (i < len(slots) and slots[i] == slot)
            if changes[slot] is not None:
                position = bisect_left(added.slots, slot)
                runs.append((added, slice(position, position + 1)))
        runs.append((self, slice(done, len(slots))))
        new = Block()
        for number, column in enumerate(new._columns[:-1]):
            for block, run in runs:
                column += block._columns[number][run]
        for block, run in runs:
            new.targets += block.targets[block.starts[run.start]:block.starts[run.stop]]
        return new

    def deletions(self) -> list[tuple[int, int, int]]:
        """Return the `(slot, tid, kind)` of the entries that are not LIVE."""
        if self.kinds.tobytes().count(LIVE) == len(self):
            return []
        return list(compress(zip(self.slots, self.tids, self.kinds), self.kinds))

    def sealed(self, label: bytes) -> bytes:
        """Return the bytes to store.  If they would be too many, leave out the entries with the
        most references: their records are then read by every pack."""
        block = self
        while True:
            if 8 * len(block.targets) + 32 * INDEX_SPAN <= INDEX_EXPANDED:
                data = columns.compress(block._columns)
                if SEAL + len(data) <= INDEX_BLOCK:
                    return _seal(label, data) + data
            limit = max(block.counts) * 3 // 4
            block = block.changed({slot: None for slot, count in zip(block.slots, block.counts)
                                   if count > limit})


def _block_of(entries: Mapping[int, Entry]) -> Block:
    """Build a block column by column, which is several times faster than entry by entry."""
    tids, kinds, sizes, references = (list(map(itemgetter(i), entries.values())) for i in range(4))
    counts = [len(packed) >> 3 for packed in references]
    return Block([*map(array, TYPES, (entries, tids, kinds, sizes, counts)),
                  _swapped(array('Q', b''.join(references)))])


def unsealed(stored: bytes, label: bytes) -> Block:
    """Return the block that was sealed with this label; an empty one if `stored` is anything
    else."""
    if stored[:SEAL] == _seal(label, stored[SEAL:]):
        try:
            block = Block(columns.decompress(stored[SEAL:], TYPES, INDEX_EXPANDED))
        except ValueError:
            return Block()
        if {*map(len, block._columns[:-1])} == {len(block)} and (
                block.starts[-1] == len(block.targets)):
            return block
    return Block()


def _seal(label: bytes, data: bytes) -> bytes:
    return blake2b(b'%d %d %b%b' % (FORMAT, len(label), label, data), digest_size=SEAL).digest()


def _swapped(oids: 'array[int]') -> 'array[int]':
    """Convert between ZODB's byte order and this machine's, in place."""
    if sys.byteorder == 'little':
        oids.byteswap()
    return oids

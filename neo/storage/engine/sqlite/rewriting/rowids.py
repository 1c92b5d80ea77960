"""A set of rowids that takes one bit for each row of a table."""
from collections import defaultdict
from collections.abc import Iterable

BLOCK = 4096            # rowids


class Rowids:

    def __init__(self) -> None:
        self._blocks: dict[int, bytearray] = defaultdict(lambda: bytearray(BLOCK // 8))

    def update(self, rowids: Iterable[int]) -> None:
        blocks = self._blocks
        for rowid in rowids:
            blocks[rowid // BLOCK][rowid % BLOCK >> 3] |= 1 << (rowid & 7)

    def __contains__(self, rowid: int) -> bool:
        block = self._blocks.get(rowid // BLOCK)
        return block is not None and bool(block[rowid % BLOCK >> 3] & 1 << (rowid & 7))

    def between(self, first: int, last: int) -> list[int]:
        """Return the members from `first` to `last`, which are in the same block."""
        bits = int.from_bytes(self._blocks.get(first // BLOCK, b''), 'little') >> first % BLOCK
        digits = reversed(format(bits, 'b'))
        return [rowid for rowid, digit in zip(range(first, last + 1), digits) if digit == '1']

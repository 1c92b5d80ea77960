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

    def digits(self, rowid: int) -> bytes:
        """Return the block of this rowid, with the digit 1 for each member and 0 for the others."""
        bits = int.from_bytes(self._blocks.get(rowid // BLOCK, b''), 'little')
        return format(bits, 'b').zfill(BLOCK).encode()[::-1]

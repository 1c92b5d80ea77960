"""Ascending oids, compressed: the objects that an earlier collection found unreferenced."""
import zlib
from collections.abc import Iterable, Iterator
from itertools import islice

from ...protocol.limits import MAX_CANDIDATES

BATCH = 4096                    # oids, or bytes
PENDING = 128 * 1024            # bytes that zlib may not have returned yet


def encode(oids: Iterable[int], limit: int = MAX_CANDIDATES - PENDING) -> tuple[bytes, int]:
    """Return the encoded list and its length.  It ends early once it has about `limit` bytes."""
    stream, data, remaining = zlib.compressobj(), bytearray(), iter(oids)
    count = previous = 0
    while len(data) < limit and (batch := list(islice(remaining, BATCH))):
        gaps = bytearray()
        for oid in batch:
            gap, previous = oid - previous, oid
            while gap >= 128:
                gaps.append(gap & 127 | 128)
                gap >>= 7
            gaps.append(gap)
        data += stream.compress(gaps)
        count += len(batch)
    return bytes(data + stream.flush()), count


def decode(data: bytes) -> Iterator[int]:
    """Yield the oids; none if the list is corrupt."""
    try:
        for _ in _pieces(data):         # zlib verifies its checksum at the end
            pass
    except zlib.error:
        return
    oid = shift = 0
    for piece in _pieces(data):
        for byte in piece:
            oid += (byte & 127) << shift
            shift = min(shift + 7, 63) if byte & 128 else 0
            if not shift:
                yield oid


def _pieces(data: bytes) -> Iterator[bytes]:
    stream = zlib.decompressobj()
    for start in range(0, len(data), BATCH):
        yield stream.decompress(data[start:start + BATCH])
    if not stream.eof:
        raise zlib.error('the list is incomplete')


class Cursor:
    """Tests ascending oids for membership in an ascending sequence."""

    def __init__(self, oids: Iterable[int]) -> None:
        self._oids = iter(oids)
        self._next = next(self._oids, None)

    def __contains__(self, oid: int) -> bool:
        while self._next is not None and self._next < oid:
            self._next = next(self._oids, None)
        return self._next == oid

"""Finds the parts of a cached blob that never reached the disk (docs/design/client.md).

They read as zeros.  A blob can have zeros of its own, so those are compared with the original."""
from collections.abc import Callable, Iterator
from hashlib import file_digest
from io import BufferedReader

from .bucket.content import BLOCK
from .record import Blob, oids_of

SECTOR = 512                    # bytes: the least that a disk writes, or loses


def has_hole(file: BufferedReader, blob: Blob,
             load_chunks: Callable[[list[int]], Iterator[bytes]]) -> bool:
    """Return whether a file has zeros where the blob has data.  `load_chunks` takes oids."""
    file.seek(0)
    if blob.reference is not None:
        if not any(_may_have_hole(file.read(BLOCK)) for _ in range(0, blob.size, BLOCK)):
            return False
        file.seek(0)
        return bool(file_digest(file, 'sha256').digest() != blob.reference.digest)
    suspects = {}                       # oids, by offset
    for number, oid in enumerate(oids_of(blob)):
        if _may_have_hole(file.read(blob.chunk_size)):
            suspects[number * blob.chunk_size] = oid
    for offset, original in zip(suspects, load_chunks(list(suspects.values()))):
        file.seek(offset)
        if file.read(blob.chunk_size) != original:
            return True
    return False


def _may_have_hole(data: bytes) -> bool:
    last_sector_size = len(data) % SECTOR or SECTOR
    return bytes(SECTOR) in data or data.endswith(bytes(last_sector_size))

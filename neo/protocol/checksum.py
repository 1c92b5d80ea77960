"""The checksum of a record: of the bytes as stored, from the client to the disk and back."""
from hashlib import blake2b

_of_nothing = blake2b(digest_size=16)       # a copy of it costs less than a new one


def checksum(data):
    """16 bytes; a deletion has that of no bytes."""
    sum = _of_nothing.copy()
    if data:
        sum.update(data)
    return sum.digest()


def checksums(data, sizes):
    """Return the concatenated checksums of the consecutive parts of `data` with these sizes."""
    new, found, start = _of_nothing.copy, [], 0
    for size in sizes:
        sum = new()
        sum.update(data[start:start + size])
        found.append(sum.digest())
        start += size
    return b''.join(found)


NO_DATA = checksum(None)

"""The checksum of a record: of the bytes as stored, from the client to the disk and back."""
from hashlib import blake2b

_of_nothing = blake2b(digest_size=16)       # a copy of it costs less than a new one


def checksum(data):
    """16 bytes; a deletion has that of no bytes."""
    sum = _of_nothing.copy()
    if data:
        sum.update(data)
    return sum.digest()


def checksums(values):
    """Return the checksum of each, without a call for each."""
    new, found = _of_nothing.copy, []
    for data in values:
        sum = new()
        if data:
            sum.update(data)
        found.append(sum.digest())
    return found


NO_DATA = checksum(None)

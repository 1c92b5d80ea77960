"""Checksums of 16 bytes (docs/design/upgrades.md, "Record checksums").

A record's checksum covers its bytes as stored, from the client to the disk and back.  A new record
gets XXH3-128.  A stored one may have BLAKE2b, and keeps it.  Nothing says which."""
from functools import partial
from hashlib import blake2b
from io import BytesIO

from xxhash import xxh3_128_digest

_of_nothing = blake2b(digest_size=16)       # a copy of it costs less than a new one
_BUFFERS = bytes, memoryview                # a corrupt row may have text, which xxhash would accept

# For new records.  Collisions can be constructed, so equal checksums do not prove equal data.
record_checksum = xxh3_128_digest


def checksum(data):
    """Return the cryptographic checksum, BLAKE2b; a deletion has that of no bytes."""
    sum = _of_nothing.copy()
    if data:
        sum.update(data)
    return sum.digest()


def matches(data, expected):
    """Return whether a record's data has this checksum, of either kind."""
    if type(data) in _BUFFERS and record_checksum(data) == expected:
        return True
    sum = _of_nothing.copy()
    if data:
        sum.update(data)
    return sum.digest() == expected


def all_match(data, sizes, expected):
    """Return whether the consecutive parts of `data` have these concatenated checksums."""
    parts = list(map(BytesIO(data).read, sizes))
    if b''.join(map(record_checksum, parts)) == expected:
        return True
    sums = list(iter(partial(BytesIO(expected).read, 16), b''))
    return len(sums) == len(parts) and all(map(matches, parts, sums))


NO_DATA = checksum(None)

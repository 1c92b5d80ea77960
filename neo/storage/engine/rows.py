"""How rows are packed, and their checksums."""
from struct import error, pack, unpack

import msgpack

from ...protocol.checksum import checksum
from ...protocol.types import StoredMetadata

KEYS = 10_000           # in one statement: a server takes only so much at once
# What is raised for columns of another type, or texts that are none.
CHANGED = AttributeError, TypeError, ValueError, error
# For the thread that writes; `msgpack.packb` allocates a packer and its buffer for each call.
packb = msgpack.Packer().pack
_new = tuple.__new__    # of a named tuple, in half of the time


def parts(keys):
    """The same, as lists of KEYS at most."""
    return [keys[start:start + KEYS] for start in range(0, len(keys), KEYS)]


def as_json(oids):
    """As `json.dumps` does it, with a tenth of the work for a few."""
    return str(list(oids))


def pack_oids(oids):
    return pack('>%dQ' % len(oids), *oids)


def unpack_oids(packed):
    return unpack('>%dQ' % (len(packed) // 8), packed)


def metadata_row(tid, ttid, metadata):
    """The row of a `Metadata`."""
    row = (tid, ttid, metadata.status, metadata.user, metadata.description, metadata.extension,
           pack_oids(metadata.oids))
    return *row, checksum(packb(row))


def read_metadata(row):
    """The StoredMetadata of a row as it was read, with its texts as bytes; None if it is broken."""
    try:
        tid, ttid, status, user, description, extension, oids, sum = row
        status = status.decode()
        if checksum(msgpack.packb((tid, ttid, status, user, description, extension, oids))) == sum:
            return _new(StoredMetadata, (tid, ttid, status, user, description, extension,
                                         unpack_oids(oids)))
    except CHANGED:
        pass
    return None


def value_sum(name, value):
    return checksum(name + value)


def journal_sum(number, changes):
    return checksum(pack('>Q', number) + changes)


def range_sum(first, last):
    return checksum(pack('>QQ', first, last))


def is_whole(sum_of, fields, sum):
    """Is this the checksum of these columns, whatever they have become?"""
    try:
        return sum_of(*fields) == sum
    except CHANGED:
        return False

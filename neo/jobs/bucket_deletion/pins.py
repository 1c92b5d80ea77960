"""Pins: the holders of references, besides the owner of a prefix (docs/design/buckets.md).

The owner deletes an object only if every pin has confirmed a round that had condemned it, and does
not need it.  A holder calls `create` before it reads its first reference, and from time to time:

    if round := due(client, name, the last tid that it has copied):
        confirm(client, name, holder, round, all its references)
"""
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from hashlib import blake2b
from struct import Struct
from typing import NamedTuple

import msgpack

from ...bucket.names import Reference
from ...bucket.prefix import BucketClient, Listed
from ...client.exception import MissingObject
from ...cluster.formatting import printable
from ...cluster.table.blob_settings import pin_of
from ...protocol.limits import MAX_NAME, MiB

PINS, ROUNDS = 'pins/', 'rounds/'
NAME = re.compile(r'[A-Za-z0-9][A-Za-z0-9._-]{0,63}')
ROUND = re.compile(ROUNDS + r'([0-9a-f]{1,16})\.([0-9a-f]{1,16})\.([0-9a-f]{32})\.([0-9a-f]{32})')
SITE = re.compile(r'cluster-[0-9a-f]{16}')
FORMAT = 1
LARGEST = 16 * MiB              # of a filter: with 10 million keys, 0.5 % of the others match too
BYTES_PER_KEY = 4               # below that size: 0.02 %
HASHES = Struct('<4I')


class Round(NamedTuple):
    """A committed round of this cluster and timeline.  No transaction after `tid` refers to an
    object that it has sealed.  Its announcement is an empty object, whose key says all this."""
    id: int
    tid: int
    cluster_id: bytes
    timeline: bytes = bytes(16)

    @property
    def key(self) -> str:
        return '%s%x.%x.%s.%s' % (ROUNDS, self.id, self.tid, self.cluster_id.hex(),
                                  self.timeline.hex())


class Pin(NamedTuple):
    """`round` is the id of the last round that the holder has confirmed, or 0.  `filter` is a Bloom
    filter of the keys that it needed then."""
    name: str
    holder: str
    round: int = 0
    filter: bytes = b''
    modified: float = 0.0       # Unix time, by the store's clock

    def needs(self, key: str) -> bool:
        """Return whether the holder may need this object.  The errors differ in each round."""
        bits = 8 * len(self.filter)
        return bool(bits) and all([self.filter[hashed % bits >> 3] >> (hashed & 7) & 1
                                   for hashed in _hashes(self.round, key)])


def _hashes(round: int, key: str) -> tuple[int, ...]:
    return HASHES.unpack(blake2b(b'%x %s' % (round, key.encode()), digest_size=16).digest())


def _filter(round: int, keys: Iterable[str]) -> bytes:
    bits, count = bytearray(LARGEST), 0
    for count, key in enumerate(keys, 1):
        for hashed in _hashes(round, key):
            bits[hashed % (8 * LARGEST) >> 3] |= 1 << (hashed & 7)
    while len(bits) >= 2 * BYTES_PER_KEY * count > 0:
        half = len(bits) // 2
        bits = bytearray((int.from_bytes(bits[:half], 'little')
                          | int.from_bytes(bits[half:], 'little')).to_bytes(half, 'little'))
    return bytes(bits) if count else b''


def _key(name: str) -> str:
    if not NAME.fullmatch(name):
        raise ValueError('%r is not the name of a pin' % name)
    return PINS + name


def _write(client: BucketClient, pin: Pin) -> None:
    client.put(_key(pin.name), msgpack.packb((FORMAT, pin.holder[:MAX_NAME], pin.round,
                                              pin.filter)))


def _read(client: BucketClient, name: str, modified: float = 0.0) -> Pin:
    """Raises MissingObject.  An unreadable pin has confirmed nothing."""
    data = client.get(PINS + name)
    with suppress(TypeError, ValueError):
        format, holder, round, filter = msgpack.unpackb(data)
        if (format, type(holder), type(round), type(filter)) == (FORMAT, str, int, bytes):
            return Pin(name, printable(holder)[:MAX_NAME], round, filter, modified)
    return Pin(name, 'corrupt, or of a later version of NEO', modified=modified)


def read(client: BucketClient, name: str) -> Pin | None:
    try:
        return _read(client, name)
    except MissingObject:
        return None


def create(client: BucketClient, name: str, holder: str) -> bool:
    """Create a pin unless it exists, and return whether it is new.  `holder` describes it for the
    operator.  If a holder with references finds its pin new, their objects may have been deleted.
    """
    is_new = read(client, name) is None
    if is_new:
        _write(client, Pin(name, holder))
    return is_new


def rounds(client: BucketClient) -> list[Round]:
    """Return the announced rounds, the oldest first.  There is usually one."""
    return [Round(int(found[1], 16), int(found[2], 16), *map(bytes.fromhex, found.group(3, 4)))
            for item in sorted(client.list(ROUNDS), key=lambda item: (item.modified, item.key))
            if (found := ROUND.fullmatch(item.key))]


def due(client: BucketClient, name: str, tid: int) -> int | None:
    """Return the round that a holder can confirm if it has copied everything up to `tid`, unless it
    has done so already.  The holder may read from a standby, so it does not get ahead of any."""
    announced = rounds(client)
    if not announced or any(announcement.tid > tid for announcement in announced):
        return None
    last, own = announced[-1], read(client, name)
    sites = [read(client, site) for site in names(client)
             if SITE.fullmatch(site) and site != pin_of(last.cluster_id)]
    confirmed = {pin.round for pin in sites if pin is not None} or {last.id}
    round = confirmed.pop()
    sites_agree = round and not confirmed
    if not sites_agree or (own is not None and own.round == round):
        return None
    # Meanwhile, the standbys may have confirmed a later round, with a higher tid.
    return round if rounds(client) == announced else None


def confirm(client: BucketClient, name: str, holder: str, round: int,
            references: Iterable[Reference]) -> None:
    """Allow the deletion of what `round` has condemned, except for `references`.  They must be
    listed after `due` has returned, and include those that the holder has read but not yet written.
    Their order, repetitions and references to other prefixes do not matter."""
    keys = (reference.key for reference in references if reference.bucket == client.bucket.id)
    _write(client, Pin(name, holder, round, _filter(round, keys)))


def _listing(client: BucketClient) -> list[Listed]:
    """Omit what cannot be a pin, such as the placeholder that a console leaves in a directory."""
    return sorted(item for item in client.list(PINS) if NAME.fullmatch(item.key.removeprefix(PINS)))


def names(client: BucketClient) -> list[str]:
    return [item.key.removeprefix(PINS) for item in _listing(client)]


def listed(client: BucketClient) -> Iterator[Pin]:
    """Yield all pins, including that of the owner itself."""
    for item in _listing(client):
        with suppress(MissingObject):
            yield _read(client, item.key.removeprefix(PINS), item.modified)


def remove(client: BucketClient, name: str) -> None:
    client.delete([PINS + name])

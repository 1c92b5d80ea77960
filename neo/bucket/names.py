"""How the objects in a bucket are named (docs/design/buckets.md)."""
import re
from typing import NamedTuple

from ..protocol.types import MAX_ID, Bucket

BLOBS = 'blobs/'
CONDEMNED = '.condemned'        # follows the key of an object that must not be reused, in a marker
KEY = re.compile(BLOBS + r'([0-9a-f]{64})\.([0-9a-f]{1,16})')


class Reference(NamedTuple):
    """An object in the bucket with the id `bucket`.  `digest` is the SHA-256 of its content."""
    bucket: bytes
    digest: bytes
    generation: int

    @property
    def key(self) -> str:
        """The key of the object, relative to the prefix."""
        return '%s%x' % (keys_of(self.digest), self.generation)

    def checked(self) -> 'Reference':
        """Return this reference; raise ValueError if a field has the wrong type or size."""
        types = type(self.bucket), type(self.digest), type(self.generation)
        is_well_formed = (types == (bytes, bytes, int)
                          and (len(self.bucket), len(self.digest)) == (8, 32))
        if not (is_well_formed and 0 <= self.generation <= MAX_ID):
            raise ValueError('its reference to a bucket is invalid')
        return self


def keys_of(digest: bytes) -> str:
    """Return how the keys of all generations of this content begin."""
    return '%s%s.' % (BLOBS, digest.hex())


def reference_of(bucket: Bucket, key: str) -> Reference | None:
    """Return the reference with this key, or None if it is not the key of a blob."""
    found = KEY.fullmatch(key)
    reference = found and Reference(bucket.id, bytes.fromhex(found[1]), int(found[2], 16))
    return reference if reference and reference.key == key else None


def marker_key(key: str, marker: str) -> str:
    """Return the key of one marker of an object.  It may have several."""
    return '%s%s.%s' % (key, CONDEMNED, marker)

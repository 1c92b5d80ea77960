"""Checks a cached blob against a digest (docs/design/client.md).

The record of a blob in a bucket has a SHA-256, but that of a blob in the cluster has no digest.
So the cache keeps one, in the name of an empty file beside the blob: `OID.TID.blob.DIGEST.xxh3`."""
import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from hashlib import file_digest
from io import BufferedReader

from xxhash import xxh3_128

from ...disk import open_as_owner
from ...protocol.limits import BLOB_CHUNK
from .record import Blob

SUFFIX = '.xxh3'

Digest = xxh3_128


def digest_of(chunks: Iterable[bytes]) -> bytes:
    digest = Digest()
    for data in chunks:
        digest.update(data)
    return digest.digest()


def is_intact(place: str, blob: Blob, original_digest: Callable[[], bytes],
              file: BufferedReader) -> bool:
    """Return whether `file`, which is at `place`, has the content of this blob.  If the cache does
    not have the file's digest, `original_digest` reads the blob from the cluster."""
    if blob.reference is not None:
        return bool(file_digest(file, 'sha256').digest() == blob.reference.digest)
    digest = digest_of(iter(partial(file.read, BLOB_CHUNK), b''))
    if os.path.exists(_path(place, digest)):
        return True
    if digest != original_digest():
        return False
    save(place, digest)
    return True


def save(place: str, digest: bytes) -> None:
    """Record the digest of the blob that belongs at `place`."""
    with suppress(OSError):             # without it, the next check asks the cluster
        os.close(open_as_owner(_path(place, digest), os.O_WRONLY | os.O_CREAT))


def remove_unused(directory: str, names: list[str]) -> None:
    """Remove the digests whose blobs are not among `names`, which lists `directory`."""
    present = set(names)
    for name in names:
        if name.endswith(SUFFIX) and name.rsplit('.', 2)[0] not in present:
            with suppress(FileNotFoundError):
                os.unlink(os.path.join(directory, name))


def _path(place: str, digest: bytes) -> str:
    return '%s.%s%s' % (place, digest.hex(), SUFFIX)

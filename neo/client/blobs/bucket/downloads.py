"""Gets the content of a blob in a bucket, from another cached revision if one has the same."""
from contextlib import suppress
from hashlib import sha256
from typing import IO

from .buckets import Buckets
from .content import BLOCK
from .names import Reference

REMEMBERED = 10_000             # cached files


class Downloads:

    def __init__(self, buckets: Buckets) -> None:
        self._buckets = buckets
        self._places: dict[bytes, str] = {}     # by SHA-256

    def remember(self, digest: bytes, place: str) -> None:
        """Note where the cache has this content, or will have it."""
        if len(self._places) >= REMEMBERED:
            self._places.clear()
        self._places[digest] = place

    def write(self, reference: Reference, size: int, file: IO[bytes], place: str) -> None:
        """Write the verified content to an empty file, which is meant for `place`."""
        if not self._copy(reference.digest, file):
            file.truncate(0)
            self._buckets.client(reference.bucket).download(reference, size, file)
        self.remember(reference.digest, place)

    def _copy(self, digest: bytes, file: IO[bytes]) -> bool:
        with suppress(KeyError, OSError), open(self._places[digest], 'rb', 0) as cached:
            found = sha256()
            while data := cached.read(BLOCK):
                found.update(data)
                file.write(data)
            return found.digest() == digest
        return False

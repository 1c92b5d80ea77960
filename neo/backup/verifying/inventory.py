"""Which contents and objects exist, from listings alone (docs/design/backup-files.md, "Damage")."""
import os
from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import NamedTuple

import msgpack

from ...bucket.names import BLOBS as OBJECTS
from ...bucket.names import reference_of
from ...bucket.prefix import BucketClient
from ..medium.listings import FileSet
from ..store.checksums_and_encryption import seal_of
from ..store.contents import BLOBS, SALT, Contents
from ..store.file_format import IndexedBlob

SEEN = BLOBS + '/.seen'
NEWEST = 10000                  # hashes in a fingerprint; if more are needed, it never matches


class Fingerprint(NamedTuple):
    """Recognizes the files of a listing within a later one."""
    time: float = 0.0           # of the newest file
    newest: tuple[bytes, ...] = ()      # the hashes of all files of that time: more may follow
    total: int = 0              # the sum of all hashes


class Inventory(FileSet):
    """Takes the name, size and time of each file, and keeps 8 bytes of it.  `has_earlier` says
    that all files of the `earlier` listing are still there; a wrong time can only make it false."""

    def __init__(self, files: Iterable[tuple[str, int, float]],
                 earlier: Fingerprint | None = None) -> None:
        super().__init__()
        before = earlier or Fingerprint()
        were_newest, newest = set(before.newest), list[bytes]()
        latest, total, total_before = 0.0, 0, 0
        for name, size, time in files:
            hashed = self.add(name, size)
            total += int.from_bytes(hashed)
            if time < before.time or hashed in were_newest:
                total_before += int.from_bytes(hashed)
            if time > latest:
                latest, newest = time, []
            if time == latest and len(newest) < NEWEST:
                newest.append(hashed)
        self.fingerprint = Fingerprint(latest, tuple(sorted(newest)), total % 2**64)
        self.has_earlier = earlier is not None and earlier.total == total_before % 2**64


def file_of(contents: Contents, blob: IndexedBlob) -> tuple[str, int]:
    """Return the name and size of the blob's content file."""
    return contents.path(contents.name(blob.digest)), contents.file_size(blob.size)


def list_contents(contents: Contents, damaged: Collection[str],
                  earlier: Fingerprint | None = None) -> Inventory:
    """List the content files, except those that are marked as `damaged`."""
    return Inventory((file[:3] for file in contents.medium.files(BLOBS, recursive=True)
                      if file.name == contents.path(name := file.name[-64:])
                      and name not in damaged), earlier)


def list_objects(client: BucketClient, contents: Contents, damaged: Collection[str],
                 earlier: Fingerprint | None) -> Inventory:
    """List the blobs in a bucket, except those whose contents are marked as `damaged`."""
    return Inventory((item[:3] for item in client.list(OBJECTS)
                      if (reference := reference_of(client.bucket, item.key))
                      and not (damaged and contents.name(reference.digest) in damaged)), earlier)


class Seen(NamedTuple):
    """All blobs of these `files` were in these listings.  Losing this record only costs time."""
    files: set[str]
    contents: Fingerprint | None
    buckets: dict[bytes, Fingerprint | None]    # by id; None: its blobs did not count

    @classmethod
    def read(cls, contents: Contents) -> 'Seen':
        with suppress(OSError):
            sealed = contents.medium.get(SEEN)
            if data := seal_of(sealed[:SALT], contents.key).open(0, sealed[SALT:]):
                files, own, buckets = msgpack.unpackb(data, use_list=False)[:3]
                return cls(set(files), Fingerprint(*own),
                           {id: found and Fingerprint(*found) for id, found in buckets.items()})
        return cls(set(), None, {})

    def write(self, contents: Contents) -> None:
        salt, data = os.urandom(SALT), msgpack.packb((sorted(self.files), *self[1:]))
        with suppress(OSError):         # on a full disk, for example
            contents.medium.put(SEEN, salt + seal_of(salt, contents.key).seal(0, data))

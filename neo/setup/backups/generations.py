"""The backups of a site's successive clusters (docs/design/setup.md, "Backups in a bucket").

Each cluster writes to a prefix of its own, such as `main/2-5f0c91ab`: a number, and its id."""
import os
import re
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import NamedTuple

from ...backup.medium.bucket import PROFILE, BucketMedium
from ...backup.store.directory import Directory
from ...backup.store.file_format import Extent, Name
from ...backup.store.keys import key_for
from ...backup.store.overlap import refuse_any_blobs
from ...client.blobs.bucket.prefix import BucketClient
from ...client.exception import BucketRefused
from ...cluster.ids import tid_text
from ...cluster.table.blob_settings import parse_url
from ...configuration.conf_syntax import UsageError
from ...protocol.types import Bucket

NAME = re.compile(r'([1-9][0-9]*)-([0-9a-f]{8})')


class Generation(NamedTuple):
    """`last` is the highest tid in the names of its files, or 0."""
    number: int
    cluster: str
    url: str
    last: int = 0

    def __str__(self) -> str:
        return '%s, up to %s' % (self.url, tid_text(self.last))

    @contextmanager
    def reading(self, key_file: str) -> Iterator[Directory]:
        with closing(BucketMedium(_bucket(self.url))) as medium:
            with Directory(medium, key_for(medium, key_file)).reading() as directory:
                yield directory

    def check_key(self, key_file: str) -> None:
        """Raise BackupError if the generation has another key.  This writes nothing."""
        with closing(BucketMedium(_bucket(self.url))) as medium:
            Directory(medium, key_for(medium, key_file)).inspect()


def _bucket(url: str) -> Bucket:
    return Bucket(bytes(8), *parse_url(url), '')        # the endpoint is in the profile


def _client(url: str) -> closing[BucketClient]:
    return closing(BucketClient(_bucket(url), profile=PROFILE))


class Generations:
    """The generations below a URL.  `written` are those with transactions, oldest first."""

    def __init__(self, url: str) -> None:
        self._url = url
        with _client(url) as client:
            self._all = sorted(
                Generation(int(found[1]), found[2], client.url(name), _last_tid(client, name))
                for name in client.subdirectories() if (found := NAME.fullmatch(name)))
        self.written = [generation for generation in self._all if generation.last]

    def of(self, cluster_id: bytes) -> Generation:
        """Return the generation that a cluster has, or would begin."""
        cluster = cluster_id[:4].hex()
        number = 1 + max([generation.number for generation in self._all], default=0)
        new = Generation(number, cluster, '%s/%d-%s' % (self._url, number, cluster))
        return next((found for found in self._all if found.cluster == cluster), new)


def _last_tid(client: BucketClient, directory: str) -> int:
    files = client.list(directory + '/', recursive=False)
    names = [file.key.partition('/')[2] for file in files]
    return max([parsed.last for name in names
                if (parsed := Name.parse(name) or Extent.parse(name))], default=0)


def probe(url: str) -> bool:
    """Write, read and list an object beside the generations.  Return whether it was deleted."""
    data = os.urandom(8)
    key = '.probe-' + data.hex()
    with closing(BucketMedium(_bucket(url + '/1'))) as like_a_generation:
        refuse_any_blobs(like_a_generation)
    with _client(url) as client:
        client.put(key, data)
        try:
            if client.get(key) != data or not any(client.list(key)):
                raise UsageError('%s does not show an object that was just written' % url)
        finally:
            is_deleted = _delete(client, key)
    return is_deleted


def _delete(client: BucketClient, key: str) -> bool:
    try:
        client.delete([key])
    except BucketRefused:
        return False
    return True

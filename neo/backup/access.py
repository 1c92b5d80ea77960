"""Opening the backup at a location: a directory, or `s3://BUCKET/PREFIX`."""
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import NamedTuple

from ..cluster.table.blob_settings import SCHEME, parse_url
from ..protocol.types import Bucket
from .medium.bucket import BucketMedium
from .medium.interface import Medium
from .medium.local import LocalMedium
from .store.directory import Directory
from .store.keys import key_for


class Access(NamedTuple):
    """How to open the backups of one site."""
    key_file: str | None = None
    endpoint: str = ''          # of a bucket, unless the AWS configuration has it

    @contextmanager
    def opened(self, location: str) -> Iterator[Directory]:
        """Yield the backup in a directory or at a URL.  It is neither locked nor read yet."""
        with closing(medium_at(location, self.endpoint)) as medium:
            yield self.directory_on(medium)

    def directory_on(self, medium: Medium) -> Directory:
        if self.key_file is None:
            return Directory(medium)
        return Directory(medium, key_for(medium, self.key_file))


def is_in_bucket(location: str) -> bool:
    return location.startswith(SCHEME)


def bucket_at(url: str, endpoint: str = '') -> Bucket:
    """Without an endpoint, that of the AWS profile counts."""
    return Bucket(bytes(8), *parse_url(url), endpoint)


def medium_at(location: str, endpoint: str = '') -> Medium:
    if is_in_bucket(location):
        return BucketMedium(bucket_at(location, endpoint))
    return LocalMedium(location)

"""Opening the backup at a location."""
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import NamedTuple

from .location import InBucket, Location
from .medium.bucket import BucketMedium
from .medium.interface import Medium
from .medium.local import LocalMedium
from .store.directory import Directory
from .store.keys import key_for


class Access(NamedTuple):
    """How to open the backups of one site."""
    key_file: str | None = None
    endpoint: str = ''          # of a bucket, unless the AWS configuration has it
    is_read_only: bool = False  # a reader writes no lease, so files may vanish from a bucket

    @contextmanager
    def opened(self, location: Location) -> Iterator[Directory]:
        """Yield the backup in a directory or at a URL.  It is neither locked nor read yet."""
        with closing(medium_at(location, self.endpoint, self.is_read_only)) as medium:
            yield self.directory_on(medium)

    def directory_on(self, medium: Medium) -> Directory:
        if self.key_file is None:
            return Directory(medium)
        return Directory(medium, key_for(medium, self.key_file))


def medium_at(location: Location, endpoint: str = '', is_read_only: bool = False) -> Medium:
    if isinstance(location, InBucket):
        return BucketMedium(location.in_store(endpoint), is_read_only)
    return LocalMedium(location.path)

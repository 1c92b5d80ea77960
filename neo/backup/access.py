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

    @contextmanager
    def opened(self, location: Location) -> Iterator[Directory]:
        """Yield the backup in a directory or at a URL.  It is neither locked nor read yet."""
        with closing(medium_at(location, self.endpoint)) as medium:
            yield self.directory_on(medium)

    def directory_on(self, medium: Medium) -> Directory:
        if self.key_file is None:
            return Directory(medium)
        return Directory(medium, key_for(medium, self.key_file))


def medium_at(location: Location, endpoint: str = '') -> Medium:
    if isinstance(location, InBucket):
        return BucketMedium(location.in_store(endpoint))
    return LocalMedium(location.path)

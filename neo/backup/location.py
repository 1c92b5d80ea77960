"""Where a backup is: in a directory, or under a prefix in a bucket.  A program parses the text
once, where it gets it.  `str()` gives it back, for messages and for other processes."""
import os
from dataclasses import dataclass

from ..cluster.table.blob_settings import SCHEME, parse_url
from ..protocol.types import Bucket


@dataclass(frozen=True)
class InDirectory:
    path: str                   # as it was given, so that messages name what the operator knows

    def __str__(self) -> str:
        return self.path

    @property
    def name(self) -> str:
        return os.path.basename(self.path.rstrip('/'))

    @property
    def parent(self) -> 'InDirectory':
        return InDirectory(os.path.dirname(self.path.rstrip('/')))

    def child(self, name: str) -> 'InDirectory':
        return InDirectory(os.path.join(self.path, name))


@dataclass(frozen=True)
class InBucket:
    bucket: str
    prefix: str                 # never empty, and without a final slash

    def __str__(self) -> str:
        return '%s%s/%s' % (SCHEME, self.bucket, self.prefix)

    @property
    def name(self) -> str:
        return self.prefix.rpartition('/')[2]

    @property
    def parent(self) -> 'InBucket':
        """A prefix without a slash is its own parent, because a whole bucket is no location."""
        return InBucket(self.bucket, self.prefix.rpartition('/')[0] or self.prefix)

    def child(self, name: str) -> 'InBucket':
        return InBucket(self.bucket, '%s/%s' % (self.prefix, name))

    def in_store(self, endpoint: str = '') -> Bucket:
        """Without an endpoint, that of the AWS profile counts."""
        return Bucket(bytes(8), self.bucket, self.prefix, endpoint)


type Location = InDirectory | InBucket


def parse_location(text: str) -> Location:
    """Raise ValueError for an invalid `s3://BUCKET/PREFIX`.  Any other text is a directory."""
    if text.startswith(SCHEME):
        return InBucket(*parse_url(text))
    return InDirectory(text)

"""The backups of a site's successive clusters (docs/design/restores.md, "Generations").

Each cluster writes to a prefix of its own, such as `main/2-5f0c91ab`: a number, and its id."""
import re
from collections.abc import Callable
from contextlib import closing
from typing import NamedTuple

from ..backup.access import Access
from ..backup.location import InBucket
from ..backup.medium.bucket import BucketMedium
from ..backup.store.file_format import Extent, Name
from ..bucket.prefix import BucketClient
from ..cluster.ids import tid_text
from ..configuration.conf_syntax import UsageError

NAME = re.compile(r'([1-9][0-9]*)-([0-9a-f]{8})')
NO_BACKUP = 'there is no complete backup in %s'


class LatestInDoubt(UsageError):

    def __init__(self, why: str) -> None:
        super().__init__(why + ': choose one with --from URL')
        self.why = why


class Generation(NamedTuple):
    """`last` is the highest tid in the names of its files, or 0."""
    number: int
    cluster: str
    url: InBucket
    last: int = 0

    def __str__(self) -> str:
        return '%s, up to %s' % (self.url, tid_text(self.last))


class Generations:
    """The generations below a URL.  `written` are those with transactions, oldest first."""

    def __init__(self, url: InBucket, endpoint: str = '') -> None:
        self.url = url
        with closing(BucketMedium(url.in_store(endpoint))) as medium:
            client = medium.client
            self._all = sorted(
                Generation(int(found[1]), found[2], url.child(name), _last_tid(client, name))
                for name in client.subdirectories() if (found := NAME.fullmatch(name)))
        self.written = [generation for generation in self._all if generation.last]

    def of(self, cluster_id: bytes) -> Generation:
        """Return the generation that a cluster has, or would begin."""
        new = self.next_of(cluster_id)
        return next((found for found in reversed(self._all) if found.cluster == new.cluster), new)

    def next_of(self, cluster_id: bytes) -> Generation:
        cluster = cluster_id[:4].hex()
        number = 1 + max([generation.number for generation in self._all], default=0)
        return Generation(number, cluster, self.url.child('%d-%s' % (number, cluster)))

    def latest(self, access: Access, inform: Callable[[str], None],
               is_for_time: bool = False) -> Generation:
        """Return the last one whose first backup has finished.  Raises UsageError."""
        for generation in reversed(self.written):
            if _was_completed(generation, access):
                if not is_for_time:
                    check_is_latest(generation, self.written)
                return generation
            inform('skipping %s: its first backup has not finished' % (generation,))
        raise UsageError(NO_BACKUP % self.url)


def _was_completed(generation: Generation, access: Access) -> bool:
    """Damage must be reported, and not lead to an older backup."""
    with access.opened(generation.url) as directory, directory.reading():
        return any(branch.complete or branch.problem for branch in directory.branches)


def check_is_latest(chosen: Generation, written: list[Generation]) -> None:
    """An earlier cluster may have lived on, or a later one may have got only part of its data."""
    longest = max(written, key=lambda generation: generation.last)
    if longest.number <= chosen.number and longest.last > chosen.last:
        raise LatestInDoubt('the latest cluster has the backup %s, but an earlier one has %s'
                            % (chosen, longest))


def _last_tid(client: BucketClient, directory: str) -> int:
    files = client.list(directory + '/', recursive=False)
    names = [file.key.partition('/')[2] for file in files]
    return max([parsed.last for name in names
                if (parsed := Name.parse(name) or Extent.parse(name))], default=0)

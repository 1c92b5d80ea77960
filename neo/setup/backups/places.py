"""Where an in-place restore finds the site's backup, and where it saves the data that it replaces
(docs/design/setup.md, "Restoring in place")."""
import os
import re
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import chain, count
from pathlib import Path

from ...backup.medium.bucket import BucketMedium
from ...backup.medium.local import LocalMedium
from ...backup.store.directory import Directory
from ...backup.store.file_format import Name
from ...backup.store.keys import key_for
from ...cluster.table.blob_settings import SCHEME
from .generations import bucket_at

# These are inside the site's backup, and end with the beginning of a cluster id.
EARLIER = 'earlier-%s'          # the backup of a lost cluster
MOVING = 'moving-%s'            # the same, until it is complete
REPLACED = 'replaced-%s'        # what a new cluster had before it was restored
OWN_NAME = re.compile('(earlier|moving|replaced)-[0-9a-f]{8}(\\.[0-9]+)?|lock|lost\\+found')


@contextmanager
def opened(location: str, key_file: str | None) -> Iterator[Directory]:
    """Yield the backup in a directory or at a URL.  It is neither locked nor read yet."""
    is_bucket = location.startswith(SCHEME)
    medium = BucketMedium(bucket_at(location)) if is_bucket else LocalMedium(location)
    with closing(medium):
        yield Directory(medium, key_for(medium, key_file) if key_file else None)


def for_replaced_data(site: str, cluster_id: bytes) -> str:
    """Return a place that no later restore takes for the site's backup."""
    return '%s/%s' % (site, REPLACED % cluster_id[:4].hex())


class SiteDirectory:
    """The directory of the nightly backup.  It can hold the backup of only one cluster."""

    def __init__(self, path: str, key_file: str | None) -> None:
        self._path = Path(path)
        self._key_file = key_file

    def is_foreign(self, cluster_id: bytes) -> bool:
        return self._owner() not in (None, cluster_id)

    def _owner(self) -> bytes | None:
        """Return the id of the cluster whose backup it has, if any."""
        if not self._path.exists():
            return None
        with opened(str(self._path), self._key_file) as directory:
            directory.inspect()
            return directory.any_file.cluster_id if directory.any_file else None

    def latest(self) -> str:
        """Return the site's latest backup: a new cluster may not have completed one yet."""
        earlier = sorted(self._path.glob(EARLIER % '*'), key=_last_tid)
        if not earlier:
            return str(self._path)
        with opened(str(self._path), self._key_file) as directory:
            directory.refresh()
            is_used = any(branch.complete or branch.problem for branch in directory.branches)
        return str(self._path if is_used else earlier[-1])

    def is_moving(self) -> bool:
        return any(self._path.glob(MOVING % '*'))

    def set_aside(self, cluster_id: bytes) -> str | None:
        """Move the backup of any other cluster into a subdirectory, and return that.  The directory
        itself may be a mount point, and its parent belongs to root."""
        is_foreign = self.is_foreign(cluster_id)
        if is_foreign and (owner := self._owner()):
            (self._path / (MOVING % owner[:4].hex())).mkdir(exist_ok=True)
        for moving in self._path.glob(MOVING % '*'):
            if is_foreign:
                self._move_into(moving)
            final = moving.rename(self._unused(EARLIER % moving.name.partition('-')[2]))
            LocalMedium(str(self._path)).publish(folders=[''])
            return str(final)
        return None

    def _unused(self, name: str) -> Path:
        """A mirror may have brought back the files that an earlier restore has moved."""
        names = chain([name], ('%s.%d' % (name, number) for number in count(2)))
        return next(self._path / name for name in names if not (self._path / name).exists())

    def _move_into(self, moving: Path) -> None:
        """The files of transactions go last: while one is left, no other cluster writes here."""
        names = [name for name in os.listdir(self._path) if not OWN_NAME.fullmatch(name)]
        for name in sorted(names, key=lambda name: Name.parse(name) is not None):
            (self._path / name).rename(moving / name)
        LocalMedium(str(moving)).publish(folders=[''])


def _last_tid(path: Path) -> int:
    names = filter(None, map(Name.parse, os.listdir(path)))
    return max([name.last for name in names], default=0)

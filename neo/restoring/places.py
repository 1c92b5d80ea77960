"""Where the backups of a site's successive clusters are (docs/design/restores.md, "Earlier
clusters")."""
import os
import re
from contextlib import closing, suppress
from itertools import chain, count, takewhile
from pathlib import Path

from ..backup.access import Access as Access
from ..backup.access import bucket_at
from ..backup.access import medium_at as medium_at
from ..backup.medium.bucket import BucketMedium
from ..backup.medium.local import LocalMedium
from ..backup.store.errors import BackupError
from ..backup.store.file_format import Name
from ..client.exception import BucketRefused
from ..cluster.ids import time_of
from ..cluster.table.blob_settings import SCHEME
from .generations import NAME as GENERATION
from .generations import Generations, earlier_generations

# These are inside the site's backup, and end with the beginning of a cluster id.
EARLIER = 'earlier-%s'          # the backup of a lost cluster
MOVING = 'moving-%s'            # the same, until it is complete
REPLACED = 'replaced-%s'        # what a new cluster had before it was restored
WRITER = 'writer'               # a directory: which neoserver writes the backup
OWN_NAME = re.compile('(earlier|moving|replaced)-[0-9a-f]{8}(\\.[0-9]+)?|lock|lost\\+found|'
                      + WRITER)


def latest_cluster(site: str, key_file: str | None) -> str | None:
    """Return how the id of the site's latest cluster begins, or None if its backups have no
    transaction.  This writes nothing, and raises an error if they cannot be read with that key."""
    if site.startswith(SCHEME):
        for generation in Generations(site).written[-1:]:
            assert key_file is not None
            generation.check_key(key_file)
            return generation.cluster
        return None
    for location in SiteDirectory(site, key_file).latest(), *Path(site).glob(MOVING % '*'):
        with Access(key_file).opened(str(location)) as directory:
            directory.inspect()
            if directory.any_file and any(name.last for name in directory.intact):
                return directory.any_file.cluster_id[:4].hex()
            if directory.damaged:
                raise BackupError('its files are damaged')
    return None


def site_of(location: str) -> str:
    """Return the place of all backups of the site, given one of them."""
    location = location.rstrip('/') if location.startswith(SCHEME) else os.path.abspath(location)
    parent, _, name = location.rpartition('/')
    is_generation = location.startswith(SCHEME) and GENERATION.fullmatch(name)
    if is_generation or name.startswith((EARLIER % '', REPLACED % '')):
        return parent
    return location


def earlier_than(location: str, access: Access) -> list[str]:
    """Return the backups of the site's clusters before the one at this location, oldest first."""
    if location.startswith(SCHEME):
        return earlier_generations(location, access.endpoint)
    path = Path(location)
    if not path.match(EARLIER % '*'):
        return SiteDirectory(location, access.key_file).earlier()
    siblings = SiteDirectory(str(path.parent), access.key_file).earlier()
    return list(takewhile(lambda sibling: Path(sibling).name != path.name, siblings))


def numbered_before(location: str, access: Access) -> list[str]:
    """Return the places with lower numbers beside this one, such as /backup/1 for /backup/2,
    highest first.  Sites that restore by hand give each cluster the next number."""
    parent, name = os.path.split(location.rstrip('/'))
    if not name.isdecimal():
        return []
    names: list[str] = []
    with suppress(OSError, BucketRefused, ValueError):      # only this one may be within reach
        if location.startswith(SCHEME):
            with closing(BucketMedium(bucket_at(parent, access.endpoint))) as medium:
                names = list(medium.client.subdirectories())
        else:
            names = os.listdir(parent or '.')
    lower = [other for other in names if other.isdecimal() and int(other) < int(name)]
    return [os.path.join(parent, other) for other in sorted(lower, key=int, reverse=True)]


def for_replaced_data(site: str, cluster_id: bytes) -> str:
    """Return a place that no later restore takes for the site's backup."""
    return '%s/%s' % (site, REPLACED % cluster_id[:4].hex())


class SiteDirectory:
    """The directory of the nightly backup.  It can hold the backup of only one cluster."""

    def __init__(self, path: str, key_file: str | None) -> None:
        self._path = Path(path)
        self._access = Access(key_file)

    def is_foreign(self, cluster_id: bytes) -> bool:
        return self._owner() not in (None, cluster_id)

    def _owner(self) -> bytes | None:
        """Return the id of the cluster whose backup it has, if any."""
        if not self._path.exists():
            return None
        with self._access.opened(str(self._path)) as directory:
            directory.inspect()
            return directory.any_file.cluster_id if directory.any_file else None

    def latest(self) -> str:
        """Return the site's latest backup: a new cluster may not have completed one yet."""
        earlier = self.earlier()
        if not earlier:
            return str(self._path)
        with self._access.opened(str(self._path)) as directory:
            directory.refresh()
            is_used = any(branch.complete or branch.problem for branch in directory.branches)
        return str(self._path) if is_used else earlier[-1]

    def earlier(self) -> list[str]:
        """Return the backups of lost clusters, oldest first."""
        paths = [path for path in self._path.glob(EARLIER % '*') if path.is_dir()]
        if len(paths) > 1:
            paths.sort(key=self._age)
        return list(map(str, paths))

    def _age(self, path: Path) -> tuple[float, int]:
        """Return when a backup was last written, and its last tid.  The tid alone would not do: a
        cluster that was restored to an earlier point may never have committed."""
        last = 0
        with suppress(BackupError, OSError):
            last = _last_tid(path)
            with self._access.opened(str(path)) as directory:
                directory.inspect()
                if directory.intact:
                    return max(file.time for file in directory.intact.values()), last
        return time_of(last), last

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

"""A directory as the place of a site.  It has the backup of one cluster, and those of the earlier
ones in subdirectories."""
import os
import re
from collections.abc import Callable
from contextlib import suppress
from itertools import chain, count, takewhile
from pathlib import Path

from ...backup.access import Access
from ...backup.location import InDirectory, Location
from ...backup.medium.local import LocalMedium
from ...backup.own_files import is_own
from ...backup.store.errors import BackupError
from ...backup.store.file_format import Name
from ...cluster.ids import time_of
from ...commands.base.connection import Connection
from ...disk import exists, is_directory
from ..recovery import describe_running
from .interface import REPLACED, WRITER, SitePlace
from .mixture import Mixture, find, move_new_files

# These end with the beginning of a cluster id.
EARLIER = 'earlier-%s'          # the backup of a lost cluster
MOVING = 'moving-%s'            # the same, until it is complete
SEPARATING = 'separating-%s'    # the backup of a new cluster, until it has become REPLACED
ID = '[0-9a-f]' * 8
LEFT_BEHIND = re.compile(r'(earlier|replaced)-%s(\.[0-9]+)?' % ID)
OWN_FOLDER = re.compile(r'(earlier|moving|replaced|separating)-%s(\.[0-9]+)?|lost\+found|%s'
                        % (ID, WRITER))


class SiteDirectory(SitePlace):

    is_bucket = False
    location: InDirectory

    def __init__(self, location: InDirectory, access: Access) -> None:
        super().__init__(location, access)
        self._path = Path(location.path)

    # -- reading ----------------------------------------------------------------------------------
    def newest(self) -> Location | None:
        earlier = self.earlier()
        if not earlier or _has_files(self._path):
            return None
        return _last_of(earlier)

    def latest_cluster(self) -> str | None:
        for location in self.latest(), *map(_at, self._path.glob(MOVING % ID)):
            with self.access.opened(location) as directory:
                directory.inspect()
                if directory.any_file and any(name.last for name in directory.intact):
                    return directory.any_file.cluster_id[:4].hex()
                if directory.damaged:
                    raise BackupError('its files are damaged')
        return None

    def latest(self, inform: Callable[[str], None] = lambda text: None,
               is_for_time: bool = False) -> Location:
        earlier = self.earlier()
        if not earlier:
            return _at(self._path)
        with self.access.opened(_at(self._path)) as directory:
            directory.refresh()
            is_used = any(branch.complete or branch.problem for branch in directory.branches)
        return _at(self._path) if is_used else _last_of(earlier)

    def last_tid(self) -> int:
        return _last_tid(self._path)

    def before(self, location: Location) -> list[Location]:
        own = _at(Path(str(location)))          # as `earlier` spells it
        return list(takewhile(lambda other: other != own, self.earlier()))

    def earlier(self) -> list[InDirectory]:
        """Return the backups of lost clusters, oldest first."""
        paths = [path for path in self._path.glob(EARLIER % '*') if _may_be_directory(path)]
        if len(paths) > 1:
            paths.sort(key=self._age)
        return list(map(_at, paths))

    def _age(self, path: Path) -> tuple[float, int]:
        """Return when a backup was last written, and its last tid.  The tid alone would not do: a
        cluster that was restored to an earlier point may never have committed."""
        last = 0
        with suppress(BackupError, OSError):
            last = _last_tid(path)
            with self.access.opened(_at(path)) as directory:
                directory.inspect()
                if directory.intact:
                    return max(file.time for file in directory.intact.values()), last
        return time_of(last), last

    def left_behind(self, in_use: Location) -> list[Location]:
        names = filter(LEFT_BEHIND.fullmatch, sorted(os.listdir(self._path)))
        return [self.location.child(name) for name in names]

    def other_layout(self) -> Location | None:
        """Of several, return the one with the latest transaction."""
        last_tids = {}
        for entry in os.scandir(self._path):
            if entry.is_dir() and not OWN_FOLDER.fullmatch(entry.name):
                path = Path(entry.path)
                with suppress(PermissionError):
                    if _has_files(path):
                        last_tids[_at(path)] = _last_tid(path)
        return max(last_tids, key=lambda found: last_tids[found], default=None)

    # -- the backup of one cluster ----------------------------------------------------------------
    def location_for(self, cluster_id: bytes) -> Location:
        return self.location

    def backup_of(self, cluster_id: bytes) -> Location | None:
        return self.location            # it refuses another cluster by itself

    def own_backup(self, admin: Connection) -> Location | None:
        if self._owner() in (None, describe_running(admin).cluster_id):
            return self.location
        return None

    def may_continue(self, cluster_id: bytes) -> bool:
        return not self.is_foreign(cluster_id)

    # -- making way for another cluster -----------------------------------------------------------
    def begin_generation(self, cluster_id: bytes) -> tuple[Location, Location]:
        with self.access.opened(self.location) as directory, directory.alone():
            # An old copy of the volume has the id of the backup, but must not continue it.
            return self.set_aside(cluster_id=b'') or self.latest(), self.location

    def is_foreign(self, cluster_id: bytes) -> bool:
        return self._owner() not in (None, cluster_id)

    def _owner(self) -> bytes | None:
        """Return the id of the cluster whose backup it has, if any."""
        if not exists(self._path):
            return None
        with self.access.opened(_at(self._path)) as directory:
            directory.inspect()
            return directory.any_file.cluster_id if directory.any_file else None

    def is_moving(self) -> bool:
        return any(self._path.glob(MOVING % ID))

    def set_aside(self, cluster_id: bytes) -> Location | None:
        """Move the backup of any other cluster into a subdirectory, and return that.  The directory
        itself may be a mount point, and its parent belongs to root."""
        is_foreign = self.is_foreign(cluster_id)
        if is_foreign and (owner := self._owner()):
            (self._path / (MOVING % owner[:4].hex())).mkdir(exist_ok=True)
        for moving in self._path.glob(MOVING % ID):
            if is_foreign:
                self._move_into(moving)
            final = moving.rename(self._unused(EARLIER % moving.name.partition('-')[2]))
            LocalMedium(self.location.path).publish(folders=[''])
            return _at(final)
        return None

    def _unused(self, name: str) -> Path:
        """A mirror may have brought back the files that an earlier restore has moved."""
        names = chain([name], ('%s.%d' % (name, number) for number in count(2)))
        return next(self._path / name for name in names if not exists(self._path / name))

    def _move_into(self, moving: Path) -> None:
        """The files of transactions go last: while one is left, no other cluster writes here."""
        names = [name for name in os.listdir(self._path) if is_own(name)]
        for name in sorted(names, key=lambda name: Name.parse(name) is not None):
            (self._path / name).rename(moving / name)
        LocalMedium(str(moving)).publish(folders=[''])

    # -- two clusters in one backup ---------------------------------------------------------------
    def mixture(self) -> Mixture | None:
        if not exists(self._path):
            return None
        with self.access.opened(self.location) as directory:
            found = find(directory)
        # A mirror may bring back files that were set aside.  The newer cluster is the site then.
        if found is None or exists(self._path / (EARLIER % found.lost_id)):
            return None
        return found

    def is_separating(self) -> bool:
        return any(self._path.glob(SEPARATING % ID))

    def separate(self) -> list[Location]:
        if found := self.mixture():
            target = self._path / (SEPARATING % found.new_id)
            target.mkdir(exist_ok=True)
            with self.access.opened(self.location) as directory:
                move_new_files(directory, found, target)
        replaced: list[Location] = []
        for target in sorted(self._path.glob(SEPARATING % ID)):
            final = target.rename(self._unused(REPLACED % target.name.partition('-')[2]))
            replaced.append(_at(final))
        LocalMedium(self.location.path).publish(folders=[''])
        return replaced


def _at(path: Path) -> InDirectory:
    return InDirectory(str(path))


def _may_be_directory(path: Path) -> bool:
    """An earlier backup on a failing disk must not stop a restore from the current one."""
    try:
        return is_directory(path)
    except OSError:
        return True


def _last_of(earlier: list[InDirectory]) -> InDirectory:
    """Return the last of these backups.  Raise OSError if any of them is on a failing disk, because
    that backup may be the latest."""
    for location in earlier:
        os.stat(location.path)
    return earlier[-1]


def _has_files(path: Path) -> bool:
    return any(map(Name.parse, os.listdir(path)))


def _last_tid(path: Path) -> int:
    names = filter(None, map(Name.parse, os.listdir(path)))
    return max([name.last for name in names], default=0)

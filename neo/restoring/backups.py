"""The backups that a restore has opened.  Nothing expires in them until they are closed."""
from collections.abc import Callable, Iterable
from contextlib import ExitStack, closing, suppress

from ..backup.access import Access
from ..backup.location import Location
from ..backup.retention.merging import read_merged
from ..backup.source.source import State
from ..backup.store.directory import Directory
from ..backup.store.errors import BackupError
from ..backup.verifying import report
from ..backup.verifying.referenced import ReferencedBlobs
from ..cli.console import Console
from ..client.exception import NEOStorageError
from ..history.errors import reason
from ..protocol.types import Bucket
from .catalog import Catalog, ClusterBackup
from .places import earlier_than

UNREADABLE = BackupError, NEOStorageError, OSError


def described(location: Location, directory: Directory) -> ClusterBackup:
    """Return what an open backup knows now."""
    branches = directory.branches
    return ClusterBackup(location, directory, branches, directory.timelines.read(),
                         directory.idle_periods.stated(branches), directory.has_lost_decision,
                         directory.decisions.latest)


class Backups:
    """Blobs that a backup only references are in a bucket that has `moved`, or else where the
    cluster's `state()` or the backup says."""

    def __init__(self, access: Access, console: Console, moved: Iterable[Bucket] = (),
                 state: Callable[[], State | None] = lambda: None) -> None:
        self.access = access
        self._console = console
        self._moved = moved
        self._state = state
        self._locks = ExitStack()
        self._opened: dict[Location, Directory] = {}
        self._unreadable: set[Location] = set()
        self._referenced: dict[Location, ReferencedBlobs] = {}
        self._in_use: set[Location] = set()

    def close(self) -> None:
        self._opened.clear()
        self._referenced.clear()
        self._locks.close()

    def directory(self, location: Location) -> Directory:
        """Return a backup that is to be restored.  Raises BackupError if there is none."""
        directory = self._open(location)
        if location not in self._in_use:
            self._in_use.add(location)
            read_merged(directory)
            for warning in report.warnings(directory):
                self._console.notify(warning)
        return directory

    def referenced(self, location: Location) -> ReferencedBlobs:
        if location not in self._referenced:
            blobs = ReferencedBlobs(self.directory(location), self._moved, self._state)
            self._referenced[location] = self._locks.enter_context(closing(blobs))
        return self._referenced[location]

    def refresh(self, location: Location) -> None:
        """Notice the files that were added to this backup."""
        if location in self._opened:
            self._opened[location].refresh()

    def have_lost_files(self) -> bool:
        """Return whether files were removed since they were listed, as happens without a lease."""
        with suppress(*UNREADABLE):
            for directory in self._opened.values():
                listed = {str(name) for name in (*directory.intact, *directory.damaged)}
                if not listed.issubset(directory.medium.names()):
                    return True
        return False

    def catalog(self, location: Location, with_earlier: bool) -> Catalog:
        """Return this backup, after those of the site's earlier clusters if they are wanted."""
        directory = self.directory(location)
        earlier = self.earlier(location, directory) if with_earlier else []
        return [*earlier, described(location, directory)]

    def earlier(self, location: Location, newest: Directory) -> Catalog:
        """Return the backups of the clusters before this one, as far as they can be read."""
        catalog = []
        for other in earlier_than(location, self.access):
            directory = self._open_if_readable(other)
            if directory and _cluster_name(directory) in (None, _cluster_name(newest)):
                catalog.append(described(other, directory))
        return catalog

    def _open_if_readable(self, location: Location) -> Directory | None:
        if location in self._unreadable:
            return None
        try:
            return self._open(location)
        except UNREADABLE as error:
            self._unreadable.add(location)
            self._console.notify('the backup of an earlier cluster in %s counts as missing: %s'
                                 % (location, reason(error)))
            return None

    def _open(self, location: Location) -> Directory:
        if location not in self._opened:
            directory = self._locks.enter_context(self.access.opened(location))
            directory.medium.coordination.notify = self._console.notify
            directory.medium.coordination.stop = self._console.stop
            self._opened[location] = self._locks.enter_context(directory.reading())
        return self._opened[location]


def sources_of(directory: Directory) -> set[bytes]:
    """Return the ids of the other clusters from whose backups this one was restored."""
    own = directory.any_file.cluster_id if directory.any_file else None
    return {end.source for end in directory.timelines.read().restores if end.source != own}


def _cluster_name(directory: Directory) -> str | None:
    return directory.any_file.cluster if directory.any_file else None

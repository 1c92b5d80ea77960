"""The plan for a restore onto new files.  It reads all that the restore will read, and refuses
whatever would stop that later, while the present files are still in their place."""
from contextlib import suppress
from typing import NamedTuple

from ...backup.location import InDirectory, Location
from ...backup.store.errors import BackupError
from ...cluster.table.incomplete import ACCEPT
from ...restoring import blob_prefix, room
from ...restoring.catalog import Point, title
from ...restoring.copier import Copier
from ...restoring.procedure import Unchanged, not_restorable
from ...restoring.resolve import Request
from ..volume import Volume
from .all_volumes import AllVolumes
from .new_files import Disks, Findings, Fit, fit

FREE_SPACE = 'Free some space, enlarge the disk, or start the server on a larger, empty volume'


class Replacement(NamedTuple):
    point: Point
    keeps_files: bool
    action: str
    risks: list[str]


class Planner:
    """`place` is that of the site's backup.  `all_volumes` is None for a lone server."""

    def __init__(self, copier: Copier, volume: Volume, place: Location,
                 all_volumes: AllVolumes | None = None) -> None:
        self._all_volumes = all_volumes
        self._copier = copier
        self._volume = volume
        self._place = place

    def plan(self, point: Point, findings: Findings) -> Replacement:
        """Raises UsageError."""
        verification = self._copier.verification(point.backup.location)
        source = self._copier.source(point, verification.blobs)
        blob_prefix.check_writable(blob_prefix.settings_in(source.directory, source.branch))
        try:
            source.accept_losses(point.branch.losses(point.tid))
            found = self._fit(point, findings, self._copier.options.history)
            if not found.is_possible:
                raise self._no_room(point, findings, found)
        except BackupError as error:
            raise not_restorable(point, error, self._copier) from error
        risks = list(source.left_behind())
        if gap := source.gap():
            risks.append('%s, so applications cannot connect afterwards. %s'
                         % (gap.warning, ACCEPT))
        if found.shortage:
            risks.append('the disk may fill up: %s. If it does, enlarge it, and repeat this command'
                         % found.shortage)
        return Replacement(point, found.keeps_files, self._action(point, found), risks)

    def _action(self, point: Point, found: Fit) -> str:
        fate = 'set aside in %s' % self._volume.path
        if self._all_volumes:
            fate = 'set aside on the volume of each server'
        if not found.keeps_files:
            fate = 'DELETED, because the disk has no room to keep them'
        wanted = title(point.name)
        if not self._copier.options.history:
            wanted += ', without its history'
        return 'Its files would be %s, and a new cluster would be restored to %s' % (fate, wanted)

    def _fit(self, point: Point, findings: Findings, with_history: bool) -> Fit:
        verification = self._copier.verification(point.backup.location)
        if with_history:
            size = verification.verify(point.branch, point.tid, 'verifying the backup')
        else:
            size = verification.state_size(point.branch, point.tid)
        directory = self._copier.backups.directory(point.backup.location)
        return fit(size, blob_prefix.settings_in(directory, point.branch), self._disks(), findings)

    def _disks(self) -> Disks:
        if self._all_volumes:
            return self._all_volumes.disks()
        volume = self._volume
        own = room.backup_disk(InDirectory(str(volume.path)))
        return Disks(own, room.backup_disk(self._place), volume.size_of_files(),
                     volume.size_of_reserve())

    def _no_room(self, point: Point, findings: Findings, found: Fit) -> Unchanged:
        advice = FREE_SPACE
        if kept := self._volume.kept_directories():
            advice += '. Earlier restores have left files in ' + ', '.join(map(str, kept))
        if self._copier.options.history and self._fit(point, findings, False).is_possible:
            advice += ('. That state needs less room without its history, which stays in the'
                       ' backup: run ' + self._copier.adviser.commands.restoring(*point.name, True))
        beside = ' beside the present files' if found.keeps_files else ''
        return Unchanged('there is no room%s: %s' % (beside, found.shortage), advice)

    def undoing(self, location: Location, last_tid: int) -> Point | None:
        """Return the point of this backup that has the present data, if that can be restored."""
        with suppress(BackupError):
            found = self._copier.resolution(location, Request((last_tid, last_tid)))
            if isinstance(found, Point) and found.last_tid == last_tid:
                verification = self._copier.verification(found.backup.location)
                verification.verify(found.branch, last_tid,
                                    'verifying the backup of the present data')
                return None if verification.blobs.lost else found
        return None

"""Whether a restore replaces the files of the nodes, and whether the disk has room to keep them.
Nothing here does I/O."""
from dataclasses import dataclass
from typing import NamedTuple

from ...cluster.balancing.topology import DEFAULT_COPIES
from ...copying.backup.verification import Size
from ...protocol.limits import FREE_SPACE_RESERVE
from ...protocol.types import BlobSettings, DiskUse, Room
from ...restoring import room
from ...storage.engine.sqlite.sqlite_pricing import PRICING

DAMAGED = 'the database is damaged'


@dataclass(frozen=True)
class Findings:
    """What is known about the present files."""
    is_failing: bool = False            # a node exits again and again
    awaits: str | None = None           # why the cluster does not start
    is_damaged: bool = False
    has_data: bool = False              # the cluster runs, and no restore is writing it
    is_restoring: bool = False
    is_foreign: bool = False            # the backup has a site, which another volume has written
    was_continued: bool = False         # … since the last restore here began

    def why_replace(self) -> str | None:
        if self.is_failing:
            return 'the cluster cannot run on its present files'
        if self.awaits is not None:
            return 'the cluster does not start on its present files (%s)' % self.awaits
        # Saving that data, as a restore in place does, would write to the other volume's backup.
        if self.has_data and self.is_foreign:
            return 'the backup does not belong to the data of this volume'
        # A restore resumes towards the point that was the latest when it began.
        if self.is_restoring and self.was_continued:
            return 'another volume has continued the backup since the unfinished restore began'
        if self.is_damaged:
            return DAMAGED
        return None

    @property
    def concerns_all(self) -> bool:
        """Whether the reason to replace the files holds for a running cluster of several members.
        A fault of one volume does not."""
        if self.is_failing or self.awaits is not None:
            return False
        return self.has_data and self.is_foreign or self.is_restoring and self.was_continued

    @property
    def may_delete(self) -> bool:
        """A storage also exits for lack of memory, and no backup has the data of a stranger."""
        return self.is_damaged and not self.is_foreign

    @property
    def may_try(self) -> bool:
        """The estimate of the room is cautious, but an intact site must not be closed in vain."""
        return self.is_damaged or not self.has_data


class Disks(NamedTuple):
    """The file systems of the volume and of the backup, if they are known.  So many bytes of the
    first are in the `files` of the nodes, including the `reserve` that a storage keeps free.  Of
    several `servers`, this is the one with the least room."""
    volume: room.Disk | None
    backup: room.Disk | None
    files: int
    reserve: int
    storage: str = 'S1'
    servers: int = 1


class Fit(NamedTuple):
    """With a `shortage`, the disk may fill up."""
    is_possible: bool
    keeps_files: bool = True
    shortage: str | None = None


def fit(size: Size, blobs: BlobSettings, disks: Disks, findings: Findings) -> Fit:
    kept = _fit(size, blobs, disks, keeps_files=True)
    if kept.shortage is None:
        return kept
    if findings.may_delete and disks.servers == 1:
        deleted = _fit(size, blobs, disks, keeps_files=False)
        # Where deleting them does not help for certain, the files are worth more than the margin.
        if deleted.shortage is None or not kept.is_possible:
            return deleted
    return kept._replace(is_possible=kept.is_possible and findings.may_try)


def _fit(size: Size, blobs: BlobSettings, disks: Disks, keeps_files: bool) -> Fit:
    volume = disks.volume
    if volume is None:
        return Fit(True)
    freed = disks.reserve if keeps_files else disks.files
    backup = disks.backup
    if backup:                          # it counts only if it is on the same disk
        backup = backup._replace(free=backup.free + freed)
    free = max(0, volume.free + freed - FREE_SPACE_RESERVE)
    copies = min(DEFAULT_COPIES, disks.servers)
    rooms = [Room(disks.storage, free, DiskUse(volume.size, free, 0, 0, PRICING, volume.id),
                  cells=copies, partitions=disks.servers)]
    in_bucket = bool(blobs.current)
    shortage = room.shortage(rooms, size, erases=True, blobs_in_bucket=in_bucket, disk=backup,
                             new_backup=True, above=blobs.above)
    for_one_copy = [rooms[0]._replace(size=free * disks.servers // copies)]
    is_hopeless = room.is_hopeless(for_one_copy, size, blobs_in_bucket=in_bucket)
    return Fit(not is_hopeless, keeps_files, shortage)

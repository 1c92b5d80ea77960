"""Whether a restore, and the backup that follows it, fit on their disks."""
import os
from collections.abc import Sequence
from typing import NamedTuple

from ..backup.location import InBucket, Location
from ..cluster.formatting import size_text
from ..copying.backup.verification import Size
from ..disk import file_system_id
from ..protocol.limits import DISK_USE_STEP, FREE_SPACE_RESERVE
from ..protocol.types import NO_BUCKETS, Room
from . import price

UNEVEN = 105                    # percent of its share that a storage with some partitions may get


class Disk(NamedTuple):
    """The file system of a backup directory, in bytes."""
    size: int
    free: int
    id: str | None = None


class Space(NamedTuple):
    """Bytes on a storage.  The log and the promises to open transactions must be `outside` the
    database: the pages that an erasure frees are of no use to them."""
    total: int
    outside: int


def backup_disk(location: Location) -> Disk | None:
    """Measure the file system of a backup directory, which need not exist yet.  Return None for a
    bucket, or if that is unknown.  No other function here does I/O."""
    if isinstance(location, InBucket):
        return None
    path = os.path.realpath(location.path)
    while not os.path.exists(path):
        path = os.path.dirname(path)
    try:
        found = os.statvfs(path)
    except OSError:
        return None
    if not found.f_blocks:              # some network file systems report no size
        return None
    return Disk(found.f_blocks * found.f_frsize, found.f_bavail * found.f_frsize,
                file_system_id(path))


def shortage(rooms: Sequence[Room], size: Size, *, erases: bool, blobs_in_bucket: bool,
             disk: Disk | None, new_backup: bool, above: int = NO_BUCKETS.above) -> str | None:
    """Return a sentence about the first storage that lacks room, or None.

    If the restore `erases` the present data, its space is available.  `disk` is that of the
    backup, and `new_backup` says that the next one starts a directory of its own.  Only blobs of
    more than `above` bytes go to a bucket.
    """
    largest_blob = above if blobs_in_bucket else None
    for room in rooms:
        if room.size is None:
            continue
        shares = disk is not None and _shares(room, disk)
        available = _available(room, erases, disk if shares else None)
        need = _need(room, size, largest_blob)
        backup = _next_backup(size, new_backup) // room.tenants if shares else 0
        if need.total + backup > available.total:
            text = 'the restored data needs about %s' % size_text(need.total)
            if backup:
                text += ', and the next backup, which is on the same disk, ' + size_text(backup)
            return '%s, but storage %s has room only for %s' % (
                text, room.storage, size_text(available.total))
        if need.outside > available.outside:
            return ('the open transactions of the restore need about %s outside the database, but'
                    ' storage %s has room only for %s there'
                    % (size_text(need.outside), room.storage, size_text(available.outside)))
        # An erased database keeps its pages, which a backup cannot use.
        if shares and (lacking := backup_shortage(size, disk, new_backup=new_backup)):
            return lacking
    return None


def is_hopeless(rooms: Sequence[Room], size: Size, *, blobs_in_bucket: bool) -> bool:
    """Return whether the bare data exceeds the room of a storage, whatever its engine charges."""
    lengths = size.records if blobs_in_bucket else size.records + size.blobs
    data = sum(length * number for length, number in lengths.items())
    return any(room.size is not None and room.size < data for room in rooms)


def backup_shortage(size: Size, disk: Disk | None, *, new_backup: bool) -> str | None:
    """Return a sentence if the backup's file system lacks room for the next backup, or None."""
    needed = _next_backup(size, new_backup)
    if disk is None or needed <= disk.free:
        return None
    return 'the next backup needs about %s, but its disk has only %s free' % (
        size_text(needed), size_text(disk.free))


def unknown(rooms: Sequence[Room], size: Size, *, blobs_in_bucket: bool,
            above: int = NO_BUCKETS.above) -> str | None:
    """Return a sentence that names the storages that cannot see their disk, or None."""
    blind = [room for room in rooms if room.size is None]
    if not blind:
        return None
    largest_blob = above if blobs_in_bucket else None
    needed = max(_need(room, size, largest_blob).total for room in blind)
    return 'the free space of storage %s is unknown. The restored data needs about %s there' % (
        ', '.join(room.storage for room in blind), size_text(needed))


def _need(room: Room, size: Size, largest_blob: int | None) -> Space:
    """Return what this storage needs during the restore."""
    pricing = price.DEFAULT
    if room.disk is not None and room.disk.pricing is not None:
        pricing = room.disk.pricing
    total = price.stored(size, pricing, largest_blob)
    own = min(total, total * room.cells * UNEVEN // (100 * room.partitions))
    working = price.working(size, pricing, own)
    return Space(own + working, working)


def _available(room: Room, erases: bool, shared: Disk | None) -> Space:
    """`shared` is the backup's file system, if the storage is on it."""
    use = room.disk
    assert use is not None and use.free is not None and use.used is not None    # it has a size
    free = use.free
    if shared is not None and use.unused is not None:
        # The storage may have reported before the last backup was written.
        free = min(free, shared.free + use.unused)
    total = free // room.tenants
    if erases:
        total += use.used
    if not free:                        # the storage may have to refill its reserve first
        return Space(max(0, total - FREE_SPACE_RESERVE), 0)
    # Half of the reserve may be in the database's unused pages.
    outside = (free - (use.unused or 0)) // room.tenants + FREE_SPACE_RESERVE // 2
    return Space(total, max(0, outside))


def _next_backup(size: Size, new_backup: bool) -> int:
    """Blobs are shared with the earlier backups of the same directory."""
    return size.in_files + size.contents if new_backup else size.in_files


def _shares(room: Room, disk: Disk) -> bool:
    """Return whether a storage is on this file system.  If it cannot say, its size and its free
    space have to agree: two volumes of the same size are common."""
    use = room.disk
    if use is None or use.free is None:
        return False
    if use.file_system and disk.id:
        return bool(use.file_system == disk.id)
    # The storage reports only larger changes.
    difference = abs(use.free - (use.unused or 0) - disk.free)
    tolerance = FREE_SPACE_RESERVE + DISK_USE_STEP * use.free
    return bool(use.size == disk.size and difference <= tolerance)

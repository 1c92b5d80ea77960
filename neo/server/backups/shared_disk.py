"""The room that a backup leaves to the database, if both are on one disk."""
import os
from contextlib import suppress
from typing import NamedTuple

from ...backup.location import InBucket, Location
from ...protocol.limits import MiB

# The reserve is a share of the disk, within limits.
RESERVE_SHARE = .05
LEAST_RESERVE, MOST_RESERVE = 256 * MiB, 2048 * MiB
RESUME = 1.25                   # times that reserve
FASTEST = 2048 * MiB            # bytes that a backup may write in a second
SOONEST, LATEST = .1, 5.0       # seconds between two looks


class Room(NamedTuple):
    free: int
    reserve: int


def reserve_of(size: int) -> int:
    """Return how many bytes of a shared disk of this size the backup leaves free."""
    return int(min(max(size * RESERVE_SHARE, LEAST_RESERVE), MOST_RESERVE))


class SharedDisk:

    def __init__(self, place: Location, volume: str) -> None:
        self._place = place
        self._volume = volume

    def _room(self) -> Room | None:
        """Return None unless the place and the volume share a disk."""
        if isinstance(self._place, InBucket):
            return None
        with suppress(OSError):
            disk = os.statvfs(self._place.path)
            own = os.statvfs(self._volume)
            # Subvolumes and volumes with quotas may have devices of their own.
            is_shared = os.stat(self._place.path).st_dev == os.stat(self._volume).st_dev or (
                disk.f_blocks == own.f_blocks and disk.f_bavail == own.f_bavail)
            if is_shared and own.f_blocks:
                return Room(own.f_bavail * own.f_frsize, reserve_of(own.f_blocks * own.f_frsize))
        return None

    def shortage(self, factor: float = 1) -> int | None:
        """Return the free bytes if the backup must leave them to the database."""
        room = self._room()
        if room is None or room.free >= factor * room.reserve:
            return None
        return room.free

    def time_to_fill(self) -> float:
        """Return for how many seconds the backup can be left alone."""
        room = self._room()
        if room is None:
            return LATEST
        return min(max((room.free - room.reserve) / FASTEST, SOONEST), LATEST)

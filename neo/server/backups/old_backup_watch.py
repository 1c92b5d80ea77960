"""A thread of the backup job that finds the backups which the site has left behind.  Each member
has one, because the status may be asked of any."""
import threading
import time
from contextlib import closing, suppress

from ...backup.access import medium_at
from ...backup.location import Location
from ...backup.retention.removal import files_of
from ...restoring.places.interface import SitePlace
from .backup_place import FAILURES
from .old_backups import OldBackups

# Seconds between two looks, each of which costs a bucket one listing.
FOR_REMOVAL = 600.0             # another member may remove an old backup
FOR_NEW_ONES = 6 * 3600.0       # whatever leaves one behind normally restarts the job too


class OldBackupWatch:

    def __init__(self, place: SitePlace, known: OldBackups) -> None:
        self._place = place
        self._known = known
        self._in_use: Location | None = None

    def follow(self, in_use: Location) -> None:
        """Look now, and from time to time, unless this backup was in use already."""
        if in_use != self._in_use:
            self._in_use = in_use
            threading.Thread(target=self._run, args=[in_use], daemon=True).start()

    def _run(self, in_use: Location) -> None:
        while in_use == self._in_use:
            pause = FOR_REMOVAL
            with suppress(*FAILURES):   # the job itself reports a place that cannot be read
                if not self.look(in_use):
                    pause = FOR_NEW_ONES
            time.sleep(pause)

    def look(self, in_use: Location) -> bool:
        """Return whether there are any.  They do not grow, so each is measured only once."""
        known = self._known.read()
        sizes = {str(location): known.get(str(location)) or self._size(location)
                 for location in self._place.left_behind(in_use)}
        self._known.save(sizes)
        return any(sizes.values())

    def _size(self, location: Location) -> int:
        with closing(medium_at(location, self._place.access.endpoint)) as medium:
            return sum(file.size for file in files_of(medium))

"""The site's own backup: saving the data that a restore replaces, and setting aside the backup of
a lost cluster."""
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from copy import copy

from transaction.interfaces import TransientError
from ZODB.POSException import POSError

from ...backup.access import Access
from ...backup.backup import Backup
from ...backup.location import Location
from ...backup.source.connector import Connector
from ...backup.store.errors import BackupError
from ...backup.store.overlap import refuse_any_blobs
from ...client.exception import NEOStorageError
from ...commands.base.connection import Connection
from ...history.errors import MigrationError, reason, writing
from .. import places
from ..copier import Copier

BUSY = 30.0                     # seconds to wait for a backup that is running
POLL = .2


class SiteBackup:
    """`location` is where the regular backup goes: a directory, or the URL above the
    generations.  One that has lost its backup `stays_empty`: new files would let a mirror erase
    the last copy."""

    def __init__(self, location: Location, copier: Copier, admin: Connection,
                 connect: Connector, stays_empty: bool = False) -> None:
        self.location = location
        self._copier = copier
        self._admin = admin
        self._stays_empty = stays_empty
        self._connect = connect
        self._access = copier.backups.access
        self.place = places.place_at(location, self._access)

    def latest(self) -> Location:
        """Return the site's latest backup, which may be that of a lost cluster."""
        copier = self._copier
        return self.place.latest(copier.console.inform, copier.wanted.may_need_earlier_clusters)

    def contains(self, location: Location) -> bool:
        return str(location).startswith('%s/' % self.location)

    # -- the data that is replaced ----------------------------------------------------------------
    def place_for(self, cluster_id: bytes) -> Location:
        """What a new cluster has instead of the site must not become the site's latest backup."""
        own = self.place.own_backup(self._admin)
        if own is None or self._stays_empty:
            return self.place.for_replaced_data(cluster_id)
        return own

    def save(self, location: Location) -> bool:
        """Back up the cluster, and let nothing expire.  Report a failure, and return False."""
        with suppress(OSError, NEOStorageError), alone(location, self._access):
            pass                        # the backup itself reports these errors
        try:
            self._back_up(location)
        except (MigrationError, POSError, TransientError, OSError) as error:
            self._copier.console.notify(reason(error))
            return False
        return True

    def _back_up(self, location: Location) -> None:
        console = self._copier.console
        connect = copy(self._connect)   # the original keeps asking the restore's own client
        with self._access.opened(location) as directory:
            refuse_any_blobs(directory.medium)
            with writing(str(location)), directory.writing(), closing(Backup(
                    directory, connect, console.progress, console.notify, console.stop,
                    inform=console.inform)) as backup:
                backup.copying.may_lack_blobs = self._copier.options.lost_blobs
                backup.run()
        console.progress.clear()

    # -- the backup of a lost cluster -------------------------------------------------------------
    def is_foreign(self, cluster_id: bytes) -> bool:
        return self.place.is_foreign(cluster_id)

    def set_aside(self, cluster_id: bytes) -> Location | None:
        """Let this cluster be backed up into the site's directory.  Return the place to which the
        backup of another cluster has moved, if there was one."""
        if not (self.place.is_foreign(cluster_id) or self.place.is_moving()):
            return None
        with alone(self.location, self._access):
            return self.place.set_aside(cluster_id)

    def is_being_set_aside(self) -> bool:
        return self.place.is_moving()


@contextmanager
def alone(location: Location, access: Access) -> Iterator[None]:
    """Wait for a backup that is running.  Raise BackupError if it keeps running."""
    until = time.monotonic() + BUSY
    with access.opened(location) as directory, ExitStack() as lock:
        while True:
            try:
                lock.enter_context(directory.alone())
                break
            except BackupError:
                if time.monotonic() > until:
                    raise
            time.sleep(POLL)
        yield

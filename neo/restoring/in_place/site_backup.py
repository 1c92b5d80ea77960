"""The site's own backup: saving the data that a restore replaces, and setting aside the backup of
a lost cluster."""
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from copy import copy

from transaction.interfaces import TransientError
from ZODB.POSException import POSError

from ...backup.backup import Backup
from ...backup.source.connector import Connector
from ...backup.store.errors import BackupError
from ...backup.store.overlap import refuse_any_blobs
from ...client.exception import NEOStorageError
from ...cluster.table.blob_settings import SCHEME
from ...commands.base.connection import Connection
from ...history.errors import MigrationError, reason, writing
from .. import places
from ..copier import Copier
from ..generations import Generations
from ..recovery import Recovery, to_restore

BUSY = 30.0                     # seconds to wait for a backup that is running
POLL = .2


class SiteBackup:
    """`location` is where the regular backup goes: a directory, or the URL above the
    generations."""

    def __init__(self, location: str, copier: Copier, admin: Connection,
                 connect: Connector) -> None:
        self.location = location
        self._copier = copier
        self._admin = admin
        self._connect = connect
        self._access = copier.backups.access
        self._directory = None
        if not location.startswith(SCHEME):
            self._directory = places.SiteDirectory(location, self._access.key_file)

    def latest(self) -> str:
        """Return the site's latest backup, which may be that of a lost cluster."""
        if self._directory:
            return self._directory.latest()
        return to_restore(Generations(self.location), None, self._copier).url

    def contains(self, location: str) -> bool:
        return location.startswith(self.location + '/')

    # -- the data that is replaced ----------------------------------------------------------------
    def place_for(self, cluster_id: bytes) -> str:
        """What a new cluster has instead of the site must not become the site's latest backup."""
        if self._directory:
            if not self._directory.is_foreign(cluster_id):
                return self.location
        else:
            recovery = Recovery(self._admin, Generations(self.location))
            if recovery.own.last or not recovery.awaited():
                return recovery.own.url
        return places.for_replaced_data(self.location, cluster_id)

    def save(self, location: str) -> bool:
        """Back up the cluster, and let nothing expire.  Report a failure, and return False."""
        with suppress(OSError, NEOStorageError), self._alone(location):
            pass                        # the backup itself reports these errors
        try:
            self._back_up(location)
        except (MigrationError, POSError, TransientError, OSError) as error:
            self._copier.console.notify(reason(error))
            return False
        return True

    def _back_up(self, location: str) -> None:
        console = self._copier.console
        connect = copy(self._connect)   # the original keeps asking the restore's own client
        with self._access.opened(location) as directory:
            refuse_any_blobs(directory.medium)
            with writing(location), directory.writing(), closing(Backup(
                    directory, connect, console.progress, console.notify, console.stop,
                    inform=console.inform)) as backup:
                backup.copying.may_lack_blobs = self._copier.options.lost_blobs
                backup.run()
        console.progress.clear()

    @contextmanager
    def _alone(self, location: str) -> Iterator[None]:
        """Wait for the nightly backup.  Raise BackupError if it keeps running."""
        until = time.monotonic() + BUSY
        with self._access.opened(location) as directory, ExitStack() as lock:
            while True:
                try:
                    lock.enter_context(directory.alone())
                    break
                except BackupError:
                    if time.monotonic() > until:
                        raise
                time.sleep(POLL)
            yield

    # -- the backup of a lost cluster -------------------------------------------------------------
    def is_foreign(self, cluster_id: bytes) -> bool:
        return self._directory is not None and self._directory.is_foreign(cluster_id)

    def set_aside(self, cluster_id: bytes) -> str | None:
        """Let this cluster be backed up into the site's directory.  Return the place to which the
        backup of another cluster has moved, if there was one."""
        directory = self._directory
        if directory is None or not (directory.is_foreign(cluster_id) or directory.is_moving()):
            return None
        with self._alone(self.location):
            return directory.set_aside(cluster_id)

    def is_being_set_aside(self) -> bool:
        return self._directory is not None and self._directory.is_moving()

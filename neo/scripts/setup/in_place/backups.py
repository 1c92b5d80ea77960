"""The backups that an in-place restore reads and writes.  None that it has opened expires."""
import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from ....backup.retention.merging import read_merged
from ....backup.store.directory import Directory
from ....backup.store.errors import BackupError
from ....client.exception import NEOStorageError
from ....cluster.table.blob_settings import SCHEME
from ....configuration.conf_syntax import UsageError
from ....protocol.limits import MAX_NAME
from ....setup.backups import places
from ....setup.backups.generations import Generations
from ....setup.backups.recovery import Recovery, to_restore
from ... import neobackup, neoctl
from ...neomigrate import INTERRUPTED

BUSY = 30.0                     # seconds to wait for a backup that is running
POLL = .2


class Backups:
    """`site` is where the nightly backup goes: a directory, or the URL above the generations.
    `file` is the machine's configuration."""

    def __init__(self, site: str, file: str, key_file: str | None) -> None:
        self.site = site
        self._file = file
        self._key_file = key_file
        self.key_option = ['--encryption-key', key_file] if key_file else []
        self._directory = None if site.startswith(SCHEME) else places.SiteDirectory(site, key_file)
        self._locks = ExitStack()
        self._opened: dict[str, Directory] = {}

    def close(self) -> None:
        self._opened.clear()
        self._locks.close()

    def open(self, location: str) -> Directory:
        if not location.startswith((SCHEME, '/')) or len(location.encode()) > MAX_NAME:
            raise UsageError('%s is not an absolute path or a URL of up to %d bytes'
                             % (location, MAX_NAME))
        if location not in self._opened:
            directory = self._locks.enter_context(places.opened(location, self._key_file))
            self._opened[location] = self._locks.enter_context(directory.reading())
            read_merged(directory)
        return self._opened[location]

    def latest(self) -> str:
        """Return the site's latest backup, which may be that of a lost cluster."""
        if self._directory:
            return self._directory.latest()
        assert self._key_file is not None
        return to_restore(Generations(self.site), None, self._key_file).url

    def show(self, location: str) -> None:
        self._neobackup('--list', location)

    def restore(self, location: str, options: list[str]) -> bool:
        return self._neobackup('--restore', location, *options)

    def _neobackup(self, *arguments: str) -> bool:
        """Return whether it has succeeded."""
        handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
        status = neobackup.main([*arguments, '-f', self._file, *self.key_option])
        for number, handler in handlers.items():
            signal.signal(number, handler)
        if status == INTERRUPTED:
            raise KeyboardInterrupt
        return not status

    # -- the data that is replaced ----------------------------------------------------------------
    def save(self, cluster_id: bytes, options: list[str]) -> str | None:
        """Back up the cluster, without --keep.  Return where, or None after a failure."""
        location = self._place_for(cluster_id)
        with suppress(OSError, NEOStorageError), self._alone(location):
            pass                        # the backup itself reports these errors
        has_succeeded = self._neobackup(location, '--background-share', '100', *options)
        if directory := self._opened.get(location):
            directory.refresh()
            read_merged(directory)
        return location if has_succeeded else None

    def _place_for(self, cluster_id: bytes) -> str:
        """What a new cluster has instead of the site must not become the site's latest backup."""
        if self._directory:
            if not self._directory.is_foreign(cluster_id):
                return self.site
        else:
            options = neoctl.parser().parse_args(['-f', self._file])
            recovery = Recovery(options, Generations(self.site))
            if recovery.own.last or not recovery.awaited():
                return recovery.own.url
        return places.for_replaced_data(self.site, cluster_id)

    @contextmanager
    def _alone(self, location: str) -> Iterator[None]:
        """Wait for the nightly backup.  Raise BackupError if it keeps running."""
        until = time.monotonic() + BUSY
        with places.opened(location, self._key_file) as directory, ExitStack() as lock:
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
    def set_aside(self, cluster_id: bytes) -> str | None:
        """Let this cluster be backed up into the site's directory.  Return the place to which the
        backup of another cluster has moved, if there was one."""
        directory = self._directory
        if directory is None or not (directory.is_foreign(cluster_id) or directory.is_moving()):
            return None
        with self._alone(self.site):
            return directory.set_aside(cluster_id)

    def is_being_set_aside(self) -> bool:
        return self._directory is not None and self._directory.is_moving()

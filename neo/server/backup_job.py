"""The child of a neoserver that backs up continuously.

It exits whenever anything changes or fails.  The supervisor starts the next one, which looks at
everything again."""
import os
import signal
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from logging import INFO

from ..cluster.formatting import size_text
from ..history.errors import reason
from ..local.forked import Channel
from ..protocol.limits import MiB
from . import admission
from .memory import release_free_memory
from .own_cluster import OwnCluster
from .settings import Backup
from .site_backup import FAILURES, SiteBackup
from .volume import Volume, chown_advice
from .writer import BEAT, NEXT_BEAT, Record, Standing, Superseded, silence_left

POLL = .1                       # seconds
INTERVAL = 2                    # seconds between two files: their fsyncs delay the database's
STEADY = 5.0                    # seconds of following after which an earlier problem has ended
# The room that a backup leaves to the database on a shared disk: a share of it, within limits.
RESERVE_SHARE = .05
LEAST_RESERVE, MOST_RESERVE = 256 * MiB, 2048 * MiB
RESUME = 1.25                   # times that reserve
PAUSED = ('it is paused, because only %s is free on the disk that it shares with the database.'
          ' Enlarge that disk, or move the backup to another one')

# Runs neobackup on a location, with more options.  Raises FAILURES.
Neobackup = Callable[[str, list[str]], int]


class Stopped(BaseException):
    """SIGTERM has arrived, at a time when nothing needs to be finished."""


def reserve_of(size: int) -> int:
    """Return how many bytes of a shared disk of this size the backup leaves free."""
    return int(min(max(size * RESERVE_SHARE, LEAST_RESERVE), MOST_RESERVE))


class BackupJob:

    def __init__(self, backup: Backup, volume: Volume, channel: Channel, neobackup: Neobackup,
                 log: Callable[[int, str], None]) -> None:
        self._settings = backup
        self._volume = volume
        self._cluster = OwnCluster(str(volume.path))
        self._channel = channel
        self._neobackup = neobackup
        self._log = log
        self._orders = {'may_follow': False, 'is_serving': False}
        self._record: Record | None = None      # the last one that this job has written
        self._has_ended = threading.Event()
        self._is_interrupted = False            # by this job itself, which has reported why

    def run(self) -> int:
        signal.signal(signal.SIGTERM, _raise_stopped)
        backup = self._settings
        try:
            with closing(SiteBackup(backup.place, backup.key_file, str(self._volume.path))) as site:
                self._record = self._become_writer(site)
                self._write(site)
        except (Stopped, Superseded):
            pass
        except FAILURES as error:
            if not self._is_interrupted:
                self._channel.send(problem=self._explained(error))
            return 1
        return 0

    def _explained(self, error: Exception) -> str:
        text = reason(error)
        place = self._settings.place
        if os.path.isdir(place) and not os.access(place, os.R_OK | os.W_OK | os.X_OK):
            if not os.statvfs(place).f_flag & os.ST_RDONLY:
                return 'user %d cannot write to %s: %s' % (os.geteuid(), place, chown_advice(place))
        return text

    def _order(self, name: str) -> bool:
        self._orders.update(self._channel.received())
        return self._orders[name]

    # -- whose backup it is -----------------------------------------------------------------------
    def _become_writer(self, site: SiteBackup) -> Record:
        """Wait for as long as the backup is that of another volume."""
        while True:
            record = site.writer.read()
            standing = site.writer.standing(record)
            is_own = standing is Standing.OWN
            latest = None
            if not is_own or self._volume.awaits_restore:
                latest = site.latest_cluster()
            is_free = latest is None and (not is_own or self._volume.awaits_restore)

            if is_own:
                assert record is not None
                self._channel.send(standing=admission.OWN, is_free=is_free)
                # After a crash, it looks the same as a fresh copy of a volume that is in use.
                doubt = 0 if record.has_stopped else NEXT_BEAT - record.age
                if site.writer.stays(record, doubt):
                    return site.writer.beat(record)
            elif is_free or self._has_lost_record(site, record, latest):
                self._channel.send(standing=admission.OWN, is_free=is_free)
                if site.writer.stays(record, self._doubt(record, is_free)):
                    return site.writer.beat(site.writer.claim(record))
                self._wait_as_stranger(site, record, Standing.FOREIGN)
            else:
                self._wait_as_stranger(site, record, standing)

    def _has_lost_record(self, site: SiteBackup, record: Record | None, latest: str | None) -> bool:
        if record is not None or self._volume.awaits_restore or not site.writer.has_been_writer:
            return False
        return latest == self._cluster.id()[:4].hex()

    def _doubt(self, record: Record | None, is_free: bool) -> float:
        """Return for how many seconds no other writer must show up."""
        if record is None:
            return 0 if is_free else NEXT_BEAT
        return 0 if record.has_stopped else silence_left(record)

    def _wait_as_stranger(self, site: SiteBackup, record: Record | None,
                          standing: Standing) -> None:
        is_outdated = standing is Standing.OUTDATED
        self._channel.send(standing=admission.OUTDATED if is_outdated else admission.FOREIGN,
                           problem='')
        time.sleep(BEAT)
        # It serves regardless, and may have commits by now that nobody else has.  So the next
        # start must not take it for outdated.
        if is_outdated and record and self._order('is_serving'):
            site.writer.forget(record.site)

    # -- as the writer ----------------------------------------------------------------------------
    def _write(self, site: SiteBackup) -> None:
        beating = threading.Thread(target=self._keep_beating, args=(site,), daemon=True)
        beating.start()
        try:
            while not self._order('may_follow'):
                time.sleep(POLL)
            self._wait_for_room()
            location = site.location_for(self._cluster.id())
            self._log(INFO, 'backing up into %s, and keeping %s' % (location, self._settings.keep))
            threading.Thread(target=self._watch_following, daemon=True).start()
            arguments = ['--follow', '--keep', self._settings.keep]
            if not site.is_bucket:
                arguments += ['--interval', str(INTERVAL)]
            self._neobackup(location, arguments)
        finally:
            signal.signal(signal.SIGTERM, signal.SIG_IGN)
            self._has_ended.set()
            beating.join()

    def _keep_beating(self, site: SiteBackup) -> None:
        """The last beat says that this volume has stopped, so that its next job need not wait."""
        has_failed = False
        while True:
            has_ended = self._has_ended.wait(BEAT)
            release_free_memory()
            assert self._record is not None
            try:
                self._record = site.writer.beat(self._record, has_stopped=has_ended)
            except Superseded:
                self._interrupt()
                return
            except FAILURES as error:
                self._channel.send(problem=self._explained(error))
                has_failed = True
            else:
                if has_failed and not has_ended:
                    self._interrupt()   # only the next job can tell that all is well again
            if has_ended:
                return

    def _interrupt(self) -> None:
        if not self._is_interrupted:
            self._is_interrupted = True
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)

    def _shortage(self, factor: float = 1) -> int | None:
        """Return the free bytes if the backup must leave them to the database."""
        place = self._settings.place
        with suppress(OSError):
            disk = os.statvfs(place)
            own = os.statvfs(self._volume.path)
            # Subvolumes and volumes with quotas may have devices of their own.
            is_shared = os.stat(place).st_dev == os.stat(self._volume.path).st_dev or (
                disk.f_blocks == own.f_blocks and disk.f_bavail == own.f_bavail)
            free = own.f_bavail * own.f_frsize
            if is_shared and own.f_blocks and free < factor * reserve_of(
                    own.f_blocks * own.f_frsize):
                return free
        return None

    def _wait_for_room(self) -> None:
        free = self._shortage(RESUME)
        if free is not None:
            self._channel.send(problem=PAUSED % size_text(free))
            while self._shortage(RESUME) is not None:
                time.sleep(POLL)

    def _watch_following(self) -> None:
        steady_at: float | None = time.monotonic() + STEADY
        while not self._has_ended.wait(POLL):
            if (free := self._shortage()) is not None:
                self._channel.send(problem=PAUSED % size_text(free))
                self._interrupt()
                return
            if steady_at and time.monotonic() >= steady_at:
                steady_at = None
                self._channel.send(problem='')


def _raise_stopped(number: int, frame: object) -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    raise Stopped

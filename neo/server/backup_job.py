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
from .backup_place import FAILURES, BackupPlace
from .memory import release_free_memory
from .own_cluster import OwnCluster
from .own_requests import follow_request, logging_console
from .settings import Backup
from .volume import Volume, chown_advice
from .writer import BEAT, NEXT_BEAT, SKEW, Record, Standing, Superseded, silence_left

POLL = .1                       # seconds
STEADY = 5.0                    # seconds of following after which an earlier problem has ended
# The room that a backup leaves to the database on a shared disk: a share of it, within limits.
RESERVE_SHARE = .05
LEAST_RESERVE, MOST_RESERVE = 256 * MiB, 2048 * MiB
RESUME = 1.25                   # times that reserve
PAUSED = ('it is paused, because only %s is free on the disk that it shares with the database.'
          ' Enlarge that disk, or move the backup to another one')


class Stopped(BaseException):
    """SIGTERM has arrived, at a time when nothing needs to be finished."""


def reserve_of(size: int) -> int:
    """Return how many bytes of a shared disk of this size the backup leaves free."""
    return int(min(max(size * RESERVE_SHARE, LEAST_RESERVE), MOST_RESERVE))


class BackupJob:

    def __init__(self, backup: Backup, volume: Volume, channel: Channel,
                 log: Callable[[int, str], None]) -> None:
        self._settings = backup
        self._volume = volume
        self._cluster = OwnCluster(str(volume.path))
        self._channel = channel
        self._log = log
        self._orders = {'may_follow': False, 'is_serving': False}
        self._record: Record | None = None      # the last one that this job has written
        self._has_ended = threading.Event()
        self._is_interrupted = False            # by this job itself, which has reported why

    def run(self) -> int:
        signal.signal(signal.SIGTERM, _raise_stopped)
        backup = self._settings
        try:
            site = BackupPlace(backup.place, backup.key_file, str(self._volume.path))
            with closing(site):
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
    def _become_writer(self, site: BackupPlace) -> Record:
        """Wait for as long as the backup is that of another volume."""
        writer = site.writer
        while True:
            record = writer.read()
            standing = writer.standing(record)
            if record and standing is Standing.OWN:
                self._report_own(site)
                if writer.stays(record, _doubt_after_crash(record, site.backups.is_bucket)):
                    return writer.beat(record)
            elif standing is not Standing.OUTDATED and self._may_claim(site, record):
                return writer.beat(writer.claim(record))
            else:
                self._wait_as_stranger(site, standing)

    def _report_own(self, site: BackupPlace) -> None:
        is_free = has_site = False
        if self._volume.awaits_restore:
            latest = site.latest_cluster()
            is_free = latest is None
            # Somebody may have put the files of the site back.
            has_site = not is_free and latest == self._cluster.complete_site(BEAT)
        self._channel.send(standing=admission.OWN, is_free=is_free, has_site=has_site)

    def _may_claim(self, site: BackupPlace, record: Record | None) -> bool:
        """A place without a site is free, and so is this volume's own that has lost its record.  In
        both cases, no other writer must show up."""
        latest = site.latest_cluster()
        if latest is None:
            doubt = silence_left(record) if record and not record.has_stopped else 0
            if not site.writer.stays(record, doubt):
                return False
            self._channel.send(standing=admission.OWN, is_free=True)
            return True
        if record is not None or self._volume.awaits_restore or not site.writer.has_been_writer:
            return False
        self._channel.send(standing=admission.OWN)
        return latest == self._cluster.id()[:4].hex() and site.writer.stays(record, NEXT_BEAT)

    def _wait_as_stranger(self, site: BackupPlace, standing: Standing) -> None:
        is_outdated = standing is Standing.OUTDATED
        self._channel.send(standing=admission.OUTDATED if is_outdated else admission.FOREIGN,
                           problem='')
        time.sleep(BEAT)
        if self._order('is_serving'):
            site.writer.forget_if_outdated()

    # -- as the writer ----------------------------------------------------------------------------
    def _write(self, site: BackupPlace) -> None:
        beating = threading.Thread(target=self._keep_beating, args=(site,), daemon=True)
        beating.start()
        try:
            while not self._order('may_follow'):
                time.sleep(POLL)
            self._wait_for_room()
            location = self._own_location(site)
            self._log(INFO, 'backing up into %s, and keeping %s' % (location, self._settings.keep))
            threading.Thread(target=self._watch_following, daemon=True).start()
            request = follow_request(self._settings, location, self._cluster.conf)
            request.run(logging_console(self._log))
        finally:
            signal.signal(signal.SIGTERM, signal.SIG_IGN)
            self._has_ended.set()
            beating.join()

    def _own_location(self, site: BackupPlace) -> str:
        """An interrupted takeover may have left the backup of another cluster as the latest."""
        cluster_id = self._cluster.id()
        while not site.backups.may_continue(cluster_id):
            self._channel.send(standing=admission.FOREIGN, problem='')
            time.sleep(BEAT)
        return site.backups.location_for(cluster_id)

    def _keep_beating(self, site: BackupPlace) -> None:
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


def _doubt_after_crash(record: Record, is_bucket: bool) -> float:
    """Return for how many seconds to watch the record.  A writer that has crashed looks like a
    fresh copy of one that is alive."""
    if record.has_stopped or record.age > SKEW:
        return 0
    return NEXT_BEAT if is_bucket else NEXT_BEAT - record.age   # a store has its own clock


def _raise_stopped(number: int, frame: object) -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    raise Stopped

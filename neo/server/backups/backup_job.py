"""The child of a neoserver that backs up continuously.

It exits whenever anything changes or fails.  The supervisor starts the next one, which looks at
everything again."""
import os
import select
import signal
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import replace
from logging import INFO, WARNING

from ...backup.backup import CHORES
from ...backup.jobs.backing_up import BackupRequest
from ...backup.location import InBucket, InDirectory
from ...backup.store.errors import BackupError, Busy
from ...cluster.formatting import size_text
from ...history.errors import reason
from ...local.forked import Channel
from ...protocol.types import TurnRequest
from ..own_cluster import OwnCluster
from ..settings import Backup
from ..volume import Volume, chown_advice
from .backup_place import FAILURES, BackupPlace
from .candidacy import Candidacy
from .heartbeat import Heartbeat
from .own_requests import follow_request, logging_console
from .right_to_write import Record
from .shared_disk import RESUME, SharedDisk
from .writer import Superseded

STEADY = 5.0                    # seconds of following after which an earlier problem has ended
PAUSED = ('it is paused, because only %s is free on the disk that it shares with the database.'
          ' Enlarge that disk, or move the backup to another one')


class Stopped(BaseException):
    """SIGTERM has arrived, at a time when nothing needs to be finished."""


class BackupJob:

    _candidacy: Candidacy               # these exist while `run` has the place open
    _heartbeat: Heartbeat

    def __init__(self, backup: Backup, volume: Volume, channel: Channel,
                 log: Callable[[int, str], None]) -> None:
        self._settings = backup
        self._volume = volume
        self._cluster = OwnCluster(str(volume.path))
        self._disk = SharedDisk(backup.place, str(volume.path))
        self._channel = channel
        self._log = log
        self._has_ended = threading.Event()
        self._has_failed_beat = False
        self._is_interrupted = False            # by this job itself, which has reported why

    def run(self) -> int:
        signal.signal(signal.SIGTERM, _raise_stopped)
        backup = self._settings
        try:
            site = BackupPlace(backup.place, backup.key_file, str(self._volume.path))
            with closing(site):
                self._run_at(site)
        except (Stopped, Superseded):
            pass
        except FAILURES as error:
            if self._is_interrupted:
                return 0
            place = backup.place
            is_missing = isinstance(place, InDirectory) and not os.path.lexists(place.path)
            self._channel.send(problem=self._explained(error), is_missing=is_missing)
            return 1
        return 0

    def _run_at(self, site: BackupPlace) -> None:
        self._candidacy = Candidacy(site, self._volume, self._cluster, self._channel)
        try:
            self._write(site, self._candidacy.become_writer())
        except FAILURES:
            # Another member may reach the place, or have the right key.
            with suppress(*FAILURES):
                key = site.writer.key_of_turn(self._candidacy.lookout.record)
                site.writer.claims.ask(key, TurnRequest.RELEASE)
            raise

    def _explained(self, error: Exception) -> str:
        text = reason(error)
        if isinstance(error, Busy):
            return text + '. If it is the previous writer of this cluster, it stops by itself'
        if isinstance(self._settings.place, InBucket):
            return text
        place = self._settings.place.path
        if os.path.isdir(place) and not os.access(place, os.R_OK | os.W_OK | os.X_OK):
            if not os.statvfs(place).f_flag & os.ST_RDONLY:
                return 'user %d cannot write to %s: %s' % (os.geteuid(), place, chown_advice(place))
        return text

    # -- as the writer ----------------------------------------------------------------------------
    def _write(self, site: BackupPlace, record: Record) -> None:
        self._channel.send(is_settled=True)
        self._candidacy.report_directory(record)
        self._heartbeat = Heartbeat(site.writer, record, on_superseded=self._interrupt,
                                    on_beat=self._has_beaten)
        with self._heartbeat:
            try:
                self._wait_for_order()
                self._wait_for_room()
                self._follow()
            finally:
                signal.signal(signal.SIGTERM, signal.SIG_IGN)
                self._has_ended.set()

    def _wait_for_order(self) -> None:
        """A new volume has the right to write before it has the site."""
        while not self._channel.received().get('may_follow'):
            select.select([self._channel.socket], [], [])

    def _follow(self) -> None:
        location = self._candidacy.lookout.location
        self._log(INFO, 'backing up into %s, and keeping %s' % (location, self._settings.keep))
        threading.Thread(target=self._watch_following, daemon=True).start()
        self._request().run(logging_console(self._log))

    def _request(self) -> BackupRequest:
        request = follow_request(self._settings, self._candidacy.lookout.location,
                                 self._cluster.conf)
        return replace(request, watch=self._watch_files)

    def _watch_files(self, has_backup: bool) -> None:
        lookout = self._candidacy.lookout
        if has_backup:
            lookout.remember_backup(self._heartbeat.record)
            # Until the request has replaced this handler, a stop would end it without saving.
            if signal.getsignal(signal.SIGTERM) is not _raise_stopped:
                self._candidacy.unsaved.end()
        elif lookout.has_seen_backup(self._heartbeat.record):
            self._is_interrupted = True         # the next job reports it
            raise BackupError('the files in %s have vanished' % lookout.location)

    def _has_beaten(self, error: Exception | None) -> None:
        if error is not None:
            self._channel.send(problem=self._explained(error))
            self._has_failed_beat = True
        elif self._has_failed_beat:
            self._interrupt()           # only the next job can tell that all is well again

    def _interrupt(self) -> None:
        if not self._is_interrupted:
            self._is_interrupted = True
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)

    def _wait_for_room(self) -> None:
        expire_at = 0.0
        while (free := self._disk.shortage(RESUME)) is not None:
            if not expire_at:           # once: each new figure would be logged
                self._channel.send(problem=PAUSED % size_text(free))
                self._candidacy.unsaved.end()
            if time.monotonic() >= expire_at:
                self._expire()
                expire_at = time.monotonic() + CHORES
            time.sleep(1)

    def _expire(self) -> None:
        """The backup may have filled the disk itself."""
        console = logging_console(self._log)
        try:
            replace(self._request(), only_expires=True).run(console)
        except FAILURES as error:
            if not (console.stop() or self._is_interrupted):
                self._log(WARNING, 'cannot expire the backup: ' + reason(error))
        finally:
            signal.signal(signal.SIGTERM, _raise_stopped)       # the request has replaced that
        if console.stop() or self._is_interrupted:
            raise Stopped

    def _watch_following(self) -> None:
        steady_at: float | None = time.monotonic() + STEADY
        while not self._has_ended.wait(self._disk.time_to_fill()):
            if (free := self._disk.shortage()) is not None:
                self._channel.send(problem=PAUSED % size_text(free))
                self._interrupt()
                return
            if steady_at and time.monotonic() >= steady_at:
                steady_at = None
                self._channel.send(problem='')


def last_saved(backup: Backup, directory: str) -> int:
    """Return the last tid that a restore would bring back.  Raises FAILURES."""
    with closing(BackupPlace(backup.place, backup.key_file, directory)) as site:
        if site.latest_cluster() is None:
            raise BackupError('no backup is in %s' % backup.place)
        with site.backups.access.opened(site.backups.latest()) as files:
            files.inspect()
            if files.current is None:
                raise BackupError('no complete backup is in %s' % backup.place)
            return files.current.latest()


def _raise_stopped(number: int, frame: object) -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    raise Stopped

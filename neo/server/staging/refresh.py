"""Copying the backup of production into a staging copy: at its first start, and for `neoctl
restore`.  Nothing is written to that backup, so production may remove files meanwhile."""
import os
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from itertools import count

from ...backup.access import Access
from ...backup.location import InDirectory, Location
from ...backup.store.errors import BackupError, Damaged, NotEncrypted
from ...cli.identity import applications_of
from ...copying.backup.source import BackupSource
from ...history.errors import MigrationError
from ...restoring.advice import offer_text
from ...restoring.catalog import Point
from ...restoring.copier import Copier
from ...restoring.dialog import Confirm, RestoreDialog
from ...restoring.in_place.cluster_checks import wait_for_applications
from ...restoring.overview import listing
from ...restoring.places import place_at
from ...restoring.procedure import execute, plan
from ...restoring.request import RestoreRequest
from ...restoring.resolve import Offer
from ...restoring.targets import ClusterTarget
from ..backups.admission import with_file
from ..backups.backup_place import FAILURES
from ..settings import Origin

NOT_ENCRYPTED = 'the backup in %s is not encrypted: remove NEO_ENCRYPTION_KEY'
NO_DIRECTORY = 'there is no directory %s: check its name, and that its disk is mounted'
STARTING_AGAIN = 'production has merged or expired files of its backup meanwhile: continuing'
UNVERIFIED = ('production changes its backup too often to verify it first. If it turns out to be'
              ' damaged, this copy stays closed until a restore succeeds')
# A copy resumes where it has stopped.  A verification begins again, and with a large backup,
# production would overtake each one.
VERIFICATIONS = 2


class Overtaken(MigrationError):
    """The backup has lost files while it was read, so a failure may say nothing about it."""


def refresh(request: RestoreRequest, origin: Origin, conf: str, confirm: Confirm,
            neoctl: str = 'neoctl', on_open: Callable[[], None] = lambda: None) -> None:
    """Replace the data of the cluster that `conf` describes.  `on_open` is called once the backup
    is known to have the wanted state.  Raises FAILURES, KeyboardInterrupt, and what `confirm`
    raises."""
    options = replace(request.options, refresh=True, dry_run=request.is_preview)
    for number in count(1):
        attempt = Attempt(replace(request, options=options), origin, conf, confirm, neoctl)
        with closing(attempt):
            try:
                attempt.run(on_open)
                return
            except Overtaken:
                attempt.show(STARTING_AGAIN)
                if options.verifies_first and number == VERIFICATIONS:
                    attempt.show(UNVERIFIED)
                    options = replace(options, verifies_first=False)


class Attempt(RestoreDialog):
    """It reads the files that the backup had at its start."""

    def __init__(self, request: RestoreRequest, origin: Origin, conf: str, confirm: Confirm,
                 neoctl: str) -> None:
        access = Access(origin.key_file, is_read_only=True)
        super().__init__(request, conf, origin.place, access, confirm)
        self._neoctl = neoctl
        self._console = replace(self._console, confirm=self._ask)
        self._copier = _Copier(request, self._backups, self, self._console)

    def run(self, on_open: Callable[[], None]) -> None:
        try:
            self._refresh(on_open)
        except NotEncrypted:
            raise BackupError(NOT_ENCRYPTED % self._location) from None
        except FAILURES as error:
            if self._console.stop():    # the copy takes Ctrl-C, and fails between two batches
                raise KeyboardInterrupt from None
            if self._backups.have_lost_files():
                raise Overtaken from error
            raise

    def _refresh(self, on_open: Callable[[], None]) -> None:
        location = self._backup_to_read()
        self._backups.directory(location)
        if self._backups.have_lost_files():     # otherwise, they would be reported as damaged
            raise Overtaken
        if self._request.is_preview:
            for line in listing(self._backups, location, time.time(), True):
                self.show(line)
        point = self._copier.choose(location)
        if isinstance(point, Offer):
            raise BackupError(offer_text(point))
        on_open()
        if not self._request.is_preview:
            self._wait_for_applications()
        target = ClusterTarget(self._copier, self._connect)
        self.show(execute(plan(point, target), consent=lambda _: None).result)

    def _backup_to_read(self) -> Location:
        """The setting names the place of the site, or one of its backups."""
        location = self._request.source or self._location
        if isinstance(location, InDirectory) and not os.path.exists(location.path):
            raise BackupError(NO_DIRECTORY % location)
        place = place_at(location, self._backups.access)
        if place.newest() is None:
            return location
        return place.latest(self.show, self._request.wanted.may_need_earlier_clusters)

    def _wait_for_applications(self) -> None:
        if applications := applications_of(self._admin.describe()):
            if self._request.wait:
                self.show('stop the applications now (%s). Waiting for that'
                          % ', '.join(applications))
            wait_for_applications(self._admin, self._request.wait)

    def _ask(self, cluster: str, text: str) -> None:
        loss, _, about = text.partition('\n')
        self._confirm(loss, about)

    def show(self, line: str) -> None:
        super().show(with_file(line, self._neoctl))

    def restoring(self, location: str, branch: int, tid: int | None = None,
                  state_only: bool = False) -> str:
        return with_file(super().restoring(location, branch, tid, state_only), self._neoctl)


class _Copier(Copier):

    def incomplete(self, error: Damaged, point: Point, source: BackupSource,
                   how_to_empty: str = '') -> BackupError:
        """The advice for real damage reads the whole backup."""
        if self.backups.have_lost_files():
            return error
        return super().incomplete(error, point, source, how_to_empty)

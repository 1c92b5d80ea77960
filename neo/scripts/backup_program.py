"""The requests of neobackup, its output and its exit status."""
import logging
import os
import sys
from argparse import Namespace
from collections.abc import Callable
from functools import partial

from transaction.interfaces import TransientError
from zc.lockfile import LockError
from ZODB.POSException import POSError

from ..backup.access import Access
from ..backup.jobs.backing_up import BackupRequest
from ..backup.jobs.checking import CheckRequest
from ..backup.jobs.comparing import ComparisonRequest
from ..backup.jobs.deciding import DecisionRequest
from ..backup.jobs.expiring import ExpiryRequest
from ..backup.jobs.request import JobRequest
from ..backup.location import Location
from ..backup.source.connector import Connector
from ..backup.store.errors import BackupError
from ..cli.confirmation import Declined, guard
from ..cli.console import Console, Stop
from ..cli.progress import Progress
from ..client.exception import OutcomeUnknown
from ..cluster.formatting import printable
from ..copying.patience import IF_DAMAGED, SEE_LOGS, GaveUp, Patience
from ..disk import precreate_as_owner
from ..history.errors import Interrupted, MigrationError, reason
from ..local import control
from ..protocol.types import Bucket
from ..restoring.list_job import ListRequest
from ..restoring.site_requests import for_site, is_current
from ..runtime.system import journal
from ..runtime.system.logs import configure_command
from ..runtime.system.output import declare_result
from ..server.backups.manual_jobs import ServerBackup, check_may_change, run_in_pause, server_backup
from .arguments import keep_private
from .backup_options import (COMPARE, DECISION, EXPIRE_WITH_CLUSTER, NEEDS_KEEP, connector_of,
                             show_config, time_to_keep)
from .neomigrate import INTERRUPTED

NAMED_FLAGS = 'expire', 'full', 'make-default', 'trust-clock'


def is_service() -> bool:
    """Nobody watches a service, so a countdown would only delay it."""
    return journal.is_journal(sys.stderr) or os.getenv('SUPERVISOR_PROCESS_NAME') == 'neobackup'


class BackupProgram:
    """`options` and each `job` are those of `backup_options.parse`."""

    def __init__(self, options: Namespace) -> None:
        self.options = options
        self.connect: Connector = connector_of(options)
        self.access = Access(options.encryption_key,
                             options.bucket.endpoint if options.bucket else '')
        self.moved: tuple[Bucket, ...] = (options.blob_bucket,) if options.blob_bucket else ()
        self.progress = Progress(sys.stderr)
        self.stop = Stop()
        self._patience = Patience(self.progress)
        self.console = Console('neobackup', self.progress, self.stop, self.notify, self.inform,
                               self.unavailable, partial(guard, options))

    def exit_status(self, job: str, work: Callable[[], int]) -> int:
        """Set up the log, do the work, and print why it has failed."""
        options = self.options
        if job == '--list' or options.dry_run:
            declare_result()
        keep_private()
        try:
            if options.check_config:
                return show_config(options)
            self._open_log()
            return work()
        except (GaveUp, OutcomeUnknown) as error:
            text = reason(error)
            if options.restore and options.object is None:
                text = 'the restore has not finished: %s. %s. %s' % (text, SEE_LOGS, IF_DAMAGED)
            self.notify(text, logging.ERROR)
            return 1
        except (MigrationError, POSError, TransientError, LockError, OSError, ValueError,
                Declined) as error:
            self.notify('the FileStorage is in use: ' * isinstance(error, LockError)
                        + options.settings.explained(reason(error)), logging.ERROR)
            return INTERRUPTED if self.stop.asked else 1
        except KeyboardInterrupt:
            return INTERRUPTED

    def _open_log(self) -> None:
        options = self.options
        precreate_as_owner(options.logfile)
        handler = (logging.FileHandler(options.logfile, errors='backslashreplace')
                   if options.logfile else journal.Handler(sys.stderr))
        configure_command(handler, logging.INFO if options.verbose else logging.WARNING)

    # -- requests ---------------------------------------------------------------------------------
    def run_job(self, job: str, location: Location) -> int:
        """Run any job but a restore.  The location may also be the place of a site."""
        options = self.options
        volume = control.directory_of(options.file)
        server = None
        if job not in ('--list', '--check', COMPARE):
            server = server_backup(volume, location, self.access)
        if server:
            self._complete_from(server)
        if options.trust_clock and options.keep is None:
            raise BackupError(NEEDS_KEEP)

        request = for_site(self._request(job, location), self.console, is_site=bool(server))
        if not request.changes_backup:
            return request.run(self.console)
        check_may_change(request, volume)
        if server is None or not is_current(request.location, server.place, self.access):
            return request.run(self.console)
        if options.follow:
            raise BackupError('neoserver already backs up into %s continuously: omit --follow'
                              % server.place)
        return run_in_pause(request, server, self._command(), self.console, options.yes)

    def _complete_from(self, server: ServerBackup) -> None:
        options = self.options
        if self.access.key_file is None:
            self.access = self.access._replace(key_file=server.key_file)
        if options.trust_clock and options.keep is None:
            options.keep = time_to_keep(server.keep)

    def _command(self) -> str:
        """Return how the status of the server names this command."""
        flags = [flag for flag in NAMED_FLAGS if getattr(self.options, flag.replace('-', '_'))]
        return ' --'.join(['neobackup', *flags])

    def _request(self, job: str, location: Location) -> JobRequest:
        options = self.options
        if job == '--list':
            return ListRequest(location, self.access)
        if job == '--check':
            return CheckRequest(location, self.access, self.moved)
        if job == COMPARE:
            return ComparisonRequest(location, self.access, self.connect, options.branch,
                                     self._share, self.moved)
        if job == DECISION:
            return DecisionRequest(location, self.access, options.branch,
                                   may_reject_successors=options.yes)
        if options.expire:
            connect = self.connect if job == EXPIRE_WITH_CLUSTER else None
            return ExpiryRequest(location, self.access, options.keep, connect,
                                 trusts_clock=options.trust_clock, dry_run=options.dry_run,
                                 may_lack_blobs=options.lost_blobs)
        return self._backup_request(location)

    def _backup_request(self, location: Location) -> BackupRequest:
        options = self.options
        references_blobs = None
        if options.reference_blobs or options.include_blobs:
            references_blobs = options.reference_blobs
        return BackupRequest(
            location, self.access, self.connect, follow=options.follow, interval=options.interval,
            keep=options.keep, confirms_expiry=not (options.yes or options.follow or is_service()),
            trusts_clock=options.trust_clock, dry_run=options.dry_run, full=options.full,
            makes_default=options.make_default, share=self._share,
            references_blobs=references_blobs, may_lack_blobs=options.lost_blobs)

    @property
    def _share(self) -> float | None:
        percent: int | None = self.options.background_share
        return None if percent is None else percent / 100

    # -- output -----------------------------------------------------------------------------------
    def notify(self, text: str, level: int = logging.WARNING) -> None:
        self.progress.clear()
        journal.report('neobackup: %s' % printable(text), level)

    def inform(self, text: str) -> None:
        self.notify(text, logging.INFO)

    def unavailable(self, error: Exception) -> None:
        if self.stop():
            raise Interrupted
        if self.options.restore:
            self._patience.check(error)
        self.notify('trying again: %s' % reason(error))

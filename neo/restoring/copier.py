"""Running the copy job for a point in time, and saying what it has left out."""
from collections.abc import Callable
from dataclasses import replace

from ..backup.location import Location
from ..backup.store.errors import BackupError, Damaged
from ..backup.verifying import report
from ..cli.console import Console
from ..cluster.formatting import count, printable
from ..cluster.ids import tid_text
from ..cluster.table.policies import PLACEHOLDERS
from ..copying.backup.blob_search import BlobSearch
from ..copying.backup.bucket_search import BucketSearch
from ..copying.backup.facts import facts_at
from ..copying.backup.source import BackupSource
from ..copying.backup.verification import Verification
from ..copying.endpoints import Destination
from ..copying.job import Job
from ..copying.report import LIST_LOST_BLOBS, Preview, Report
from .advice import Adviser, Commands
from .backups import Backups
from .catalog import Point
from .request import RestoreRequest
from .resolve import Offer, Request, Resolution, resolve


class Copier:
    """Everything of a restore that does not depend on its target."""

    def __init__(self, request: RestoreRequest, backups: Backups, commands: Commands,
                 console: Console) -> None:
        self.request = request
        self.wanted = request.wanted
        self.options = request.options
        self.backups = backups
        self.console = console
        self.adviser = Adviser(request.wanted, backups, commands, console)
        # The newest backup, by those that it has led to.
        self._successors: dict[Location, Location] = {}
        self._verifications: dict[Location, Verification] = {}

    def resolution(self, location: Location, request: Request) -> Resolution:
        with_earlier = request.may_need_earlier_clusters
        found = resolve(request, self.backups.catalog(location, with_earlier))
        if isinstance(found, Point) and found.backup.location != location:
            self._successors[found.backup.location] = location
            # Only now are its merged files read, so that their originals can stand in for them.
            self.backups.directory(found.backup.location)
            return resolve(request, self.backups.catalog(location, with_earlier))
        return found

    def choose(self, location: Location) -> Point | Offer:
        """Resolve the request in this backup, and those before it.  Raises BackupError."""
        return self.adviser.accepted(self.resolution(location, self.wanted), location)

    def blob_search(self, location: Location) -> BlobSearch:
        buckets = BucketSearch(self.backups.referenced(location), self.console.notify,
                               self.request.lost_stores)
        return BlobSearch(self.backups.directory(location), buckets, self.options.lost_blobs,
                          self.options.standby)

    def verification(self, location: Location) -> Verification:
        """It remembers what it has read, so a second plan reads only the new files."""
        if location not in self._verifications:
            self._verifications[location] = Verification(
                self.backups.directory(location), self.blob_search(location),
                self.console.progress, self.console.notify)
        return self._verifications[location]

    def source(self, point: Point, blobs: BlobSearch | None = None, kept: int = 0) -> BackupSource:
        """Return the point as a source, for a target that has it up to the transaction `kept`."""
        location = point.backup.location
        source = BackupSource(self.backups.directory(location), point.branch, point.tid,
                              self.wanted == Request(), blobs or self.blob_search(location),
                              replace(self.options, kept=kept), self.console)
        if location in self._successors:
            newest = self.backups.directory(self._successors[location])
            if newest.current:
                source.later_settings = facts_at(newest, newest.current, 0)
        return source

    def copy(self, point: Point, kept: int, destination: Callable[[BackupSource], Destination],
             how_to_empty: str = '') -> str:
        """Copy and verify, and return the result in one line.  Raises MigrationError."""
        source = self.source(point, kept=kept)
        for warning in report.lost_settings(source.directory):
            self.console.notify(warning)
        try:
            outcome = Job(source, destination(source), self.console).run()
        except Damaged as error:
            raise self.incomplete(error, point, source, how_to_empty)
        if isinstance(outcome, Preview):
            return printable(outcome.text)
        return self._report(outcome, source)

    def incomplete(self, error: Damaged, point: Point, source: BackupSource,
                   how_to_empty: str = '') -> BackupError:
        """Return the error of a restore that has met a damaged file of transactions."""
        advice, intact = self.adviser.latest_intact(point.backup.location)
        if intact and source.reached and how_to_empty:
            branch, tid = intact
            if source.reached > tid or branch.number != point.branch.number:
                advice += '. First ' + how_to_empty
        return BackupError('the restore is incomplete: %s. %s' % (error, advice))

    def report_losses(self, source: BackupSource, name: str) -> str:
        """List all losses, and return what the last line has to add."""
        for text in source.left_behind():
            self.console.notify(text)
        if source.blobs.lost:
            self.console.notify('%s has %s without a file: that data is lost'
                                % (name, count(len(source.blobs.lost), 'blob')))
        return source.exception()

    def _report(self, done: Report, source: BackupSource) -> str:
        notify = self.console.notify
        for tid, lost in sorted(done.shortened.items()):
            notify('%s cannot keep all metadata of transaction %#018x: %s'
                   % (done.target, tid, lost))
        for dropped in done.dropped:
            notify('%s does not keep %s' % (done.target, dropped))
        source.blobs.add_earlier_losses()
        exception = self.report_losses(source, done.target)
        if source.blobs.lost and done.is_target_a_cluster:
            notify(LIST_LOST_BLOBS)
        if source.branch.has_placeholders and self.options.history:
            notify(PLACEHOLDERS)

        outcome = 'has the incomplete data' if done.is_incomplete else 'is restored and compared'
        amount = count(done.transactions, 'transaction')
        if source.plan.kept:
            amount += ' added'
        contents = done.state or '%s, up to %s' % (amount, tid_text(done.last))
        return '%s %s%s: %s' % (printable(done.target), outcome, exception, contents)

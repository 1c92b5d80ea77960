"""`neobackup --restore`: choosing the point and the target, and reporting the outcome."""
import argparse
import sys
import tempfile
from collections.abc import Callable
from contextlib import closing
from functools import partial

from ..backup.retention.merging import read_merged
from ..backup.source.source import BackupClient
from ..backup.store.branches import Branch, candidates
from ..backup.store.directory import Directory
from ..backup.store.errors import AfterLastCommit, BackupError, Damaged, DamagedContent
from ..backup.store.file_format import LOST_RECORD
from ..backup.verifying import report
from ..backup.verifying.referenced import ReferencedBlobs
from ..cli.confirmation import guard, is_terminal
from ..cli.identity import outline
from ..cli.progress import Progress
from ..cluster.formatting import count, printable
from ..cluster.ids import tid_text
from ..cluster.table.policies import PLACEHOLDERS
from ..copying.backup.blob_search import BlobSearch
from ..copying.backup.bucket_search import BucketSearch
from ..copying.backup.choice import Undecided, choose_point
from ..copying.backup.intact_points import latest_intact
from ..copying.backup.objects import ObjectRestore
from ..copying.backup.source import BackupSource
from ..copying.cluster.restored import RestoredCluster
from ..copying.cluster.standby import Standby
from ..copying.console import Console, Stop
from ..copying.endpoints import Destination, Target
from ..copying.filestorage.target import RestoredFile
from ..copying.job import Job
from ..copying.plan import Plan
from ..copying.report import LIST_LOST_BLOBS, Preview, Report
from ..history.errors import Interrupted, reason
from ..protocol.types import MAX_TID
from .backup_forks import question
from .backup_options import with_options, with_point


class RestoreJob:
    """`connect(read_only)` opens a client.  `notify` prints a warning, `inform` a routine line."""

    def __init__(self, options: argparse.Namespace, connect: Callable[..., BackupClient],
                 progress: Progress, stop: Stop, notify: Callable[[str], None],
                 inform: Callable[[str], None]) -> None:
        self.options, self.connect, self.progress, self.stop = options, connect, progress, stop
        self.notify, self.inform = notify, inform
        self.console = Console('neobackup', progress, stop, notify, inform, self.unavailable,
                               partial(guard, options))
        self.plan = Plan(history=not options.no_history, blobs=not options.no_blobs,
                         refresh=options.refresh, dry_run=options.dry_run, standby=options.standby,
                         lost_blobs=options.lost_blobs, compress=options.compress)

    def run(self, directory: Directory, referenced: ReferencedBlobs) -> int:
        options = self.options
        branch, point = self.choose(directory)
        for warning in report.lost_settings(directory):
            self.notify(warning)
        source = self.source_at(directory, branch, point, self.blob_search(directory, referenced))
        try:
            if options.object is None:
                self.restore(source)
            else:
                self.restore_object(source)
        except Damaged as error:
            raise BackupError('the restore is incomplete: %s. %s' % (
                error, self.latest_intact(directory, branch, source.reached)))
        return 0

    def blob_search(self, directory: Directory, referenced: ReferencedBlobs) -> BlobSearch:
        options = self.options
        buckets = BucketSearch(referenced, self.notify, options.lost_store or ())
        return BlobSearch(directory, buckets, options.lost_blobs, options.standby)

    def source_at(self, directory: Directory, branch: Branch, point: int,
                  blobs: BlobSearch) -> BackupSource:
        is_default = not (self.options.at or self.options.branch)
        return BackupSource(directory, branch, point, is_default, blobs, self.plan, self.console)

    def choose(self, directory: Directory) -> tuple[Branch, int]:
        options = self.options
        read_merged(directory)
        try:
            branch, point = choose_point(directory, options.at, options.branch)
        except AfterLastCommit as offer:
            # For a script, the refusal may be the only sign that the backup is stale.
            if options.yes or options.dry_run or not is_terminal():
                raise
            guard(options, offer.branch.files[-1].cluster, str(offer),
                  'Restore that transaction instead?')
            return offer.branch, offer.point
        except Undecided:
            for line in question(directory, options, self.advice_for):
                print(printable(line), file=sys.stderr)
            raise
        except BackupError as error:
            if not any(it.problem for it in candidates(directory.branches, options.branch)):
                raise
            raise BackupError('%s. %s' % (error, self.latest_intact(directory)))
        if options.at and point < options.at[0]:
            self.inform('the backup has no commit between %s and the requested time'
                        % tid_text(point))
        return branch, point

    def advice_for(self, branch: int) -> str:
        arguments = with_options(self.options.words, {'--branch': str(branch)})
        return 'To restore this branch, run `neobackup %s`' % arguments

    def latest_intact(self, directory: Directory, begun: Branch | None = None,
                      reached: int = 0) -> str:
        """Return the advice for a damaged or missing file of transactions.  The restore of the
        branch `begun` has written up to the tid `reached`."""
        options = self.options
        self.inform('the backup is damaged: reading it to find the latest intact point')
        branches = candidates(directory.branches, options.branch)
        found = latest_intact(directory, branches, options.at[1] if options.at else MAX_TID)
        if found is None:
            return 'No earlier point is intact: --check names the files to replace'
        branch, point = found
        advice = 'The latest intact point is %s. To restore it, run `neobackup %s`' % (
            tid_text(point), with_point(options.words, point, branch.number))
        if reached > point or reached and branch is not begun:
            advice += ('. First remove the FileStorage and its blobs' if options.to_filestorage else
                       '. First empty the cluster with `neoctl truncate 0x0`')
        return advice

    def unavailable(self, error: Exception) -> None:
        if self.stop():
            raise Interrupted
        self.notify('trying again: %s' % reason(error))

    # -- a whole database -------------------------------------------------------------------------
    def restore(self, source: BackupSource) -> None:
        outcome = Job(source, self.destination(source), self.console).run()
        if isinstance(outcome, Preview):
            print(printable(outcome.text))
            return
        self.print_report(outcome, source)
        if self.plan.standby:
            print('it is now a read-only standby of cluster %s. `neoctl print summary` shows how it'
                  ' catches up' % printable(source.branch.files[-1].cluster))
        if self.options.no_blobs and self.options.blob_dir:
            print('its blob directory is %s' % printable(self.options.blob_dir))
        if source.branch.has_placeholders and self.plan.history:
            self.notify(PLACEHOLDERS)

    def destination(self, source: BackupSource) -> Destination:
        path = self.options.to_filestorage
        blob_dir = self.options.blob_dir
        if path is None:
            return Destination(partial(self.open_cluster, source), None, is_cluster=True)
        return Destination(partial(RestoredFile, path, blob_dir, self.console), path,
                           takes_blobs=blob_dir is not None)

    def open_cluster(self, source: BackupSource, spool: str) -> Target:
        client = self.connect(read_only=False)
        if self.plan.standby:
            return Standby(client, self.options.masters, self.console, spool, source)
        return RestoredCluster(client, self.options.masters, self.console, spool)

    def print_report(self, done: Report, source: BackupSource) -> None:
        for tid, lost in sorted(done.shortened.items()):
            self.notify('%s cannot keep all metadata of transaction %#018x: %s' % (
                done.target, tid, lost))
        for dropped in done.dropped:
            self.notify('%s does not keep %s' % (done.target, dropped))
        outcome = 'has the incomplete data' if done.is_incomplete else 'is restored and compared'
        contents = done.state or '%s, up to %s' % (count(done.transactions, 'transaction'),
                                                   tid_text(done.last))
        exception = self.report_losses(source, done.target)
        if source.blobs.lost and done.is_target_a_cluster:
            self.notify(LIST_LOST_BLOBS)
        print('%s %s%s: %s' % (printable(done.target), outcome, exception, contents))

    def report_losses(self, source: BackupSource, name: str) -> str:
        """List all losses, and return what the last line has to add."""
        for text in source.left_behind():
            self.notify(text)
        if source.blobs.lost:
            self.notify('%s has %s without a file: that data is lost'
                        % (name, count(len(source.blobs.lost), 'blob')))
        return source.exception()

    # -- one object -------------------------------------------------------------------------------
    def restore_object(self, source: BackupSource) -> None:
        if gap := source.gap():
            self.notify(gap.warning)
        while True:
            try:
                with tempfile.TemporaryDirectory(prefix='neobackup-') as spool:
                    return self.restore_object_once(source, spool)
            except DamagedContent as error:
                source.recover(error)

    def restore_object_once(self, source: BackupSource, spool: str) -> None:
        branch, point = source.branch, source.point
        cluster = self.connect(read_only=self.options.dry_run)
        with closing(cluster.storage):
            cluster.read_state()              # before the long part
            self.progress.start('reading', 0, None, False)
            restore = ObjectRestore(source.directory, branch, point, cluster, spool,
                                    lambda done: self.progress.update(done, done), source.blobs)
            restore.plan(self.options.object)
            self.progress.clear()
            serials = dict.fromkeys(restore.lost, 0)
            serials.update({oid: wanted.tid for oid, wanted in restore.wanted.items()})
            source.accept_losses([loss for loss in branch.losses(point) if loss.kind == LOST_RECORD
                                  and loss.tid > serials.get(loss.oid, MAX_TID)])
            for number, wanted in restore.wanted.items():
                print('%#x  %s  %s, as of %s' % (
                    number, printable(wanted.class_name or '?'),
                    'replaced' if wanted.exists else 'recreated', tid_text(wanted.tid)))
            for number in restore.lost:
                self.notify('object %#x is referenced, but did not exist then either' % number)
            objects = count(len(restore.wanted), 'object')
            if self.options.dry_run:
                result = '%s would be restored' % objects
            else:
                if restore.wanted[self.options.object].exists:
                    _, size = cluster.storage.internals.measure()
                    about = outline(cluster.masters, size, cluster.read_state().last)
                    guard(self.options, cluster.name, 'object %#x would be overwritten from a'
                          ' backup of cluster %s\n%s'
                          % (self.options.object, branch.files[0].cluster, about))
                result = '%s restored by transaction %s' % (objects, tid_text(restore.commit()))
            print(result + self.report_losses(source, 'this restore'))

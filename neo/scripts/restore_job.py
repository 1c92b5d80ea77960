"""`neobackup --restore`: choosing the kind of restore, and reporting its outcome."""
import argparse
import errno
import os
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from copy import copy
from functools import partial
from typing import Any

from ..backup.restoring.blob_search import BlobSearch
from ..backup.restoring.bucket_search import BucketSearch
from ..backup.restoring.choice import Undecided, choose_point
from ..backup.restoring.intact_points import latest_intact
from ..backup.restoring.into_cluster import ClusterRestore
from ..backup.restoring.objects import ObjectRestore
from ..backup.restoring.restore import BackupSide, ClusterSide, FileSide, Restore
from ..backup.restoring.seeding import Seeding
from ..backup.restoring.without_history import BackupHistory, StateRestore
from ..backup.retention.merging import read_merged
from ..backup.source.source import Source
from ..backup.store.branches import Branch, candidates
from ..backup.store.directory import Directory
from ..backup.store.errors import BackupError, Damaged, DamagedContent
from ..backup.store.file_format import LOST_BLOB, LOST_METADATA, LOST_RECORD, Loss
from ..backup.store.overlap import refuse_blobs_of_cluster
from ..backup.verifying import report
from ..backup.verifying.referenced import ReferencedBlobs
from ..client.exception import BucketRefused
from ..cluster.formatting import count, printable
from ..cluster.ids import tid_text
from ..cluster.table.blob_settings import copy_notice
from ..cluster.table.incomplete import ACCEPT
from ..cluster.table.policies import PLACEHOLDERS
from ..copying.migration import Interrupted
from ..copying.progress import Progress
from ..copying.sides import reason
from ..copying.without_history import check_has_history
from ..disk import make_directories
from ..procedures.confirmation import guard
from ..procedures.identity import outline
from ..protocol.types import MAX_TID
from .backup_forks import question
from .backup_options import with_options, with_point
from .neomigrate import Stop, writing
from .refresh import Refresh, check_direction


class RestoreJob:
    """`connect(read_only)` opens a client.  `notify` prints a warning, `inform` a routine line."""

    blobs: BlobSearch                   # during `run`

    def __init__(self, options: argparse.Namespace, connect: Callable[..., Source],
                 progress: Progress, stop: Stop, notify: Callable[[str], None],
                 inform: Callable[[str], None]) -> None:
        self.options, self.connect, self.progress, self.stop = options, connect, progress, stop
        self.notify, self.inform = notify, inform
        self._refresh = Refresh(options, progress, stop, notify)
        self._reached = 0               # the last tid that a restore has written before a failure
        self._losses: list[Loss] = []   # except for those of `blobs`

    def run(self, directory: Directory, referenced: ReferencedBlobs) -> int:
        options = self.options
        read_merged(directory)
        try:
            branch, point = choose_point(directory, options.at, options.branch)
        except Undecided:
            for line in question(directory, options, self.advice_for):
                print(printable(line), file=sys.stderr)
            raise
        except BackupError as error:
            if not any(it.problem for it in candidates(directory.branches, options.branch)):
                raise
            raise BackupError('%s. %s' % (error, self.latest_intact(directory)))
        for warning in report.lost_settings(directory):
            self.notify(warning)
        buckets = BucketSearch(referenced, self.notify, options.lost_store or ())
        self.blobs = BlobSearch(directory, buckets, options.lost_blobs, options.standby)
        if branch.is_incomplete_at(point):
            text = "the cluster's data was incomplete when this point was backed up"
            if options.standby:
                raise BackupError(text + ': seed the standby from another one')
            if options.refresh:
                raise BackupError(text + ': refresh from another one')
            self.notify(text)
        return self._refresh.run(partial(self.restore_with_retries, directory, branch, point))

    def advice_for(self, branch: int) -> str:
        arguments = with_options(self.options.words, {'--branch': str(branch)})
        return 'To restore this branch, run `neobackup %s`' % arguments

    def restore_with_retries(self, directory: Directory, branch: Branch, point: int) -> int:
        restore = self.restore if self.options.object is None else self.restore_object
        while True:
            try:
                with tempfile.TemporaryDirectory(prefix='neobackup-') as spool:
                    return restore(directory, branch, point, spool)
            except DamagedContent as error:
                if not self.blobs.can_retry(error):
                    raise BackupError('the restore is incomplete: %s' % error)
                self.notify('%s. Looking for another copy' % error)
            except Damaged as error:
                raise BackupError('the restore is incomplete: %s. %s' % (
                    error, self.latest_intact(directory, branch)))

    def latest_intact(self, directory: Directory, begun: Branch | None = None) -> str:
        """Return the advice for a damaged or missing file of transactions."""
        options = self.options
        self.inform('the backup is damaged: reading it to find the latest intact point')
        branches = candidates(directory.branches, options.branch)
        found = latest_intact(directory, branches, options.at[1] if options.at else MAX_TID)
        if found is None:
            return 'No earlier point is intact: --check names the files to replace'
        branch, point = found
        advice = 'The latest intact point is %s. To restore it, run `neobackup %s`' % (
            tid_text(point), with_point(options.words, point, branch.number))
        if self._reached > point or self._reached and branch is not begun:
            advice += ('. First remove the FileStorage and its blobs' if options.to_filestorage else
                       '. First empty the cluster with `neoctl truncate 0x0`')
        return advice

    def accept_losses(self, losses: list[Loss]) -> None:
        """Refuse to restore without what the backup has left out, unless the operator agrees."""
        self._losses = [loss for loss in losses if loss.kind != LOST_BLOB]
        if self.options.standby:
            for loss in losses:
                if loss.kind != LOST_METADATA:
                    raise BackupError(
                        'the backup lacks %s, and a standby must be an exact copy. Replace or'
                        ' delete the object, pack, and make a backup with --full' % (loss,))
        elif self._losses and not self.options.lost_blobs:
            raise BackupError('the backup lacks %s, which the cluster had lost; --list shows all'
                              ' losses. Use --lost-blobs to restore all the rest'
                              % (self._losses[0],))

    def report_losses(self, name: str) -> str:
        """List all losses, and return what the last line has to add."""
        for loss in self._losses:
            self.notify('lost: %s: the cluster had no intact copy' % (loss,))
        of_blobs = self.report_lost_blobs(name)
        if self._losses:
            return ', except for the lost data that is listed above'
        return of_blobs

    def report_lost_blobs(self, name: str) -> str:
        """List the lost blobs, and return what the last line has to add."""
        for text in self.blobs.warnings():
            self.notify(text)
        if not self.blobs.lost:
            return ''
        lost = count(len(self.blobs.lost), 'blob')
        self.notify('%s has %s without a file: that data is lost' % (name, lost))
        return ', except for the lost data of %s' % lost

    def restore(self, directory: Directory, branch: Branch, point: int, spool: str) -> int:
        self.accept_losses(branch.losses(point))
        source = BackupSide(directory, branch, point, spool, self.blobs.available)
        again = '--at %#018x --branch %d' % (point, branch.number)
        history = BackupHistory(directory, branch, point, spool, not self.options.no_blobs,
                                self.blobs.available)
        with self.destination(directory, branch, source, spool) as destination:
            if self.options.refresh:
                self.blobs.forget()
                needed = history if self.options.no_history else copy(source)
                if not self._refresh.prepare(needed, branch.files[0].cluster_id, destination):
                    return 0
            elif not self.options.to_filestorage:
                ends = [other.files[-1] for other in directory.branches
                        if other.files and other.copy == branch.copy]
                check_direction(ends[-1].history, ends[-1].facts, destination)
            if not self.options.no_blobs:
                self.blobs.begin(branch, point, destination, not self.options.no_history)
            self.inform('restoring %s from branch %d' % (tid_text(point), branch.number))
            is_incomplete = branch.is_incomplete_at(point)
            is_default = not (self.options.at or self.options.branch)
            if is_incomplete:
                if isinstance(destination, ClusterSide):
                    destination.stays_incomplete = True
                    self.notify('the restore will count as unfinished. ' + ACCEPT)
            elif directory.ends_incomplete:
                self.notify('later backups have incomplete data: --list shows them')
            elif len(directory.branches) > 1 and is_default and len(directory.sides) == 1:
                self.notify('that is the newest of %d branches: --list shows the others'
                         % len(directory.branches))
            if not (self.options.no_blobs or self.options.standby) and (notice := copy_notice(
                    source.facts().policies, destination.facts().policies, destination.name)):
                self.notify(notice)
            was_empty = not destination.last_tid()       # never advise removing other data
            self.stop.listen()
            restore: Any = Restore(source, destination, self.progress, self.stop)
            if self.options.no_history:
                restore = StateRestore(history, spool, destination, self.progress, self.stop,
                                       self.options.compress)
            else:
                check_has_history(source, destination, history.first_from)
                if self.options.standby:
                    restore = Seeding(source, branch, destination, self.progress, self.stop,
                                      self.notify)
                elif not self.options.to_filestorage:
                    restore = ClusterRestore(source, destination, self.progress, self.stop,
                                             self.options.compress)
            try:
                restore.restore()
            except Interrupted:
                raise BackupError('interrupted: %s is incomplete. To resume, run the command with'
                                  ' %s' % (destination.name, again))
            except Damaged:
                if (was_empty or self._reached) and not self.options.refresh:
                    self._reached = destination.last_tid()
                raise
            for text in () if self.options.standby else report.suspensions(destination.facts()):
                self.notify(text)
        for tid, lost in sorted(destination.shortened.items()):
            self.notify('%s cannot keep all metadata of transaction %#018x: %s' % (
                destination.name, tid, lost))
        for dropped in restore.dropped:
            self.notify('%s does not keep %s' % (destination.name, dropped))
        outcome = 'has the incomplete data' if is_incomplete else 'is restored and compared'
        print('%s %s%s: %s' % (
            printable(destination.name), outcome, self.report_losses(destination.name),
            restore.description() if self.options.no_history else
            '%s, up to %s' % (count(restore.total, 'transaction'), tid_text(restore.last))))
        if self.options.standby:
            print('it is now a read-only standby of cluster %s. `neoctl print summary` shows how it'
                  ' catches up' % printable(restore.upstream.cluster))
        if self.options.no_blobs and self.options.blob_dir:
            print('its blob directory is %s' % printable(self.options.blob_dir))
        if branch.has_placeholders and not self.options.no_history:
            self.notify(PLACEHOLDERS)
        return 0

    @contextmanager
    def destination(self, directory: Directory, branch: Branch, source: BackupSide,
                    spool: str) -> Iterator[Any]:
        path, blob_dir = self.options.to_filestorage, self.options.blob_dir
        with ExitStack() as stack:
            if path is not None:
                if source.has_blobs and blob_dir is None:
                    raise BackupError('the backup has blobs: specify a directory with --blob-dir')
                stack.enter_context(writing(path))
                make_directories(os.path.dirname(os.path.abspath(path)))
                yield stack.enter_context(closing(FileSide(path, blob_dir, spool)))
                return
            cluster = self.connect(read_only=False)
            side = stack.enter_context(closing(ClusterSide(cluster, spool, self.unavailable)))
            state, file = cluster.read_state(), branch.files[0]
            refuse_blobs_of_cluster(directory.medium, state.buckets)
            if state.cluster_id == file.cluster_id and not self.options.refresh:
                # Half of a restore must not be taken for the last backup.
                if state.history == file.history:
                    text = ('%s is not empty: branch %d is the backup of its current data. For a'
                            ' copy, name another cluster' % (side.name, branch.number))
                    if not (self.options.standby or self.options.no_blobs):
                        text += ('. To resume a restore, give its --branch. To erase all data of'
                                 ' %s, run `neoctl truncate 0x0` there' % side.name)
                    raise BackupError(text)
                try:
                    stack.enter_context(directory.alone())
                except BucketRefused:   # read-only credentials
                    pass
                except OSError as error:
                    if error.errno not in (errno.EROFS, errno.EACCES, errno.EPERM):
                        raise
            yield side

    def unavailable(self, error: Exception) -> None:
        if self.stop():
            raise Interrupted
        self.notify('trying again: %s' % reason(error))

    def restore_object(self, directory: Directory, branch: Branch, point: int, spool: str) -> int:
        cluster = self.connect(read_only=self.options.dry_run)
        with closing(cluster.storage):
            cluster.read_state()              # before the long part
            self.progress.start('reading', 0, None, False)
            restore = ObjectRestore(directory, branch, point, cluster, spool,
                                    lambda done: self.progress.update(done, done), self.blobs)
            restore.plan(self.options.object)
            self.progress.clear()
            serials = dict.fromkeys(restore.lost, 0)
            serials.update({oid: wanted.tid for oid, wanted in restore.wanted.items()})
            self.accept_losses([loss for loss in branch.losses(point) if loss.kind == LOST_RECORD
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
            print(result + self.report_losses('this restore'))
        return 0

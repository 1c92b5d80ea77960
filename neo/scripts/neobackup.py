"""neobackup: back up a NEO cluster into a directory or a bucket, and restore any point in time."""
import argparse
import logging
import os
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path

from transaction.interfaces import TransientError
from zc.lockfile import LockError
from ZODB.POSException import POSError

from ..backup.backup import AFTER_REFUSAL, LAST_FILE, Backup
from ..backup.medium.bucket import BucketMedium
from ..backup.medium.coordination import LeaseLost
from ..backup.medium.interface import Medium
from ..backup.medium.local import LocalMedium
from ..backup.retention.clock import ClockGuard
from ..backup.retention.expiry import expire, state_of_backup
from ..backup.retention.preview import Preview, expiring
from ..backup.saving.appending import Copying
from ..backup.saving.machines import hosts_of, is_same_place
from ..backup.saving.ownership import check_owner
from ..backup.source.source import BackupClient, State
from ..backup.store.branches import Branch, choose
from ..backup.store.directory import Directory
from ..backup.store.errors import BackupError
from ..backup.store.keys import key_for
from ..backup.store.overlap import refuse_any_blobs
from ..backup.verifying import checking, report
from ..backup.verifying.comparison import Comparison
from ..backup.verifying.referenced import ReferencedBlobs
from ..cli.confirmation import Declined, guard, is_terminal
from ..cli.progress import MB, Progress
from ..client.exception import ClusterRefused, ClusterUnavailable, NEOStorageError, RequestRefused
from ..cluster.durations import period_words
from ..cluster.formatting import count, printable
from ..cluster.ids import tid_text
from ..cluster.monitoring.health import NEEDS_RESTORE, WHY_DIVERGED
from ..copying.console import Console, Stop
from ..copying.errors import writing
from ..disk import precreate_as_owner
from ..history.errors import Interrupted, MigrationError, reason
from ..local import control
from ..restoring.advice import offer_text
from ..restoring.backups import Backups, described, warnings
from ..restoring.catalog import Point
from ..restoring.copier import Copier
from ..restoring.decision import decide
from ..restoring.one_object import restore_object
from ..restoring.overview import overview
from ..restoring.places import Access, SiteDirectory
from ..restoring.procedure import Target, execute, plan
from ..restoring.resolve import Offer, Request
from ..restoring.targets import ClusterTarget, FileTarget
from ..runtime.system import journal
from ..runtime.system.output import declare_result, program
from ..server.backup_place import check_may_write, check_mounted
from .arguments import keep_private
from .backup_options import (COMPARE, DECISION, EXPIRE_WITH_CLUSTER, RestoreCommands, connector_of,
                             copy_options, oid, parse, parser, show_config, time_to_keep)
from .neomigrate import INTERRUPTED

__all__ = ['Command', 'main', 'oid', 'parse', 'parser', 'time_to_keep']

GRACE = 2.0                     # seconds in which a backup can finish its file after a signal


def is_service() -> bool:
    """Nobody watches the installed job.  Its unit cannot have -y, which NEO 2.3 would refuse."""
    return journal.is_journal(sys.stderr) or os.getenv('SUPERVISOR_PROCESS_NAME') == 'neobackup'


class Command:

    medium: Medium                      # during `run`
    referenced: ReferencedBlobs         # while a directory is being read

    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        self.progress, self.stop = Progress(sys.stderr), Stop()
        self.share = options.background_share and options.background_share / 100
        self.connect = connector_of(options)
        self.console = Console('neobackup', self.progress, self.stop, self.notify, self.inform,
                               self.unavailable, partial(guard, options))

    def run(self, job: str) -> int:
        if self.options.restore:
            return self.restore()
        bucket = self.options.bucket
        self.medium = BucketMedium(bucket) if bucket else LocalMedium(self.options.directory)
        self.medium.coordination.notify, self.medium.coordination.stop = self.notify, self.stop
        with closing(self.medium):
            return self.run_job(job)

    def run_job(self, job: str) -> int:
        if job not in ('--list', '--check', COMPARE) and not self.options.dry_run:
            check_mounted(self.options.directory)
            self.refuse_other_writer()
        if job == COMPARE:
            return self.check_with_cluster()
        if job == 'a backup' and not self.options.dry_run:
            return self.write()
        directory = self.directory()
        if job == DECISION:
            return decide(directory, self.options.branch, self.options.yes)
        if self.options.expire:
            return self.expire(directory, job == EXPIRE_WITH_CLUSTER)
        if job == 'a backup':
            self.refuse_other_cluster(directory)
        with self.reading(directory):
            if job in ('--list', '--check'):
                return self.show(directory)
            return self.preview(directory, self.own_state(directory))

    def refuse_other_writer(self) -> None:
        """Beside a neoserver, neither the addresses nor the cluster id tell a copy from its
        original."""
        options = self.options
        if volume := control.directory_of(options.file):
            check_may_write(options.directory, options.endpoint or '', volume)

    def directory(self) -> Directory:
        key = self.options.encryption_key
        return Directory(self.medium, None if key is None else key_for(self.medium, key))

    @contextmanager
    def reading(self, directory: Directory) -> Iterator[None]:
        with directory.reading(), closing(self.referenced_blobs(directory)) as self.referenced:
            for warning in warnings(directory):
                self.notify(warning)
            yield

    def referenced_blobs(self, directory: Directory) -> ReferencedBlobs:
        moved = self.options.blob_bucket
        return ReferencedBlobs(directory, [moved] if moved else [], self.connect.state)

    def notify(self, text: str, level: int = logging.WARNING) -> None:
        self.progress.clear()
        journal.report('neobackup: %s' % printable(text), level)

    def inform(self, text: str) -> None:
        self.notify(text, logging.INFO)

    def unavailable(self, error: Exception) -> None:
        if self.stop():
            raise Interrupted
        self.notify('trying again: %s' % reason(error))

    def backups(self) -> Backups:
        options = self.options
        access = Access(options.encryption_key, options.bucket.endpoint if options.bucket else '')
        moved = [options.blob_bucket] if options.blob_bucket else []
        return Backups(access, self.console, moved, self.connect.state)

    @contextmanager
    def closed_on_stop(self, backup: Backup) -> Iterator[None]:
        """Close the client soon after a signal: the backup may be waiting for the cluster."""
        saves_rest = bool(self.options.interval or self.options.follow and self.medium.is_remote)
        done, grace = threading.Event(), GRACE + LAST_FILE * saves_rest

        def watch() -> None:
            while not done.wait(.2):
                if self.stop() and not done.wait(grace):
                    backup.close()

        watcher = threading.Thread(target=watch, name='neobackup stop', daemon=True)
        watcher.start()
        try:
            yield
        finally:
            done.set()
            watcher.join()

    def own_state(self, directory: Directory) -> State:
        """Return the state of the cluster, unless this is the backup of another one."""
        source = self.connect()
        with closing(source.storage):
            return Copying(directory, source, self.notify, self.stop).read_state()

    def refuse_other_cluster(self, directory: Directory) -> None:
        """Call this before taking a lock: in a bucket, even that writes."""
        if self.medium.is_remote:
            directory.inspect()
            if directory.branches or directory.claims:
                self.own_state(directory)

    # -- the jobs ---------------------------------------------------------------------------------
    def restore(self) -> int:
        options = self.options
        with closing(self.backups()) as backups:
            copier = Copier(Request(options.at, options.branch), copy_options(options), backups,
                            RestoreCommands(options), self.console, options.lost_store or ())
            point = self.point_to_restore(copier)
            if options.object is not None:
                print(restore_object(copier, point, options.object, self.connect))
                return 0
            target: Target = ClusterTarget(copier, self.connect)
            if options.to_filestorage is not None:
                target = FileTarget(copier, options.to_filestorage, options.blob_dir)
            # These targets have no risk to accept.  A refresh has the guard of the copy job.
            print(execute(plan(point, target), consent=lambda _: None).result)
        if options.standby:
            print('it is now a read-only standby of cluster %s. `neoctl print summary` shows how it'
                  ' catches up' % printable(point.branch.files[-1].cluster))
        if options.no_blobs and options.blob_dir and not options.dry_run:
            print('its blob directory is %s' % printable(options.blob_dir))
        return 0

    def point_to_restore(self, copier: Copier) -> Point:
        options = self.options
        location = options.directory
        if options.at and not options.bucket:
            location = SiteDirectory(location, options.encryption_key).latest()
        chosen = copier.choose(location)
        if isinstance(chosen, Offer):
            # For a script, the refusal may be the only sign that the backup is stale.
            if options.yes or options.dry_run or not is_terminal():
                raise BackupError(offer_text(chosen))
            guard(options, chosen.point.branch.files[-1].cluster, offer_text(chosen),
                  'Restore that transaction instead?')
            return chosen.point
        if Path(chosen.backup.location) != Path(options.directory):
            self.inform('that state is in the backup of an earlier cluster, %s'
                        % chosen.backup.location)
        if options.at and chosen.tid < options.at[0]:
            self.inform('the site had no commit between %s and the requested time'
                        % tid_text(chosen.tid))
        return chosen

    def write(self) -> int:
        """Back up as the only writer.  --follow starts again if it loses that right."""
        while not self.stop():
            try:
                directory = self.directory()
                self.refuse_other_cluster(directory)
                refuse_any_blobs(self.medium)
                with writing(directory.path), directory.writing():
                    return self.back_up(directory)
            except Interrupted:
                break
            except (LeaseLost, TransientError, ClusterRefused) as error:
                if not (self.options.follow and self.medium.is_remote):
                    raise
                self.notify('trying again: %s' % reason(error))
                time.sleep(AFTER_REFUSAL)
        raise BackupError('stopped while waiting for %s: the last commits may not be saved'
                          % self.medium.path)

    def back_up(self, directory: Directory) -> int:
        options = self.options
        with closing(Backup(directory, self.connect, self.progress, self.notify, self.stop,
                            options.keep, options.full, self.share, self.inform,
                            options.trust_clock)
                     ) as backup, self.closed_on_stop(backup):
            if options.keep and not (options.yes or options.follow or is_service()):
                self.guard_expiry(directory, backup.copying.read_state())
            self.stop.listen()
            backup.copying.may_lack_blobs = options.lost_blobs
            backup.copying.makes_default = options.make_default
            if not directory.branches:
                self.inform('starting a new backup in %s' % directory.path)
            if options.reference_blobs or options.include_blobs:
                backup.copying.read_state()     # it refuses the directory of another cluster
                backup.copying.pinning.choose(options.reference_blobs)
            if options.follow:
                self.inform('following cluster %s until Ctrl-C or SIGTERM' % options.cluster)
                try:
                    backup.follow(options.interval)
                finally:                # `write` may start again, and these count only once
                    options.full = backup.chores.owes_full_backup
                    options.trust_clock = backup.chores.trusts_clock
                current = directory.current
                last = current and (current.incomplete_after or current.last)
                self.inform('stopped. %s' % ('%s is complete up to %s'
                                          % (directory.path, tid_text(last))
                                          if last else 'No backup was completed'))
                return 0
            try:
                state = backup.run()
            except Interrupted:
                raise BackupError('interrupted. To resume, run the same command')
            if len(directory.sides) > 1:
                self.explain_fork(backup.copying, state)
        self.progress.clear()
        for line in report.accepted_losses(directory):
            self.inform(line)
        subject = 'the incomplete data of cluster' if state.incomplete else 'cluster'
        print('%s has %s %s up to %s: %s added, %.1f MB' % (
            printable(directory.path), subject, printable(options.cluster), tid_text(state.last),
            count(backup.copying.copied, 'transaction'), backup.copying.written / MB)
            if state.last else 'cluster %s is empty: nothing to back up' % options.cluster)
        return 0

    def explain_fork(self, copying: Copying, state: State) -> None:
        if copying.is_diverged(state) and (branch := copying.own_branch(state)):
            self.notify('this cluster is saved in branch %d, which is NOT the default%s. %s'
                        % (branch.number, '. --full was ignored' * self.options.full,
                           NEEDS_RESTORE))

    def expire(self, directory: Directory, has_cluster: bool) -> int:
        keep, is_preview = self.options.keep, self.options.dry_run
        if has_cluster:
            directory.inspect()
            self.own_state(directory)
        with writing(directory.path), directory.reading() if is_preview else directory.expiring():
            if has_cluster:
                state = self.state_for_expiry(directory)
            else:
                state = state_of_backup(directory, keep)
            if not is_preview and self.guard_expiry(directory, state) and has_cluster:
                state = self.state_for_expiry(directory)
            awaits_decision = directory.undecided or directory.unconfirmed
            if is_preview or state.incomplete or directory.ends_incomplete or awaits_decision:
                return self.preview(directory, state)
            self.stop.listen()
            try:
                clock = ClockGuard(directory, keep, self.options.trust_clock)
                expire(directory, state, keep, clock, self.inform, self.stop)
            except Interrupted:
                raise BackupError('interrupted. To resume, run the same command')
            oldest = min([first for branch in directory.branches for first, _ in branch.spans()],
                         default=0)
        print('%s keeps the points from %s' % (printable(directory.path), tid_text(oldest)))
        return 0

    def state_for_expiry(self, directory: Directory) -> State:
        """Refuse a cluster of another side: its tids and timelines say nothing about the default.
        Count only the commits that are known to be production's."""
        source = self.connect()
        with closing(source.storage):
            copying = Copying(directory, source, self.notify, self.stop)
            state = copying.read_state()
            if copying.is_rejected(state):
                raise BackupError('nothing expires: this cluster is on a rejected branch. Name the'
                                  ' cluster of the default branch, or none')
            if state.incomplete or directory.undecided:
                return state            # nothing expires, and `objection` says why
            if copying.is_diverged(state):
                raise BackupError('nothing expires: this cluster does not continue the backup. It'
                                  ' may be a clone, or have old disks. If it is production, a clone'
                                  ' has written to the backup: back up production, and see --list')
            current = directory.current
            if current and current.last < state.last and not is_same_place(
                    current, hosts_of(source)):
                self.notify('it is unknown whether this cluster is production or a clone: its hosts'
                            ' are not known to be those of the last backup. Its later commits do'
                            ' not count for the expiry until they are backed up')
                return state._replace(last=current.last)
            return state

    def guard_expiry(self, directory: Directory, state: State) -> bool:
        """Return whether anything expires.  Raises Declined."""
        keep = self.options.keep
        lost = expiring(directory, state, keep)
        if not lost or not directory.may_remove or self.objection(directory, state):
            return False
        assert directory.any_file is not None
        guard(self.options, directory.any_file.cluster, 'keeping %s removes %s from %s' % (
            period_words(keep), ', '.join(lost), directory.path))
        return True

    def objection(self, directory: Directory, state: State) -> str | None:
        """Return why nothing may expire."""
        if state.incomplete or directory.ends_incomplete:
            return 'nothing expires until the cluster has all of its data, and is backed up'
        if directory.undecided:
            return 'nothing expires until you decide between the diverged branches: see --list'
        if directory.unconfirmed:
            return report.doubt(directory)
        clock = ClockGuard(directory, self.options.keep, self.options.trust_clock)
        return clock.objection(state.time)

    def preview(self, directory: Directory, state: State) -> int:
        keep = self.options.keep
        objection = self.objection(directory, state)
        for line in [objection] if objection else Preview(directory, state, keep).lines():
            print(line, flush=True)
        return 0

    def show(self, directory: Directory) -> int:
        if self.options.check:
            of_blobs = checking.read_all(directory, self.progress)
        else:
            of_blobs = checking.find_missing(directory, directory.contents.marked())
        print(*map(printable, [*report.lines(directory, time.time()), *self.referenced.lines()]),
              sep='\n', flush=True)
        if self.options.list:
            self.show_times(directory)
        problems = report.problems(directory) + of_blobs
        if self.options.check:
            problems += self.referenced.check(self.progress)
        if directory.current is None:
            problems.append('no backup was completed')
        for problem in problems:
            self.notify(problem)
        if directory.damaged or any(branch.problem for branch in directory.branches):
            self.notify('replace these files from another copy, or %s'
                        % report.other_remedy(directory))
        if self.options.check and not problems:
            print('nothing is damaged in %s' % count(len(directory.intact), 'file'))
        return 1 if problems else 0

    def show_times(self, directory: Directory) -> None:
        location = self.options.directory
        with closing(self.backups()) as backups:
            catalog = [*backups.earlier(location, directory), described(location, directory)]
            for line in overview(catalog):
                print(line, flush=True)

    def check_with_cluster(self) -> int:
        directory = Directory(self.medium)      # to report an unusable key file
        try:
            directory = self.directory()
            self.refuse_other_cluster(directory)
            with self.reading(directory):
                status = self.compare(directory)
        except (ClusterUnavailable, ClusterRefused):
            raise                       # that says nothing about the backup
        except Exception:
            self.report_check(directory, passed=False)
            raise
        self.report_check(directory, passed=True)
        return status

    def report_check(self, directory: Directory, passed: bool) -> None:
        """Raise or end the cluster's alert.  An empty cluster needs no backup yet."""
        if directory.any_file and directory.any_file.cluster != self.options.cluster:
            return                      # a wrong -f says nothing about that cluster's backup
        is_missing = not any(branch.complete or branch.problem for branch in directory.branches)
        try:
            source = self.connect()
            with closing(source.storage):
                if directory.branches or source.read_state().last:
                    source.report_check(directory.medium, passed, is_missing)
        except NEOStorageError as error:
            if not (passed and isinstance(error, RequestRefused)):  # older releases have no alert
                self.notify('this check could not be reported to the cluster: %s' % reason(error))

    def own_branch(self, directory: Directory, source: BackupClient) -> int | None:
        """Return the branch with the cluster's present data, unless that is the default."""
        copying, state = Copying(directory, source, self.notify, self.stop), source.read_state()
        own = copying.own_branch(state) if len(directory.sides) > 1 else None
        if own and own.is_rejected:
            raise BackupError('this cluster is saved in a rejected branch, so a restore would'
                              ' return other data. To compare it anyway, add --branch %d'
                              % own.number)
        if own and own.is_diverged:
            return own.number
        newest = directory.branches[-1]
        return newest.number if newest.is_incomplete and not newest.is_diverged else None

    def compare(self, directory: Directory) -> int:
        source = self.connect()
        with closing(source.storage):
            state = source.read_state()         # before the long part
            copying = Copying(directory, source, self.notify, self.stop)
            if len(directory.sides) > 1:
                check_owner(directory, state, source.name)
                has_alert = bool(report.divergence(directory)) or copying.is_rejected(state)
                with suppress(RequestRefused):  # older releases have no alert
                    source.report_divergence(self.medium, has_alert)
            is_damaged = bool(self.show(directory))
            number = self.options.branch
            if number is None:
                number = self.own_branch(directory, source)
            try:
                branch, _ = choose(directory.branches, None, number)
            except BackupError:
                if not is_damaged:
                    raise
                raise BackupError('the backup was not compared with the cluster')
            comparison = Comparison(directory, branch, source, self.progress, self.share)
            comparison.run()
            print(*map(printable, comparison.result.splitlines()), sep='\n', flush=True)
            for problem in comparison.problems:
                self.notify(problem)
            if comparison.problems:
                raise BackupError(advice_on_difference(branch, copying.own_branch(state)))
        if is_damaged:
            raise BackupError('the comparison has found no difference, but the check has failed:'
                              ' see above')
        return 0


def advice_on_difference(compared: Branch, own: Branch | None) -> str:
    """`own` is the cluster's branch, or None if its next backup forks."""
    if own is None:
        return ('it seems that %s. If it is a clone, stop its backup job. Otherwise back it up into'
                ' this same backup, which keeps both states, and decide between them with'
                ' --make-default. %s' % (WHY_DIVERGED, NEEDS_RESTORE))
    if own.side != compared.side:
        return 'this cluster is on another side of the fork: compare --branch %d' % own.number
    return 'keep this backup, run `neoctl check`, and make another one in a new directory'


@program('neobackup')
def main(arguments: list[str] | None = None) -> int:
    job, options = parse(arguments)
    if job == '--list' or options.dry_run:
        declare_result()
    keep_private()
    command = Command(options)
    try:
        if options.check_config:
            return show_config(options)
        precreate_as_owner(options.logfile)
        handler = (logging.FileHandler(options.logfile, errors='backslashreplace')
                   if options.logfile else journal.Handler(sys.stderr))
        logging.basicConfig(
            handlers=[handler], level=logging.INFO if options.verbose else logging.WARNING,
            format='%(asctime)s %(levelname)s %(name)s: %(message)s')
        return command.run(job)
    except (MigrationError, POSError, TransientError, LockError, OSError, ValueError,
            Declined) as error:
        command.notify('the FileStorage is in use: ' * isinstance(error, LockError)
                       + options.settings.explained(reason(error)), logging.ERROR)
        return INTERRUPTED if command.stop.asked else 1
    except KeyboardInterrupt:
        return INTERRUPTED


if __name__ == '__main__':
    sys.exit(main())

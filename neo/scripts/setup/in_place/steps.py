"""The order of the steps.  Nothing is removed from the cluster before the operator has accepted
what they have verified."""
from argparse import Namespace
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path

from ....backup.saving.appending import Copying
from ....backup.saving.restored_from import record_of
from ....backup.store.branches import Branch
from ....backup.store.commits import last_tid
from ....backup.store.directory import Directory
from ....backup.store.errors import AfterLastCommit, BackupError
from ....backup.verifying.referenced import ReferencedBlobs
from ....cli.identity import portrait
from ....client.exception import NEOStorageError
from ....cluster.formatting import size_text
from ....cluster.ids import tid_text
from ....cluster.table.blob_settings import SCHEME
from ....cluster.table.incomplete import ACCEPT
from ....commands.base.losses import bypassed_copy, unsaved_commits
from ....configuration.conf_syntax import UsageError
from ....copying.backup.choice import Choice
from ....copying.backup.facts import facts_at
from ....copying.backup.verification import Verification
from ....copying.cluster.in_place import ReplacedCluster
from ....history.errors import reason
from ....protocol.packets import DescribeCluster
from ....protocol.types import NO_POLICIES, BackupPoint, BlobSettings, RestorePlan
from ....setup.bundles.backup_secrets import KEY
from ... import backup_forks, neobackup
from ...restore_job import RestoreJob
from .. import blob_prefix, own_cluster
from . import cluster_checks, question
from .backups import Backups
from .point import Chooser
from .question import say, title


class InPlaceRestore:
    """`options` are those of the backup job, and `arguments` those of `neobackup --restore`."""

    _cluster: ReplacedCluster           # all of these exist once `run` has opened them
    _source: Directory
    _chooser: Chooser

    def __init__(self, options: Namespace, arguments: list[str]) -> None:
        self._options = options
        self._file: str = options.file
        self._arguments = arguments
        site = options.url.rstrip('/')
        opening = ['--restore', site, '-f', self._file]
        if site.startswith(SCHEME):
            opening += ['--encryption-key', str(Path(self._file).with_name(KEY))]
        _, self._wanted = neobackup.parse([*opening, *arguments])
        self._command = command = neobackup.Command(self._wanted)
        self._job = RestoreJob(self._wanted, command.connect, command.progress, command.stop, say,
                               say)
        self._backups = Backups(site, self._file, self._wanted.encryption_key)
        self._opened = ExitStack()
        self._verifications: dict[Directory, Verification] = {}
        self._first_lines: list[str] = []       # of the question
        self._risks: list[str] = []

    def run(self) -> int:
        with self._opened, closing(self._backups):
            self._open_cluster()
            was_set_aside = self._finish_setting_aside()
            self._open_source()
            if self._options.dry_run:
                self._preview()
            else:
                self._restore(was_set_aside)
        return 0

    def _open_cluster(self) -> None:
        self._description = own_cluster.ask(self._file, DescribeCluster())
        self._table = cluster_checks.active_table(self._description)
        for warning in cluster_checks.second_site_warnings(self._file, self._description):
            say('warning: ' + warning)
            self._first_lines.append(warning)
        if not self._options.dry_run:
            cluster_checks.refuse_applications(self._description)
        entries = self._command.connect(read_only=False)
        self._opened.enter_context(closing(entries.storage))
        if upstream := entries.drill_upstream():
            raise UsageError('this cluster is a standby in a drill: restore cluster %s' % upstream)
        self._cluster = ReplacedCluster(entries, self._job.unavailable)

    def _open_source(self) -> None:
        cluster = self._cluster
        if self._options.source is not None:
            location = self._options.source.rstrip('/')
        elif cluster.plan and cluster.is_unfinished:
            location = cluster.plan.point.location
        else:
            location = self._backups.latest()
        self._location = location
        self._source = self._backups.open(location)
        file = self._source.any_file
        if file and file.cluster != cluster.entries.name:
            raise UsageError('%s is a backup of cluster %s, and this is cluster %s'
                             % (location, file.cluster, cluster.entries.name))
        self._chooser = Chooser(location, self._source, cluster, self._wanted.at,
                                self._wanted.branch, self._show_fork,
                                partial(cluster_checks.time_of_last_backup, self._file))

    def _show_fork(self) -> None:
        options = self._given('--at')
        if self._options.source:
            options += ['--from', self._options.source]

        def advice(branch: int) -> str:
            return 'To restore this branch, run ' + question.command(
                [*options, '--branch', str(branch)])
        _, opening = neobackup.parse(['--list', self._location, *self._backups.key_option])
        opening.at = self._wanted.at
        for line in backup_forks.question(self._source, opening, advice):
            say(line)

    def _given(self, *names: str) -> list[str]:
        """Return these of the operator's options.  neoctl passes each as one word."""
        return [word for word in self._arguments if word.partition('=')[0] in names]

    def _preview(self) -> None:
        self._backups.show(self._location)
        try:
            choice = self._chooser.choose()
        except AfterLastCommit:
            say('that time is after the last backup: the restore would first back up, and then'
                ' look for it')
            return
        say('would restore ' + title(self._chooser.plan_for(choice).point))
        if self._cluster.has_data:
            say(question.removal(self._cluster, self._source, choice))

    # -- the restore ------------------------------------------------------------------------------
    def _restore(self, was_set_aside: bool) -> None:
        cluster = self._cluster
        earlier = cluster.plan          # the next steps replace it
        choice = self._fix_point()
        if was_set_aside and choice and cluster.is_fresh_copy(record_of(*choice)):
            self._conclude(cluster.plan)
            return
        saved_in = self._save_present_data(choice) if cluster.has_data else None
        choice = self._chooser.again(choice) if choice else self._point_after_backup()
        branch, point = choice
        plan = self._chooser.plan_for(choice)
        if cluster.is_restoring(plan.point):
            self._ask('the unfinished restore of %s would continue' % title(plan.point))
            self._copy(plan, branch)
            return

        kept = self._rollback_point(choice)
        if kept and kept == cluster.state.last:
            say('the cluster already has that state, and equals the backup: nothing was changed.'
                ' For another state, give --at or --branch')
            self._conclude(plan._replace(undo=self._earlier_undo(earlier, choice)))
            return
        if not kept:
            self._verify(branch, point)
        if cluster.has_data:
            undo = self._earlier_undo(earlier, choice) or self._verified_undo(saved_in)
            plan = plan._replace(undo=undo)
        self._ask(*self._loss(choice, plan, kept))

        say('truncating the cluster, which briefly closes its connections')
        cluster.truncate(plan, kept)
        if kept:
            say('cluster %s is rolled back and compared, up to %s'
                % (cluster.entries.name, tid_text(kept)))
            self._conclude(plan)
        else:
            self._copy(plan, branch)

    def _fix_point(self) -> Choice | None:
        """Return None for a time that only the next backup can have."""
        with suppress(AfterLastCommit):
            choice = self._chooser.choose()
            say('the point to restore is ' + title(self._chooser.plan_for(choice).point))
            if end := self._chooser.later_end(choice):
                self._first_lines.append(question.FIXED_EARLIER % tid_text(end))
            return choice
        return None

    def _save_present_data(self, choice: Choice | None) -> str | None:
        self._cluster.hold_packs()
        self._chooser.remember_default(choice)
        say('backing up the present data, so that the restore can be undone')
        location = self._backups.save(self._cluster.state.cluster_id, self._given('--lost-blobs'))
        self._chooser.note_own_backup()
        return location

    def _point_after_backup(self) -> Choice:
        try:
            return self._chooser.choose()
        except AfterLastCommit as offer:
            self._first_lines.append('the backup does not have the requested time, and cannot tell'
                                     ' what was committed after its last transaction')
            return offer.branch, offer.point

    def _rollback_point(self, choice: Choice) -> int:
        if not self._cluster.has_data:
            return 0
        if not cluster_checks.seems_intact(self._file, self._description):
            return 0
        return self._cluster.rollback_point(self._source, *choice, self._command.progress, say)

    def _copy(self, plan: RestorePlan, branch: Branch) -> None:
        if not self._table.policies.blobs.buckets:
            blob_prefix.take_over(self._file, self._blob_settings(branch))
        location, number, tid = plan.point
        options = ['--at', '%#018x' % tid, '--branch', str(number),
                   *self._given('--lost-blobs', '--lost-store')]
        if not self._backups.restore(location, options):
            raise UsageError('the restore has not finished, and applications cannot connect. Repeat'
                             ' this command instead of running neobackup: it takes --at, --branch,'
                             ' --lost-blobs and --lost-store too')
        self._backups.close()
        cluster_id = self._cluster.state.cluster_id
        if earlier := self._backups.set_aside(cluster_id):
            say(question.EARLIER % earlier)
        elif location.startswith(SCHEME) and branch.files[0].cluster_id != cluster_id:
            say(question.EARLIER % location)
        self._conclude(plan)

    def _finish_setting_aside(self) -> bool:
        """Complete the last step of a restore into a new cluster.  Return whether it was due."""
        cluster = self._cluster
        was_restored = cluster.plan and cluster.state.restored_from and not cluster.state.incomplete
        if self._options.dry_run or not (was_restored or self._backups.is_being_set_aside()):
            return False
        earlier = self._backups.set_aside(cluster.state.cluster_id)
        if earlier:
            say(question.EARLIER % earlier)
        return bool(earlier)

    # -- verifying --------------------------------------------------------------------------------
    def _verification(self, directory: Directory) -> Verification:
        if directory not in self._verifications:
            referenced = ReferencedBlobs(directory, [], self._cluster.entries.read_state)
            self._opened.enter_context(closing(referenced))
            blobs = self._job.blob_search(directory, referenced)
            self._verifications[directory] = Verification(directory, blobs, self._command.progress,
                                                          say)
        return self._verifications[directory]

    def _verify(self, branch: Branch, point: int) -> None:
        """Refuse now whatever would stop the restore after the erasure."""
        verification = self._verification(self._source)
        source = self._job.source_at(self._source, branch, point, verification.blobs)
        try:
            source.accept_losses(branch.losses(point))
            size = verification.verify(branch, point, 'verifying the backup')
        except BackupError as error:
            raise UsageError('nothing was changed, because the state at %s cannot be restored: %s.'
                             ' --dry-run lists the points in time' % (tid_text(point), error))
        if gap := source.gap():
            self._risks.append('%s, so applications cannot connect afterwards. %s'
                               % (gap.warning, ACCEPT))
        self._risks += source.left_behind()

        blobs = self._blob_settings(branch)
        blob_prefix.check_writable(blobs)
        needed = size.records if blobs.current else size.records + size.blobs
        if unknown := self._cluster.check_room(needed):
            self._risks.append('the free space of storage %s is unknown. The restored database'
                               ' needs about %s' % (', '.join(unknown), size_text(needed)))

    def _earlier_undo(self, earlier: RestorePlan | None, choice: Choice) -> BackupPoint | None:
        """Return what undoes a finished restore, if this one only repeats it."""
        last = self._cluster.state.last
        if earlier is None or last > earlier.point.tid or last_tid(self._source, *choice) != last:
            return None
        return earlier.undo

    def _verified_undo(self, location: str | None) -> BackupPoint | None:
        """Return the point that has the present data, or else note its loss."""
        state = self._cluster.state
        try:
            if location is None:
                raise BackupError('the backup has failed, as shown above')
            directory = self._backups.open(location)
            copying = Copying(directory, self._cluster.entries, say, self._command.stop)
            branch = copying.own_branch(state)
            if branch is None or last_tid(directory, branch, state.last) != state.last:
                raise BackupError('%s lacks the last transaction' % location)
            verification = self._verification(directory)
            known = len(verification.blobs.lost)
            verification.verify(branch, state.last, 'verifying the backup of the present data')
            if len(verification.blobs.lost) > known:
                raise BackupError('%s lacks some of its blobs' % location)
        except (BackupError, NEOStorageError, OSError) as error:
            self._risks.append(question.NO_UNDO % reason(error))
            return None
        if branch.losses(state.last):
            self._risks.append('that backup lacks what the cluster had lost, so undoing needs'
                               ' --lost-blobs')
        return BackupPoint(location, branch.number, state.last)

    def _blob_settings(self, branch: Branch) -> BlobSettings:
        """Return the cluster's own, unless it is new, and takes over the prefix of the lost one."""
        own: BlobSettings = self._table.policies.blobs
        if own.buckets or branch.files[0].cluster_id == self._cluster.state.cluster_id:
            return own
        # All points have the latest policies, and this one needs no file that may be damaged.
        return (facts_at(self._source, branch, 0).policies or NO_POLICIES).blobs

    # -- the operator -----------------------------------------------------------------------------
    def _loss(self, choice: Choice, plan: RestorePlan, kept: int) -> list[str]:
        point = title(plan.point)
        if self._cluster.is_unfinished:
            return ['the unfinished restore would start over, and go to ' + point]
        if not self._cluster.has_data:
            return ['this empty cluster would be restored to ' + point]
        action = 'rolled back' if kept else 'erased, and restored'
        lines = ['it would be %s to %s' % (action, point),
                 question.removal(self._cluster, self._source, choice)]
        if plan.undo:
            lines.append('the present data is backed up, so this can be undone')
        elif unsaved := unsaved_commits(self._description, plan.point.tid):
            lines.append(unsaved)
        if bypassed := bypassed_copy(self._description):
            lines.append(bypassed)
        return lines

    def _ask(self, *loss: str) -> None:
        question.ask([*self._first_lines, *loss, *self._risks], portrait(self._description))

    def _conclude(self, plan: RestorePlan | None) -> None:
        if plan and plan.undo:
            location, branch, tid = plan.undo
            options = ['--at', '%#018x' % tid, '--branch', str(branch)]
            if location != self._backups.site:
                options += ['--from', location]
            say('To undo the restore, run ' + question.command(options))
        if self._source.undecided:
            say('The backup has diverged: see docs/emergencies.md for how to choose its branch')
        say('Next, start the applications, and check the site. Then run `neoctl resume`')

"""A cluster whose data is replaced: choosing the method, and verifying all that it needs.

A plan is made while the site runs, and again once it has stopped.  The second one reads only what
has changed."""
from contextlib import suppress

from ...backup.location import Location
from ...backup.saving.appending import Copying
from ...backup.source.connector import Connector
from ...backup.store.commits import last_tid
from ...backup.store.errors import BackupError
from ...client.exception import BrokenData, NEOStorageError
from ...cluster.ids import tid_text
from ...cluster.table.incomplete import ACCEPT
from ...commands.base.connection import Connection
from ...commands.base.losses import COUNTED, unsaved_commits
from ...commands.truncate import Removal
from ...copying.backup.source import BackupSource
from ...copying.backup.verification import Size, Verification
from ...copying.endpoints import Destination
from ...history.errors import reason
from ...protocol.packets import DescribeCluster
from ...protocol.types import BackupPoint, BlobSettings
from .. import blob_prefix, room
from ..catalog import Point, title
from ..copier import Copier
from ..procedure import Method, Plan, Unchanged, Undoing, not_restorable
from ..targets import ClusterTarget
from . import cluster_checks
from .cluster import ReplacedCluster
from .common_history import CommonHistory
from .point import Chooser
from .site_backup import SiteBackup

NO_UNDO = ('THIS CANNOT BE UNDONE, and what it removes may be lost forever. The present data is not'
           ' backed up: %s')
ACTIONS = {Method.ROLL_BACK: 'rolled back', Method.APPEND: 'restored',
           Method.ERASE: 'erased, and restored'}


class InPlaceTarget(ClusterTarget):
    """`saved_in` is the backup that has the cluster's present data, unless that has failed."""

    how_to_empty = ''           # another restore in place starts over by itself

    _description: DescribeCluster.Answer        # as of the last plan

    def __init__(self, copier: Copier, connect: Connector, admin: Connection,
                 cluster: ReplacedCluster, chooser: Chooser, site_backup: SiteBackup) -> None:
        super().__init__(copier, connect)
        self.saved_in: Location | None = None
        self._admin = admin
        self._cluster = cluster
        self._chooser = chooser
        self._site_backup = site_backup
        self._earlier_plan = cluster.plan       # this run replaces it
        self._common = CommonHistory(cluster, copier.console.progress, copier.console.notify)
        self._has_intact_buckets: bool | None = None
        self._undoing_lacks_blobs = False

    def plan(self, point: Point) -> Plan:
        cluster = self._cluster
        self._description = self._admin.describe()
        cluster_checks.active_table(self._description)
        undo = self._chooser.plan_for(point).undo
        undoing = Undoing(undo) if undo else None
        if self._can_resume(point):
            return Plan(self, point, Method.COPY, cluster.appended_to, undoing,
                        ('the unfinished restore of %s would continue' % title(point.name),))

        kept = self._last_kept(point)
        if kept and kept == point.last_tid == cluster.state.last:
            return Plan(self, point, Method.NOTHING, kept, self._earlier_undoing(point))
        risks: list[str] = []
        method = self._verified_method(point, kept, risks)
        if method is Method.ERASE:
            kept = 0
        if cluster.has_data:
            undoing = self._earlier_undoing(point) or self._verified_undoing(method, risks)
        loss = self._loss(point, method, undoing)
        return Plan(self, point, method, kept, undoing, (*loss, *risks))

    def remove(self, plan: Plan) -> None:
        self.copier.console.inform('truncating the cluster, which briefly closes its connections')
        undo = plan.undoing.point if plan.undoing else None
        note = self._chooser.plan_for(plan.point)._replace(undo=undo)
        self._cluster.truncate(note, plan.kept, appends=plan.method is Method.APPEND)

    def destination(self, source: BackupSource) -> Destination:
        inform = self.copier.console.inform
        own = cluster_checks.active_table(self._description).policies.blobs
        if not own.buckets:
            blob_prefix.take_over(self._admin, self._blobs(source), inform)
        elif source.branch.files[0].cluster_id != self._cluster.state.cluster_id:
            lost = blob_prefix.settings_in(source.directory, source.branch)
            blob_prefix.keep_grace(self._admin, own, lost, inform)
        return super().destination(source)

    def result_without_copy(self, plan: Plan) -> str:
        if plan.method is Method.NOTHING:
            return ('the cluster already has that state, and equals the backup: nothing was'
                    ' changed. For another state, give --at or --branch')
        return 'cluster %s is rolled back and compared, up to %s' % (self._cluster.entries.name,
                                                                     tid_text(plan.kept))

    # -- the method -------------------------------------------------------------------------------
    def _can_resume(self, point: Point) -> bool:
        """A copy of one state and a copy with history cannot continue each other."""
        if not self._cluster.is_restoring(point.name):
            return False
        if not self._cluster.state.last:
            return True
        directory = self.copier.backups.directory(point.backup.location)
        return self._cluster.is_one_state_of(directory, point.branch) != self.copier.options.history

    def _last_kept(self, point: Point) -> int:
        if not (self._cluster.has_data and self.copier.options.history):
            return 0
        if not cluster_checks.has_intact_copies(self._description):
            return 0
        if self._has_intact_buckets is None:
            self._has_intact_buckets = cluster_checks.has_intact_buckets(self._admin,
                                                                         self._description)
        if not self._has_intact_buckets:
            return 0
        directory = self.copier.backups.directory(point.backup.location)
        return self._common.last_kept(directory, point.branch, point.tid)

    def _verified_method(self, point: Point, kept: int, risks: list[str]) -> Method:
        """Refuse now whatever would stop the restore after the truncation."""
        if kept and kept == point.last_tid:
            return Method.ROLL_BACK
        verification = self.copier.verification(point.backup.location)
        source = self.copier.source(point, verification.blobs)
        blobs = self._blobs(source)
        blob_prefix.check_writable(blobs)

        try:
            source.accept_losses(point.branch.losses(point.tid))
            method, size = self._method_that_fits(point, kept, verification, blobs, risks)
        except BackupError as error:
            raise not_restorable(point, error, self.copier) from error

        if gap := source.gap():
            risks.append('%s, so applications cannot connect afterwards. %s'
                         % (gap.warning, ACCEPT))
        risks += source.left_behind()
        doubts = [room.unknown(self._cluster.rooms(), size, blobs_in_bucket=bool(blobs.current),
                               above=blobs.above),
                  room.backup_shortage(size, self._backup_disk(), new_backup=self._is_new())]
        risks += filter(None, doubts)
        return method

    def _method_that_fits(self, point: Point, kept: int, verification: Verification,
                          blobs: BlobSettings, risks: list[str]) -> tuple[Method, Size]:
        """Read what the restore would read.  Raise UsageError if there is no room for it."""
        _, branch, tid = point
        if kept:
            size = verification.verify(branch, tid, 'verifying the backup', kept)
            if not self._shortage(size, blobs, erases=False):
                return Method.APPEND, size
        of_history = None
        if self.copier.options.history:
            size = verification.verify(branch, tid, 'verifying the backup')
            of_history = self._shortage(size, blobs, erases=True)
            if not of_history or self._may_try(size, blobs, of_history, risks):
                return Method.ERASE, size
        size = verification.state_size(branch, tid)
        of_state = self._shortage(size, blobs, erases=True)
        if of_state and not self._may_try(size, blobs, of_state, risks):
            raise Unchanged('even without its history, ' + of_state,
                            'Free some space, or enlarge the disk: see docs/sizing.md')
        if of_history:
            command = self.copier.adviser.commands.restoring(*point.name, state_only=True)
            raise Unchanged(of_history, 'Free some space, or enlarge the disk. That state needs'
                            ' less room without its history, which stays in the backup: run '
                            + command)
        return Method.ERASE, size

    def _may_try(self, size: Size, blobs: BlobSettings, shortage: str, risks: list[str]) -> bool:
        """The estimate is cautious, and an empty cluster has nothing to lose by an attempt."""
        if self._cluster.has_data:
            return False
        if room.is_hopeless(self._cluster.rooms(), size, blobs_in_bucket=bool(blobs.current)):
            return False
        risks.append('the disk may fill up: %s. If it does, enlarge it, and repeat this command'
                     % shortage)
        return True

    def _shortage(self, size: Size, blobs: BlobSettings, erases: bool) -> str | None:
        return room.shortage(self._cluster.rooms(), size, erases=erases,
                             blobs_in_bucket=bool(blobs.current), disk=self._backup_disk(),
                             new_backup=self._is_new(), above=blobs.above)

    def _backup_disk(self) -> room.Disk | None:
        return room.backup_disk(self._site_backup.location)

    def _is_new(self) -> bool:
        """Return whether the cluster will begin a backup of its own."""
        return self._site_backup.is_foreign(self._cluster.state.cluster_id)

    def _blobs(self, source: BackupSource) -> BlobSettings:
        """Return the cluster's own, unless it is new, and takes over the prefix of the lost one."""
        own: BlobSettings = cluster_checks.active_table(self._description).policies.blobs
        if own.buckets or source.branch.files[0].cluster_id == self._cluster.state.cluster_id:
            return own
        return blob_prefix.settings_in(source.directory, source.branch)

    # -- the undoing ------------------------------------------------------------------------------
    def _earlier_undoing(self, point: Point) -> Undoing | None:
        """Return what undoes a finished restore, if this one only repeats it."""
        earlier = self._earlier_plan
        last = self._cluster.state.last
        if earlier is None or earlier.undo is None:
            return None
        if last > earlier.point.tid or point.last_tid != last:
            return None
        return Undoing(earlier.undo)

    def _verified_undoing(self, method: Method, risks: list[str]) -> Undoing | None:
        """Return the point that has the present data, or else note its loss."""
        state = self._cluster.state
        location = self.saved_in
        console = self.copier.console
        try:
            if location is None:
                raise BackupError('the backup has failed, as shown above')
            directory = self.copier.backups.directory(location)
            copying = Copying(directory, self._cluster.entries, console.notify, console.stop)
            branch = copying.tips.own_branch(state)
            if branch is None:
                raise BackupError('%s lacks the last transaction' % location)
            verification = self.copier.verification(location)
            known = len(verification.blobs.lost)
            size = verification.verify(branch, branch.last,
                                       'verifying the backup of the present data')
            self._undoing_lacks_blobs |= len(verification.blobs.lost) > known
            if last_tid(directory, branch, state.last) != state.last:
                raise BackupError('%s lacks the last transaction' % location)
            if self._undoing_lacks_blobs:
                raise BackupError('%s lacks some of its blobs' % location)
        except (BackupError, NEOStorageError, OSError) as error:
            risks.append(NO_UNDO % reason(error))
            return None
        if branch.losses(state.last):
            risks.append('that backup lacks what the cluster had lost, so undoing needs'
                         ' --lost-blobs')
        # Otherwise, the undoing appends what this restore removes.
        shortage = None
        if method is Method.ERASE:
            blobs = cluster_checks.active_table(self._description).policies.blobs
            shortage = self._shortage(size, blobs, erases=True)
        if shortage:
            risks.append('undoing would bring back only the present state, without its history: '
                         + shortage)
        return Undoing(BackupPoint(str(location), branch.number, state.last), bool(shortage))

    # -- the loss ---------------------------------------------------------------------------------
    def _loss(self, point: Point, method: Method, undoing: Undoing | None) -> list[str]:
        wanted = title(point.name)
        if not self.copier.options.history:
            wanted += ', without its history'
        if self._cluster.is_unfinished:
            return ['the unfinished restore would start over, and go to ' + wanted]
        if not self._cluster.has_data:
            return ['this empty cluster would be restored to ' + wanted]
        lines = ['it would be %s to %s' % (ACTIONS[method], wanted), self.removal(point)]
        if undoing:
            lines.append('the present data is backed up, so this can be undone')
        elif unsaved := unsaved_commits(self._description, point.tid):
            lines.append(unsaved)
        return lines

    def removal(self, point: Point) -> str:
        """Describe the transactions that the cluster has, and the restored point lacks."""
        cluster = self._cluster
        last = cluster.state.last
        common = 0
        with suppress(BackupError):
            directory = self.copier.backups.directory(point.backup.location)
            common = self._common.last_common_tid(directory, point.branch, point.last_tid)
        if not (common and cluster.has(common)):
            return ('the cluster does not have that point in its history, so any of its'
                    ' transactions may be removed. The last one is %s' % tid_text(last))
        tids = []
        with suppress(BrokenData):
            tids = cluster.tids_after(common, COUNTED)
        if not tids and common < last:
            return ('all transactions after %s would be removed, up to %s. Their metadata is'
                    ' damaged, so they cannot be counted' % (tid_text(common), tid_text(last)))
        return Removal(common, len(tids), min(tids, default=0), last, len(tids) == COUNTED).text()

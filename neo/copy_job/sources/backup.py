"""A point in time of a backup."""
import errno
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from copy import copy
from typing import Any

from ...backup.restoring.blob_search import BlobSearch
from ...backup.restoring.into_cluster import ClusterRestore
from ...backup.restoring.restore import BackupSide, Restore
from ...backup.restoring.without_history import BackupHistory, StateRestore
from ...backup.saving.restored_from import with_record
from ...backup.store.branches import Branch
from ...backup.store.directory import Directory
from ...backup.store.errors import BackupError, Damaged, DamagedContent
from ...backup.store.file_format import LOST_BLOB, LOST_METADATA, Loss
from ...backup.store.overlap import refuse_blobs_of_cluster
from ...client.exception import BucketRefused
from ...cluster.formatting import count
from ...cluster.ids import tid_text
from ...cluster.table.facts import Facts
from ...copying.migration import Migration
from ...copying.sides import Side
from ...history.errors import MigrationError
from ...history.records import Past
from ..console import Console
from ..plan import Plan
from ..targets.base import Target
from .base import Gap, Identity, Source

INCOMPLETE = "the cluster's data was incomplete when this point was backed up"


class BackupSource(Source):
    """`is_default` says that the operator has chosen neither the branch nor the point."""

    is_live = False
    noun = 'restore'
    history: BackupHistory

    def __init__(self, directory: Directory, branch: Branch, point: int, is_default: bool,
                 blobs: BlobSearch, plan: Plan, console: Console) -> None:
        super().__init__(Side(directory.path), plan, console)     # until `survey`
        self.directory, self.branch, self.point, self.blobs = directory, branch, point, blobs
        self._is_default = is_default
        self.to_resume = 'the command with --at %#018x --branch %d' % (point, branch.number)
        self.reached = 0                # the last tid that was restored before damage was found
        self._losses: list[Loss] = []   # except for those of `blobs`

    def identity(self) -> Identity:
        ends = [other.files[-1] for other in self.directory.branches
                if other.files and other.copy == self.branch.copy]
        return Identity(self.branch.files[0].cluster_id, ends[-1].history, ends[-1].facts)

    def facts(self) -> Facts:
        return self.side.facts()

    def gap(self) -> Gap | None:
        if not self.branch.is_incomplete_at(self.point):
            return None
        if self._plan.standby:
            return Gap(INCOMPLETE, INCOMPLETE + ': seed the standby from another one')
        return Gap(INCOMPLETE, INCOMPLETE + ': refresh from another one')

    def unmarked_pack(self, last: int) -> int:
        return 0

    def left_behind(self) -> list[str]:
        lines = ['lost: %s: the cluster had no intact copy' % (loss,) for loss in self._losses]
        return [*lines, *self.blobs.warnings()]

    def reader(self) -> None:
        return None

    def exception(self) -> str:
        """Return what a claim of success has to add."""
        if self._losses:
            return ', except for the lost data that is listed above'
        if self.blobs.lost:
            return ', except for the lost data of %s' % count(len(self.blobs.lost), 'blob')
        return ''

    def survey(self, spool: str, target: Target) -> None:
        self._spool = spool
        place = self.directory, self.branch, self.point, spool
        self.accept_losses(self.branch.losses(self.point))
        self.side = BackupSide(*place, self.blobs.available)
        self.history = BackupHistory(*place, self._plan.blobs, self.blobs.available)
        if self.side.has_blobs and not target.takes_blobs:
            raise BackupError('the backup has blobs: specify a directory with --blob-dir')

    def accept_losses(self, losses: list[Loss]) -> None:
        """Refuse to restore without what the backup has left out, unless the operator agrees."""
        self._losses = [loss for loss in losses if loss.kind != LOST_BLOB]
        if self._plan.standby:
            for loss in losses:
                if loss.kind != LOST_METADATA:
                    raise BackupError(
                        'the backup lacks %s, and a standby must be an exact copy. Replace or'
                        ' delete the object, pack, and make a backup with --full' % (loss,))
        elif self._losses and not self._plan.lost_blobs:
            raise BackupError('the backup lacks %s, which the cluster had lost; --list shows all'
                              ' losses. Use --lost-blobs to restore all the rest'
                              % (self._losses[0],))

    @contextmanager
    def admitting(self, target: Target) -> Iterator[None]:
        with ExitStack() as locks:
            if target.is_cluster:
                state, file = target.side.read_state(), self.branch.files[0]
                refuse_blobs_of_cluster(self.directory.medium, state.buckets)
                if state.cluster_id == file.cluster_id and not self._plan.refresh:
                    if state.history == file.history:
                        raise self._own_data(target.side.name)
                    self._exclude_backups(locks)
            yield

    def _own_data(self, name: str) -> BackupError:
        text = ('%s is not empty: branch %d is the backup of its current data. For a copy, name'
                ' another cluster' % (name, self.branch.number))
        if self._plan.blobs and not self._plan.standby:
            text += ('. To resume a restore, give its --branch. To erase all data of %s, run'
                     ' `neoctl truncate 0x0` there' % name)
        return BackupError(text)

    def _exclude_backups(self, locks: ExitStack) -> None:
        """Half of a restore must not be taken for the last backup."""
        try:
            locks.enter_context(self.directory.alone())
        except BucketRefused:           # read-only credentials
            pass
        except OSError as error:
            if error.errno not in (errno.EROFS, errno.EACCES, errno.EPERM):
                raise

    def contents(self) -> Any:
        self.blobs.forget()
        return copy(self.side) if self._plan.history else self.history

    def begin(self, target: Target) -> None:
        directory, notify = self.directory, self._console.notify
        if self._plan.blobs:
            self.blobs.begin(self.branch, self.point, target.side, self._plan.history)
        self._console.inform('restoring %s from branch %d'
                             % (tid_text(self.point), self.branch.number))
        if self.gap() is not None:
            return
        if directory.ends_incomplete:
            notify('later backups have incomplete data: --list shows them')
        elif len(directory.branches) > 1 and self._is_default and len(directory.sides) == 1:
            notify('that is the newest of %d branches: --list shows the others'
                   % len(directory.branches))

    def first_from(self, tid: int) -> Past | None:
        return self.history.first_from(tid)

    def transfer_to(self, target: Target, mark: Callable[[], None]) -> Migration:
        plan, progress, stop = self._plan, self._console.progress, self._console.stop
        if target.is_cluster:
            mark = with_record(mark, target.side.ask, self.branch, self.point)
        if not plan.history:
            return StateRestore(self.history, self._spool, target.side, progress, stop,
                                plan.compress, mark)
        if target.is_cluster:
            return ClusterRestore(self.side, target.side, progress, stop,
                                  None if plan.standby else plan.compress, plan.standby,
                                  on_copy=mark)
        return Restore(self.side, target.side, progress, stop, on_copy=mark)

    @contextmanager
    def transferring(self, target: Target) -> Iterator[None]:
        was_empty = not target.side.last_tid()      # never advise removing other data
        try:
            yield
        except Damaged:
            if (was_empty or self.reached) and not self._plan.refresh:
                self.reached = target.side.last_tid()
            raise

    def recover(self, error: MigrationError) -> bool:
        if not isinstance(error, DamagedContent):
            return False
        if not self.blobs.can_retry(error):
            raise BackupError('the restore is incomplete: %s' % error)
        self._console.notify('%s. Looking for another copy' % error)
        return True

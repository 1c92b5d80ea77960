"""The cluster whose data an in-place restore replaces.  It is changed only if it is still as it was
when this was opened."""
from collections.abc import Callable
from itertools import islice

from ...backup.saving.restored_from import record_of
from ...backup.source.source import BackupClient
from ...backup.store.branches import Branch
from ...backup.store.commits import last_tid
from ...backup.store.directory import Directory
from ...backup.store.errors import BackupError
from ...backup.verifying.comparison import Comparison
from ...backup.verifying.losses import shared_with
from ...cli.confirmation import UNCHANGED
from ...cli.progress import Progress
from ...client.exception import NEOStorageError, RequestRefused
from ...cluster.formatting import size_text
from ...history.errors import reason
from ...protocol.limits import MiB
from ...protocol.packets import BeginRestore, PlanRestore
from ...protocol.types import BackupPoint, HoldKind, RestoredFrom, RestorePlan
from .client import ClusterClient

IN_FLIGHT = 32 * MiB            # of a restore's open transactions, which a storage counts twice


class ReplacedCluster:
    """`plan` is the one that an earlier run has left."""

    def __init__(self, entries: BackupClient, unavailable: Callable[[Exception], None]) -> None:
        self.entries = entries
        self._client = ClusterClient(entries.storage, unavailable)
        self.state = self._client.retry(entries.read_state)
        found = self._ask(PlanRestore(None))
        self.plan = found.plan
        self.is_unfinished = found.is_unfinished

    def _ask(self, request: PlanRestore) -> PlanRestore.Answer:
        try:
            answer: PlanRestore.Answer = self._client.ask(request)
        except RequestRefused as error:
            raise BackupError('cluster %s cannot be restored in place: %s'
                              % (self.entries.name, error)) from error
        return answer

    def remember(self, plan: RestorePlan) -> None:
        self.plan = self._ask(PlanRestore(plan)).plan

    @property
    def has_data(self) -> bool:
        """Whether it has anything that a backup should save."""
        return bool(self.state.last) and not self.is_unfinished

    def is_restoring(self, point: BackupPoint) -> bool:
        return self.is_unfinished and self.plan is not None and self.plan.point == point

    def is_fresh_copy(self, source: RestoredFrom) -> bool:
        """Return whether a restore of this point has finished, and nothing was committed since."""
        state = self.state
        return state.restored_from == source and state.last <= source.point and not state.incomplete

    def hold_packs(self) -> None:
        self._client.hold(HoldKind.IMPORT, 0)

    def has(self, tid: int) -> bool:
        return self._client.retry(self.entries.metadata, tid) is not None

    def tids_after(self, tid: int, most: int) -> list[int]:
        found = self._client.internals.history.stored_metadata(tid + 1, self.state.last + 1)
        return [metadata.tid for metadata in islice(found, most)]

    # -- which way --------------------------------------------------------------------------------
    def rollback_point(self, directory: Directory, branch: Branch, point: int, progress: Progress,
                       notify: Callable[[str], None]) -> int:
        """Return the transaction to which a truncation gives the backup's state at this point in
        time, or 0.  This reads and compares all data."""
        state = self.state
        if state.incomplete or branch.files[0].cluster_id != state.cluster_id:
            return 0
        try:
            kept = last_tid(directory, branch, point)
            restored = self._restored_from(branch)
            shared = restored or shared_with(branch, state)
            if not state.whole_from <= kept <= shared or not self.has(kept):
                return 0
            if branch.losses(point):    # the comparison would pass over them
                return 0
            comparison = Comparison(directory, branch, self.entries, progress, None, restored, kept)
            comparison.run()
            problems = comparison.problems
        except (BackupError, NEOStorageError) as error:
            problems = [reason(error)]
        if problems:
            notify('a rollback is not possible: %s' % problems[0])
            return 0
        return kept

    def _restored_from(self, branch: Branch) -> int:
        """Return the point of this branch to which the cluster was last restored, or 0."""
        record = self.state.restored_from
        return record.point if record and record == record_of(branch, record.point) else 0

    def check_room(self, size: int) -> list[str]:
        """Refuse a database that cannot fit.  Return the storages that cannot see their disk."""
        size += min(size, IN_FLIGHT)
        rooms = self._ask(PlanRestore(None)).rooms
        for room in rooms:
            if room.size is not None and room.size < size:
                raise BackupError(
                    'the restored database needs about %s, with the history that the backup has,'
                    ' but storage %s has room only for a database of %s. Free some space, or'
                    ' enlarge its disk. Nothing was changed'
                    % (size_text(size), room.storage, size_text(room.size)))
        return [room.storage for room in rooms if room.size is None]

    # -- the change -------------------------------------------------------------------------------
    def truncate(self, plan: RestorePlan, kept: int) -> None:
        """Remove the transactions after `kept`.  If that is 0, a restore has to follow."""
        before = self.state
        try:
            self._client.ask(BeginRestore(plan, before.history, before.last, kept))
        except RequestRefused as error:
            raise BackupError('%s: %s' % (UNCHANGED, error)) from error
        after = self._client.retry(self.entries.read_state)
        has_begun = after.history != before.history and self._ask(PlanRestore(None)).plan == plan
        if not has_begun:
            raise BackupError('cluster %s has changed meanwhile, and was not restored. Stop the'
                              ' applications, and repeat this command' % self.entries.name)
        if kept and not self.has(kept):
            raise BackupError('cluster %s was rolled back, but lacks transaction %#018x. Repeat'
                              ' this command' % (self.entries.name, kept))

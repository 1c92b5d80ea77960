"""Whether the cluster has all of its data (docs/design/history.md, "Incomplete data").

Whatever treats the cluster as the truth asks `Completeness.reason`, and never the flags from which
that is derived."""
from ....cluster.nodes.node import refused
from ....cluster.notes.declared import (EARLIER_BACKUP, FIRST_COPY, INCOMPLETE_PROMOTION,
                                        AwaitedBackup, Flag, Goal)
from ....cluster.table.incomplete import ACCEPT, incomplete_in, incomplete_text, is_partial
from ....cluster.table.partition_table import PartitionTable
from ....cluster.table.sites import SiteRole, role_of
from ....protocol.types import MAX_TID, Incomplete, SiteReport
from ...import_progress import Imports
from ...notes import Notes
from ...tables import Tables
from ..commit.tids import Transactions


class Completeness:

    def __init__(self, tables: Tables, transactions: Transactions, notes: Notes,
                 imports: Imports) -> None:
        self._tables = tables
        self._transactions = transactions
        self._notes = notes
        self._imports = imports

    @property
    def last_shown(self) -> int:
        """Return the last tid that applications see."""
        table = self._tables.in_force
        last = self._transactions.last_told
        if table.whole is None:
            return last
        return int(min(table.whole, last))

    @property
    def reason(self) -> Incomplete:
        table = self._tables.in_force
        last = self._transactions.last_told
        if table.restoring or self._tables.newest.restoring:
            is_promoted = self._notes.read(INCOMPLETE_PROMOTION)
            return Incomplete.PROMOTED if is_promoted else Incomplete.RESTORE
        if table.follows:
            goal = self._goal()
            if goal == [MAX_TID]:
                return Incomplete.UPSTREAM
            if self.is_below_goal(self.last_shown) and (last or goal[0]):
                return Incomplete.FIRST_COPY
        elif self._imports.can_resume_migration(last):
            return Incomplete.MIGRATION
        if not last and any(cut.last for cut in table.cuts):
            return Incomplete.EMPTIED
        return Incomplete.NO

    def awaited_backup(self) -> AwaitedBackup | None:
        """Return the backup with the site's data, if NEO 2.9 was still waiting for its restore.
        The note alone means nothing: the storage of a replaced machine has reported it too."""
        backup = self._notes.first(EARLIER_BACKUP)
        if backup is None or self._tables.in_force.upstream is not None:
            return None
        is_unfinished = backup.confirmed > 0 and is_partial(self.reason)
        if is_unfinished or not self._transactions.last_told:
            return backup
        return None

    # -- a standby --------------------------------------------------------------------------------
    def _goal(self) -> list[int]:
        """Return the tids that the declaration of FIRST_COPY explains."""
        return [goal.tid for goal in self._notes.read(FIRST_COPY)]

    def _set_goal(self, *tids: int) -> None:
        self._notes.put(FIRST_COPY, *map(Goal, tids))

    def is_below_goal(self, copied: int) -> bool:
        return copied < max(self._goal(), default=0)

    def follow(self, kept: int, upstream_last: int) -> None:
        """Record that replication starts or continues with the transactions up to `kept`."""
        table = self._tables.in_force
        if not kept or self.reason and not table.follows:
            self._set_goal(upstream_last, MAX_TID)
        elif role_of(table) in (SiteRole.ACTIVE, SiteRole.FENCED):
            self._set_goal()

    def follow_restore(self, upstream_last: int) -> None:
        """Record that the upstream has begun to restore on top of the transactions that it kept."""
        self._set_goal(upstream_last, MAX_TID)

    def learn_upstream(self, report: SiteReport) -> None:
        """Adopt the upstream's state.  The report may be of any age: a restore or a migration marks
        its cluster before the first transaction, so an unmarked state with data is complete."""
        table = self._tables.in_force
        if table.cuts != self._tables.newest.cuts or not table.follows:
            return
        if not report.history == table.upstream.history == self._tables.newest.upstream.history:
            return                      # the report describes other data than this standby has
        goal = max(self._goal(), default=0)
        if is_partial(incomplete_in(report)):
            self._set_goal(MAX_TID)
        elif not report.last_tid:
            if not self._transactions.last_told:
                self._set_goal(0, MAX_TID)
        elif self.last_shown < min(goal, report.last_tid):
            self._set_goal(min(goal, report.last_tid))
        else:
            self._set_goal()

    # -- commands ---------------------------------------------------------------------------------
    def promoted(self, table: PartitionTable) -> PartitionTable:
        """Return the table of a drill or a takeover, marked if the data is incomplete."""
        if table.restoring or not self.reason:
            return table
        self._notes.put(INCOMPLETE_PROMOTION, Flag())
        return table.amended(restoring=True)

    def check_resumption(self) -> None:
        """Refuse to resume deletions: the missing data may refer to what looks unreferenced."""
        if self._tables.newest.restoring:
            raise refused('%s: complete it first. %s', incomplete_text(self.reason), ACCEPT)

    def begin_restore(self) -> None:
        self._notes.put(INCOMPLETE_PROMOTION)
        self._set_goal()

"""When restores from backups have finished (docs/design/restores.md, "What is recorded").

An end is noted before the table that removes the mark `restoring` is sent, because masters alone
may commit a table, and only storages keep notes.  It counts once that table is committed."""
from collections.abc import Callable
from typing import Any

from ....cluster.ids import tid_at
from ....cluster.nodes.node import Peer
from ....cluster.table.timelines import knows, since
from ....protocol.limits import MAX_RESTORE_ENDS
from ....protocol.types import MAX_TID, Incomplete, RestoreEnd
from ...new_timelines import latest_event
from ...notes import Notes
from ...restore_ends import NotedEnd, noted_ends, put_ends
from ...tables import Tables
from ..commit.oids import Oids
from ..commit.tids import Clock, Transactions
from ..settings.pending_commands import PendingCommands
from .completeness import Completeness
from .restored_from import RestoreRecord
from .staging_mark import StagingMark


class FinishedRestores:

    def __init__(self, tables: Tables, notes: Notes, transactions: Transactions, clock: Clock,
                 oids: Oids, commands: PendingCommands, completeness: Completeness,
                 record: RestoreRecord, staging: StagingMark) -> None:
        self._tables = tables
        self._notes = notes
        self._transactions = transactions
        self._clock = clock
        self._oids = oids
        self._commands = commands
        self._completeness = completeness
        self._record = record
        self._staging = staging
        self._is_retrying = False       # a request whose end is durable is being handled again

    def read(self) -> tuple[RestoreEnd, ...]:
        """Return the last ones, oldest first."""
        ends = [noted.end for noted in noted_ends(self._notes) if self._counts(noted)]
        return tuple(ends[-MAX_RESTORE_ENDS:])

    def has_restored(self, tid: int) -> bool:
        """Return whether a finished restore has left the history up to this tid."""
        cuts = self._tables.cuts
        present = self._tables.history
        for end in self.read():
            remaining = min([end.last, *[cut.tid for cut in since(cuts, end.history)]])
            if tid <= remaining and knows(cuts, present, end.history):
                return True
        return False

    def defers_end(self, peer: Peer, packet: Any, request_id: int,
                   handler: Callable[..., None]) -> bool:
        """Return whether this request to remove the mark must wait until the end is durable.  It
        is then passed to `handler` again, which checks its conditions once more."""
        if self._is_retrying or not self._note_end():
            return False
        retry = self._commands.defer(peer, packet, request_id, handler)

        def durable() -> None:
            self._is_retrying = True
            retry()
            self._is_retrying = False
        self._oids.flush(durable)
        return True

    def _note_end(self) -> bool:
        """Note that the restore ends now.  Return False if there is nothing to note."""
        self.forget_uncommitted()
        source = self._record.read()
        if source is None or self._completeness.reason is not Incomplete.RESTORE:
            return False
        if self._staging.is_unfinished():
            return False
        table = self._tables.in_force
        last = self._transactions.last_told
        after = max(last, latest_event(self._tables, table, self._notes))
        time = min(max(tid_at(self._clock.stamp()), after + 1), MAX_TID)
        end = RestoreEnd(self._tables.history_of(table), time, last, source.cluster_id)
        put_ends(self._notes, [*noted_ends(self._notes), NotedEnd(end, False)])
        return True

    def table_changed(self) -> None:
        """Confirm an end while the table shows it: a later restore sets the mark again."""
        put_ends(self._notes, [noted._replace(is_committed=self._counts(noted))
                               for noted in noted_ends(self._notes)])

    def forget_uncommitted(self) -> None:
        """Call this only while no table is pending."""
        put_ends(self._notes, [NotedEnd(end, True) for end in self.read()])

    def _counts(self, noted: NotedEnd) -> bool:
        if noted.is_committed:
            return True
        table = self._tables.in_force
        if table.restoring or table.follows:
            return False
        if not knows(table.cuts, self._tables.history, noted.end.history):
            return False
        # A truncation may have removed the mark itself.  A forced start never does.
        return all(cut.kept for cut in since(table.cuts, noted.end.history))

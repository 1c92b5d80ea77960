"""How far transactions were imported, and whether a migration is unfinished
(docs/design/backups.md, "The age of the last backup")."""

from ..cluster.notes.declared import BEFORE_COMMITS, IMPORTED, MIGRATION, TimelineTid
from ..cluster.notes.layout import Declared
from ..cluster.table.timelines import since
from ..protocol.types import MAX_TID
from .notes import Notes
from .tables import Tables


class TimelineNote:
    """A note of one tid, with the timeline in which it was written."""

    def __init__(self, kind: Declared[TimelineTid], notes: Notes, tables: Tables) -> None:
        self._kind, self._notes, self._tables = kind, notes, tables

    def put(self, tid: int) -> None:
        assert self._tables.history is not None
        self._notes.put(self._kind, TimelineTid(self._tables.history.hex(), tid))

    def clear(self) -> None:
        self._notes.put(self._kind)

    def _read(self) -> TimelineTid:
        """Return the timeline and the tid, which is 0 if the note is missing or invalid."""
        for noted in self._notes.read(self._kind):
            if noted.tid <= MAX_TID:
                return noted
        return TimelineTid('', 0)

    def written(self) -> int:
        """Return the tid as it was written, or 0."""
        return self._read().tid

    def remaining(self) -> int:
        """Return the tid, or the lower one to which the cluster was truncated since."""
        cuts = self._tables.cuts
        history, tid = self._read()
        former = next((cut.former for cut in cuts if cut.former.hex() == history), None)
        return min([tid, *[cut.tid for cut in since(cuts, former)]])


class Imports:

    def __init__(self, notes: Notes, tables: Tables) -> None:
        self.last = TimelineNote(IMPORTED, notes, tables)
        self._migration = TimelineNote(MIGRATION, notes, tables)
        self._before_commits = TimelineNote(BEFORE_COMMITS, notes, tables)

    def begin_migration(self) -> None:
        self._migration.put(MAX_TID)
        self._before_commits.clear()

    def end_migration(self) -> None:
        self._migration.clear()
        self._before_commits.clear()

    def record(self, previous: int, last: int) -> None:
        """Record an import up to `last`.  It must not hide ordinary commits up to `previous`."""
        if self.has_commits_after_migration(previous):
            self._before_commits.put(self._end_of_migrated())
        self.last.put(last)

    def has_unfinished_migration(self) -> bool:
        """Return whether the cluster still has transactions of a migration that has not ended."""
        return bool(self._migration.remaining() and self.last.remaining())

    def has_commits_after_migration(self, last_tid: int) -> bool:
        """Return whether ordinary commits, up to `last_tid`, follow an unfinished migration."""
        return self.has_unfinished_migration() and last_tid > self._end_of_migrated()

    def can_resume_migration(self, last_tid: int) -> bool:
        """Return whether a migration is unfinished, and the site has not gone live without it."""
        return self.has_unfinished_migration() and not self.has_commits_after_migration(last_tid)

    def _end_of_migrated(self) -> int:
        return self._before_commits.remaining() or self.last.remaining()

"""The mark of a staging copy (docs/design/restore-copying.md, "Refreshing a staging cluster")."""
from ....cluster.notes.declared import STAGING, Refresh
from ....cluster.table.timelines import REFRESHED
from ....protocol.types import MAX_TIME, Staging
from ...notes import Notes
from ...tables import Tables


class StagingMark:
    """It holds for one timeline.  Write a table after each change, to make the change durable."""

    def __init__(self, tables: Tables, notes: Notes) -> None:
        self._tables, self._notes = tables, notes

    @property
    def _timeline(self) -> str:
        assert self._tables.history is not None
        return self._tables.history.hex()

    def read(self) -> Staging | None:
        table = self._tables.in_force
        for timeline, source, time in self._notes.read(STAGING):
            if timeline == self._timeline and table.upstream is None:
                return Staging(source, float(min(time, MAX_TIME)), table.restoring)
        return None

    def is_unfinished(self) -> bool:
        mark = self.read()
        return mark is not None and mark.is_unfinished

    def was_removed(self) -> bool:
        """Return whether a refresh began this timeline, and its mark is gone."""
        return self._timeline.endswith(REFRESHED.hex()) and self.read() is None

    def put(self, timeline: bytes, source: str, now: float) -> None:
        """Mark the next timeline.  The present one keeps its mark, in case that never begins."""
        kept = [mark for mark in self._notes.read(STAGING) if mark.timeline == self._timeline]
        self._notes.put(STAGING, *kept, Refresh(timeline.hex(), source, int(now)))

    def remove(self) -> None:
        self._notes.put(STAGING)

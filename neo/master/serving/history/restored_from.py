"""Which backup the cluster was restored from (docs/design/backups.md, "Forks")."""
import re

from ....protocol.types import RestoredFrom
from ...notes import Notes
from ...tables import Tables

NOTE = 'restored from'          # the timeline and the cluster id, then the numbers of the record
CLUSTER_ID = re.compile('[0-9a-f]{32}')


class RestoreRecord:
    """It holds for one timeline.  So any truncation voids it, even by a primary that does not know
    this note."""

    def __init__(self, tables: Tables, notes: Notes) -> None:
        self._tables = tables
        self._notes = notes

    @property
    def _timeline(self) -> str:
        assert self._tables.history is not None
        return self._tables.history.hex()

    def read(self) -> RestoredFrom | None:
        for (timeline, cluster_id), numbers in self._notes.records(NOTE, 2, 3):
            if timeline == self._timeline and CLUSTER_ID.fullmatch(cluster_id):
                return RestoredFrom(bytes.fromhex(cluster_id), *numbers)
        return None

    def put(self, source: RestoredFrom) -> None:
        self._notes.put(NOTE, source.branch, source.began, source.point,
                        texts=(self._timeline, source.cluster_id.hex()))

    def remove(self) -> None:
        self._notes.put(NOTE)

"""Which backup the cluster was restored from (docs/design/backup-forks.md)."""
import re

from ....cluster.notes.declared import RESTORED_FROM, RestoreSource
from ....protocol.types import RestoredFrom
from ...notes import Notes
from ...tables import Tables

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
        for noted in self._notes.read(RESTORED_FROM):
            if noted.timeline == self._timeline and CLUSTER_ID.fullmatch(noted.cluster_id):
                return RestoredFrom(bytes.fromhex(noted.cluster_id), noted.branch, noted.began,
                                    noted.point)
        return None

    def put(self, source: RestoredFrom) -> None:
        self._notes.put(RESTORED_FROM, RestoreSource(self._timeline, source.cluster_id.hex(),
                                                     source.branch, source.began, source.point))

    def remove(self) -> None:
        self._notes.put(RESTORED_FROM)

"""What the cluster remembers of an in-place restore (docs/design/restores.md, "In place")."""
from ....cluster.notes.declared import IN_PLACE, InPlacePlan
from ....cluster.table.timelines import since
from ....protocol.types import BackupPoint, RestorePlan
from ...notes import Notes
from ...tables import Tables

NO_POINT = BackupPoint('', 0, 0)


class InPlaceNote:

    def __init__(self, tables: Tables, notes: Notes) -> None:
        self._tables = tables
        self._notes = notes

    def read(self) -> RestorePlan | None:
        record = self._record()
        if record is None:
            return None
        point = BackupPoint(record.location, record.branch, record.tid)
        undo = None
        if record.undo_tid:
            undo = BackupPoint(record.undo_location, record.undo_branch, record.undo_tid)
        return RestorePlan(point, undo, record.newest, record.reported)

    def is_unfinished(self) -> bool:
        record = self._record()
        return record is not None and self._is_unfinished(record)

    def put(self, plan: RestorePlan) -> None:
        assert self._tables.history is not None
        self._notes.put(IN_PLACE, _record_of(self._tables.history, plan, False))

    def put_next(self, timeline: bytes, plan: RestorePlan, copies: bool) -> None:
        """Add the plan of the next timeline.  The present one stays, in case that never begins."""
        present = self._record()
        kept = [present] if present else []
        self._notes.put(IN_PLACE, _record_of(timeline, plan, copies), *kept)

    def remove(self) -> None:
        self._notes.put(IN_PLACE)

    def _record(self) -> InPlacePlan | None:
        for record in self._notes.read(IN_PLACE):
            if self._is_current(record) or self._is_unfinished(record):
                return record
        return None

    def _is_current(self, record: InPlacePlan) -> bool:
        assert self._tables.history is not None
        return record.timeline == self._tables.history.hex()

    def _is_unfinished(self, record: InPlacePlan) -> bool:
        """A forced start or a truncation leaves the data partial, unless that removes all of it."""
        table = self._tables.in_force
        if not (record.copies and table.restoring):
            return False
        for cut in table.cuts:
            if cut.history.hex() == record.timeline:
                return all(later.kept or later.tid for later in since(table.cuts, cut.history))
        return False


def _record_of(timeline: bytes, plan: RestorePlan, copies: bool) -> InPlacePlan:
    point = plan.point
    undo = plan.undo or NO_POINT
    return InPlacePlan(timeline.hex(), point.location, point.branch, point.tid, undo.location,
                       undo.branch, undo.tid, plan.newest, plan.reported, copies)

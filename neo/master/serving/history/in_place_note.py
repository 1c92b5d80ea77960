"""What the cluster remembers of an in-place restore (docs/design/restores.md, "In place")."""
from ....cluster.table.timelines import since
from ....protocol.types import BackupPoint, ClientKind, RestorePlan
from ...notes import Notes, Record
from ...tables import Tables

# Records of a timeline and two locations; two branches and tids, `newest`, `reported`, and whether
# that timeline has begun with incomplete data.
NOTE = 'in place'
NO_POINT = BackupPoint('', 0, 0)
KEPT_OUT = ClientKind.APPLICATION, ClientKind.BACKUP
UNFINISHED = ('a restore has not finished. If `neoctl restore --in-place` is no longer running,'
              ' repeat it')


class InPlaceNote:

    def __init__(self, tables: Tables, notes: Notes) -> None:
        self._tables = tables
        self._notes = notes

    def read(self) -> RestorePlan | None:
        record = self._record()
        if record is None:
            return None
        (_, location, undo_location), numbers = record
        branch, tid, undo_branch, undo_tid, newest, reported, _ = numbers
        undo = BackupPoint(undo_location, undo_branch, undo_tid) if undo_tid else None
        return RestorePlan(BackupPoint(location, branch, tid), undo, newest, reported)

    def is_unfinished(self) -> bool:
        record = self._record()
        return record is not None and self._is_unfinished(record)

    def put(self, plan: RestorePlan) -> None:
        assert self._tables.history is not None
        self._notes.put_records(NOTE, [_record_of(self._tables.history, plan, False)])

    def put_next(self, timeline: bytes, plan: RestorePlan, copies: bool) -> None:
        """Add the plan of the next timeline.  The present one stays, in case that never begins."""
        present = self._record()
        kept = [present] if present else []
        self._notes.put_records(NOTE, [_record_of(timeline, plan, copies), *kept])

    def remove(self) -> None:
        self._notes.put(NOTE)

    def _record(self) -> Record | None:
        for record in self._notes.records(NOTE, 3, 7):
            if self._is_current(record) or self._is_unfinished(record):
                return record
        return None

    def _is_current(self, record: Record) -> bool:
        assert self._tables.history is not None
        (timeline, *_), _ = record
        return timeline == self._tables.history.hex()

    def _is_unfinished(self, record: Record) -> bool:
        """A forced start or a truncation leaves the data partial, unless that removes all of it."""
        (timeline, *_), (*_, copies) = record
        table = self._tables.in_force
        if not (copies and table.restoring):
            return False
        for cut in table.cuts:
            if cut.history.hex() == timeline:
                return all(later.kept or later.tid for later in since(table.cuts, cut.history))
        return False


def _record_of(timeline: bytes, plan: RestorePlan, copies: bool) -> Record:
    point = plan.point
    undo = plan.undo or NO_POINT
    return ((timeline.hex(), point.location, undo.location),
            (point.branch, point.tid, undo.branch, undo.tid, plan.newest, plan.reported,
             int(copies)))

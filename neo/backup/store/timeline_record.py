"""The record of how each timeline has followed another, and of when restores have finished
(docs/design/restores.md, "What is recorded").  The cluster forgets the oldest of these facts, and
may be lost.  Without them, a restore refuses more times."""
from collections.abc import Iterable
from typing import NamedTuple

from ...protocol.types import ClockGap, Cut, RestoreEnd
from ..medium.interface import Medium
from .sealed_files import SealedFile

NAME = 'timelines'
SEAL = 2 ** 32 + 1
# The `source` of a RestoreEnd by which a cluster became the site with the data that it had.
ACCEPTED = bytes(16)


class BranchPoint(NamedTuple):
    """The cluster has left the timeline `former` for `history`, as in a Cut."""
    former: bytes
    history: bytes
    tid: int
    last: int
    is_forced: bool


class Timelines(NamedTuple):
    branch_points: tuple[BranchPoint, ...] = ()
    restores: tuple[RestoreEnd, ...] = ()
    clock_gaps: tuple[ClockGap, ...] = ()

    def with_facts(self, cuts: Iterable[Cut], restores: Iterable[RestoreEnd],
                   clock_gaps: Iterable[ClockGap] = ()) -> 'Timelines':
        """Return the record with what a cluster has reported."""
        branch_points = [BranchPoint(cut.former, cut.history, cut.tid, cut.last, bool(cut.kept))
                         for cut in cuts]
        # A restore whose end was not committed finishes again, with the same last transaction.
        ends = {(end.history, end.last, end.source == ACCEPTED): end
                for end in (*self.restores, *restores)}
        gaps = {gap.first: gap for gap in (*self.clock_gaps, *clock_gaps)}
        return Timelines(tuple(dict.fromkeys([*self.branch_points, *branch_points])),
                         tuple(ends.values()),
                         tuple(gap for gap in gaps.values() if gap.behind or gap.ahead))


class TimelineRecord:

    def __init__(self, medium: Medium, key: bytes | None) -> None:
        self._file = SealedFile(medium, key, NAME, SEAL)

    def read(self) -> Timelines:
        fields = self._file.read()
        if fields is None:
            return Timelines()
        return Timelines(tuple(BranchPoint(*found) for found in fields['branch_points']),
                         tuple(RestoreEnd(*found) for found in fields['restores']),
                         tuple(ClockGap(*found) for found in fields.get('clock_gaps', ())))

    def add(self, cuts: Iterable[Cut], restores: Iterable[RestoreEnd],
            clock_gaps: Iterable[ClockGap] = ()) -> None:
        """Record what is new, as the writer."""
        recorded = self.read()
        completed = recorded.with_facts(cuts, restores, clock_gaps)
        if completed != recorded:
            self._file.write(completed._asdict())

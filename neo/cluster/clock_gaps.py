"""What a time means if tids have differed from the system's clock (docs/design/restores.md, "When
the clock steps")."""
from collections.abc import Iterable

from ..protocol.types import ClockGap
from .formatting import duration
from .ids import tid_at, time_of


def other_readings(gaps: Iterable[ClockGap], time: int, last_tid: int) -> dict[int, ClockGap]:
    """Return the points that `time` means by the system's clock, each with the gap that moves it.
    `last_tid` is the last transaction up to `time`.

    If tids were 10 minutes behind from 9:00 to 9:10, then 9:15 means 9:05, and 9:03 means 9:00."""
    readings = {}
    for gap in gaps:
        first = time_of(gap.first)
        last = time_of(gap.last)
        shift = gap.behind - gap.ahead
        if first - gap.ahead < time_of(time) < last + gap.behind:
            readings[tid_at(min(max(time_of(time) - shift, first), last))] = gap
    # A commit after the gaps has the right time, and follows all those that have not.
    if all(gap.last < last_tid for gap in readings.values()):
        return {}
    return {min(max(point, gap.first), gap.last): gap for point, gap in readings.items()}


def difference(gap: ClockGap) -> str:
    if gap.behind:
        return "%s behind the system's clock" % duration(gap.behind)
    return "%s ahead of the system's clock" % duration(gap.ahead)

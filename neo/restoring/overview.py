"""From when to when the site can be restored, and the events between.  It asks the same lookup as a
restore does, so the two cannot disagree."""
from collections.abc import Iterator
from itertools import pairwise

from ..backup.location import Location
from ..backup.store.branches import Span
from ..backup.store.timeline_record import ACCEPTED
from ..backup.verifying import checking, report
from ..cluster.ids import tid_text, time_of, utc
from ..cluster.table.timeline_ids import Event, start_of
from .backups import Backups
from .catalog import Catalog, ClusterBackup
from .eras import lineage
from .lookup import Lookup

EVENTS = {Event.CREATION: 'a new cluster was created',
          Event.TRUNCATION: 'the cluster was truncated',
          Event.ROLLBACK: 'a restore rolled the cluster back',
          Event.RESTORE: 'a restore began',
          Event.FORCED_START: 'the start of the cluster was forced',
          Event.PROMOTION: 'the standby was promoted',
          Event.SWITCHOVER: 'a switchover made this the active site',
          Event.FOLLOWING: 'the cluster removed what the other site lacks'}


def overview(catalog: Catalog) -> Iterator[str]:
    ranges = _known_ranges(catalog)
    if not ranges:
        return
    lines = [(first, 1, 'between %s and %s' % (_time(first), _time(last)))
             for first, last in ranges]
    lines += [(time, 0, '  %s: %s' % (_time(time), text))
              for former, backup in pairwise([None, *catalog]) if backup
              for time, text in _events(backup, former)
              if time > ranges[0][0]]
    yield 'the site can be restored to any time'
    for *_, line in sorted(lines):
        yield '  ' + line


def listing(backups: Backups, location: Location, now: float, has_overview: bool) -> Iterator[str]:
    """Yield what `neobackup --list` shows."""
    directory = backups.directory(location)
    yield from report.lines(directory, now)
    yield from report.problems(directory)
    yield from checking.find_missing(directory, directory.contents.marked())
    if has_overview:
        yield from overview(backups.catalog(location, with_earlier=True))


def _known_ranges(catalog: Catalog) -> list[Span]:
    lookup = Lookup(catalog)
    ranges: list[Span] = []
    for first, last in lookup.known_parts(pairwise(lookup.edges())):
        if ranges and ranges[-1][1] + 1 == first:
            first = ranges.pop()[0]
        ranges.append((first, last))
    return ranges


def _events(backup: ClusterBackup, former: ClusterBackup | None) -> Iterator[tuple[int, str]]:
    branch_points = {point.history: point for point in backup.timelines.branch_points}
    histories = {history for side in backup.eligible_sides[:1] for history in lineage(backup, side)}
    for history in histories:
        start = start_of(history)
        if start is None or former is None and start.event is Event.CREATION:
            continue
        text = EVENTS[start.event]
        if former and start.event is Event.CREATION:
            text += '. The backup of the former one is in %s' % former.location
        if start.event in (Event.TRUNCATION, Event.ROLLBACK) and history in branch_points:
            text += ' to ' + tid_text(branch_points[history].tid)
        yield start.time, text
    for restore in backup.timelines.restores:
        if restore.source == ACCEPTED:
            yield restore.time, 'the data of another volume was accepted as the site'
        elif restore.history in histories:
            yield restore.time, 'the cluster was restored to ' + tid_text(restore.last)


def _time(tid: int) -> str:
    return str(utc(time_of(tid)))

"""`neoctl top`: what uses space in the database, and what conflicts."""
import time
from argparse import Namespace
from collections.abc import Callable

from ..client.history.usage import ClassUsage, Usage, Watcher
from ..client.packing.pack import DAY
from ..client.Storage import Storage
from ..cluster.ids import tid_at, time_of, utc
from ..cluster.monitoring import summary
from ..copying.progress import Line
from ..ctl import top
from ..ctl.tables import Data
from ..protocol.packets import DescribeCluster, DescribeConflicts
from ..protocol.types import MAX_TIME
from ..runtime.ask import NoAnswer
from .call import Call, Result
from .client_connection import connected, masters
from .progress import progress_line

PACKED = ('The history was packed up to %s: older data is counted only if the pack kept it.')
PACKING = ('A pack ran during the scan, so the figures may be too low. Run this again after the'
           ' pack.')
TOO_MANY = 'There are too many %ss to count them all, so their figures may be too low.'


def show(call: Call) -> Result:
    """Show the progress on stderr.  Raise Nothing or NoAnswer."""
    options = call.options
    since = options.since if options.days is None else tid_at(time.time() - options.days * DAY)
    found: Data = {'since': None if since is None else utc(time_of(since)), 'notes': []}
    description = call.describe()
    masters(description)                # it refuses a cluster that is not running
    if since is not None and since > max(tid_at(time.time()), description.last_tid):
        raise summary.Nothing('%s is in the future. Times are in UTC, unless an offset is given:'
                              ' "2026-12-31 14:30 +01:00"' % found['since'])
    if options.topic in (None, 'conflicts'):
        try:
            found['conflicts'] = top.conflicts(call.ask(DescribeConflicts(
                min(max(0.0, time_of(since or 0)), float(MAX_TIME)))))
        except NoAnswer as error:
            if options.topic:
                raise
            found['conflicts'] = None
            found['notes'].append('Conflicts are unavailable: %s' % error)
    if options.topic != 'conflicts':
        with progress_line() as line, connected(description, options.timeout, call.tls) as storage:
            _scan(found, storage, description, options, since, line)
    return Result(found, top.lines(found, options.limit))


def _scan(found: Data, storage: Storage, description: DescribeCluster.Answer, options: Namespace,
          since: int | None, line: Line) -> None:
    usage: Usage = storage.usage()
    packed = usage.table().packed
    has_classes = options.topic != 'transactions'
    has_former = has_classes and since is not None and (not packed or since > packed)
    steps = Steps(line, 1 + has_classes + has_former)
    if has_classes:
        usage.count_current(steps.objects('objects', len(storage)))
    if has_former:
        usage.count_former(since or 0, steps.objects('earlier objects', len(storage)))
    usage.count_history(0 if has_classes else since or 0, since or 0,
                        0 if options.topic == 'classes' else options.limit,
                        steps.history(usage.last_tid))
    found['last_tid'] = '0x%016x' % usage.last_tid
    if has_classes:
        found.update(_classes(usage, since is not None, has_former))
    if options.topic != 'classes':
        found['transactions'] = [
            {'tid': '0x%016x' % commit.tid, 'time': utc(time_of(commit.tid)), 'bytes': commit.bytes,
             'objects': commit.objects, 'class': commit.main_class or None, 'user': user,
             'description': text} for commit, user, text in usage.largest()]
        _add_writers(found, usage, options.limit)
    if packed and (since or 0) <= packed and (since is not None or 'transactions' in found):
        found['notes'].append(PACKED % utc(time_of(packed)))
    pack = description.table and summary.pack(description)
    if pack and pack['state'] != 'done' or usage.table().packed != packed:
        found['notes'].append(PACKING)


def _add_writers(found: Data, usage: Usage, limit: int) -> None:
    found['written'] = sum([used.growth for used in usage.classes.values()])
    for name, writers in ('user', usage.users), ('description', usage.descriptions):
        found[name + 's'] = [{name: text, **share._asdict()}
                             for text, share in writers.largest(limit)]
        if not writers.is_exact:
            found['notes'].append(TOO_MANY % name)


def _classes(usage: Usage, has_growth: bool, has_former: bool) -> Data:
    def figures(used: ClassUsage) -> Data:
        stored = max(used.stored, used.current)     # a pack may have come between the scans
        return {'bytes': stored, 'current': used.current, 'history': stored - used.current,
                'objects': used.objects, 'revisions': used.revisions,
                'growth': used.growth if has_growth else None,
                'current_growth': used.current - used.former if has_former else None,
                'objects_growth': used.objects - used.former_objects if has_former else None}
    classes = [{'class': name or None, **figures(used)}
               for name, used in sorted(usage.classes.items())]
    return {'total': {key: None if zero is None else sum([row[key] for row in classes])
                      for key, zero in figures(ClassUsage()).items()},
            'classes': sorted(classes, key=lambda row: -row['bytes'])}


class Steps:

    def __init__(self, line: Line, number: int) -> None:
        self._line, self._number = line, number
        self._begun = 0

    def objects(self, name: str, total: int) -> Watcher:
        return self._next(name, lambda read, tid: (read / max(total, 1), ''))

    def history(self, last_tid: int) -> Watcher:
        """Measure progress by commit time, since the number of revisions is unknown."""
        first = None

        def place(read: int, tid: int) -> tuple[float, str]:
            nonlocal first
            at = time_of(tid)
            first = at if first is None else first
            return (at - first) / max(time_of(last_tid) - first, 1e-6), ', at ' + utc(at)
        return self._next('history', place)

    def _next(self, name: str, place: Callable[[int, int], tuple[float, str]]) -> Watcher:
        self._begun += 1
        step = 'step %d of %d, %s' % (self._begun, self._number, name)

        def watch(read: int, tid: int) -> None:
            part, where = place(read, tid)
            if self._line.is_due():
                self._line.show('%s: %d%%, %d read%s' % (step, min(99, 100 * part), read, where))
        return watch

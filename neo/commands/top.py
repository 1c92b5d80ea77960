"""`neoctl top`: what uses space in the database, and what conflicts."""
import time
from collections.abc import Callable, Iterator, Sequence
from operator import itemgetter
from typing import TYPE_CHECKING

from ..cli.progress import Line, progress_line
from ..cli.tables import (CLASS, DESCRIPTION, OID, TIME, USER, Column, Data, number_column,
                          paragraphs, size, size_column, table, text_column)
from ..cli.tids import future_text, is_future, tid
from ..cluster.durations import UNITS
from ..cluster.formatting import count, duration
from ..cluster.ids import tid_at, time_of, utc
from ..cluster.monitoring import summary
from ..cluster.monitoring.conflicts import RANK
from ..protocol.limits import TOP_ROWS
from ..protocol.packets import DescribeCluster, DescribeConflicts
from ..protocol.types import MAX_TIME
from ..runtime.ask import NoAnswer
from .base.arguments import argument, number_of_days, up_to
from .base.command import Output, Query, Result
from .base.connection import master_addresses

if TYPE_CHECKING:
    from ..client.history.usage import Usage, Watcher
    from ..client.Storage import Storage

PACKED = 'The history was packed up to %s: older data is counted only if the pack kept it.'
PACKING = ('A pack ran during the scan, so the figures may be too low. Run this again after the'
           ' pack.')
TOO_MANY = 'There are too many %ss to count them all, so their figures may be too low.'
COUNTED = ('Bytes are as stored: after compression, with blobs, for one copy, without indexes and'
           ' metadata.')
HISTORY = '`history` is old revisions and deleted objects: a pack removes them.'
WAITED = ('`failed` conflicts could not be resolved. `waited` is how long commits took to detect'
          ' them.')


class Top(Query):
    name = 'top'
    help = ('show which classes, users and transactions use the most space, and on which objects'
            ' requests fail. Reads all records at background priority')
    details = """The storages read no blob files, and your application's code is not needed. Ctrl-C
        cancels the scan. If a storage is lost, the scan continues on other copies."""

    topic: str | None = argument(
        nargs='?', choices=('classes', 'transactions', 'conflicts'), help='show only these'
        ' (default: all three). `transactions` includes the users and descriptions, and `conflicts`'
        ' reads no records')
    since: int | None = argument(
        '--since', exclusive=True, type=tid, metavar='TIME', help='show the growth since then, and'
        ' only later transactions and conflicts: "2026-12-31 14:30" (UTC), a UNIX timestamp or a'
        ' tid')
    days: float | None = argument('--days', exclusive=True, type=number_of_days, metavar='N',
                                  help='the same for the last N days')
    limit: int = argument('--limit', type=up_to(TOP_ROWS), metavar='N', default=10,
                          help='lines in each table (default: 10)')

    def prepare(self) -> None:
        if self.days is not None:
            self.since = tid_at(time.time() - self.days * UNITS['d'])

    def run(self) -> Output:
        since = self.since
        found: Data = {'since': None if since is None else utc(time_of(since)), 'notes': []}
        description = self.cluster.describe()
        master_addresses(description)   # it refuses a cluster that is not running
        if since is not None and is_future(since, description.last_tid):
            raise summary.Nothing(future_text(since))
        if self.topic in (None, 'conflicts'):
            self._add_conflicts(found)
        if self.topic != 'conflicts':
            with progress_line() as line, self.cluster.client(description) as storage:
                self._scan(found, storage, description, line)
        return Result(found, _lines(found, self.limit))

    def _add_conflicts(self, found: Data) -> None:
        since = min(max(0.0, time_of(self.since or 0)), float(MAX_TIME))
        try:
            found['conflicts'] = conflict_data(self.cluster.ask(DescribeConflicts(since)))
        except NoAnswer as error:
            if self.topic:
                raise
            found['conflicts'] = None
            found['notes'].append('Conflicts are unavailable: %s' % error)

    def _scan(self, found: Data, storage: 'Storage', description: DescribeCluster.Answer,
              line: Line) -> None:
        usage: Usage = storage.usage()
        packed = usage.table().packed
        has_since = self.since is not None
        since = self.since or 0
        has_classes = self.topic != 'transactions'
        has_transactions = self.topic != 'classes'
        has_former = has_classes and has_since and (not packed or since > packed)

        steps = Steps(line, 1 + has_classes + has_former)
        if has_classes:
            usage.count_current(steps.objects('objects', len(storage)))
        if has_former:
            usage.count_former(since, steps.objects('earlier objects', len(storage)))
        first_read = 0 if has_classes else since
        largest = self.limit if has_transactions else 0
        usage.count_history(first_read, since, largest, steps.history(usage.last_tid))

        found['last_tid'] = '0x%016x' % usage.last_tid
        if has_classes:
            found.update(_class_data(usage, has_since, has_former))
        if has_transactions:
            found['transactions'] = _transaction_data(usage)
            _add_writers(found, usage, self.limit)
        if packed and since <= packed and (has_since or has_transactions):
            found['notes'].append(PACKED % utc(time_of(packed)))
        pack = description.table and summary.pack(description)
        if pack and pack['state'] != 'done' or usage.table().packed != packed:
            found['notes'].append(PACKING)


def conflict_data(answer: DescribeConflicts.Answer) -> Data:
    rows = [(conflict.oid, {'class': conflict.class_name or None, 'conflicts': conflict.met,
                            'failed': conflict.failed, 'seconds': conflict.microseconds / 1e6,
                            'description': conflict.description or None})
            for conflict in sorted(answer.conflicts, key=RANK, reverse=True)]
    return {'since': utc(answer.since),
            'classes': [row for oid, row in rows if oid is None],
            'objects': [{'oid': '0x%016x' % oid, **row} for oid, row in rows if oid is not None]}


def _transaction_data(usage: 'Usage') -> list[Data]:
    return [{'tid': '0x%016x' % commit.tid, 'time': utc(time_of(commit.tid)), 'bytes': commit.bytes,
             'objects': commit.objects, 'class': commit.main_class or None, 'user': user,
             'description': text} for commit, user, text in usage.largest()]


def _add_writers(found: Data, usage: 'Usage', limit: int) -> None:
    found['written'] = sum([used.growth for used in usage.classes.values()])
    for name, writers in ('user', usage.users), ('description', usage.descriptions):
        found[name + 's'] = [{name: text, **share._asdict()}
                             for text, share in writers.largest(limit)]
        if not writers.is_exact:
            found['notes'].append(TOO_MANY % name)


def _class_data(usage: 'Usage', has_growth: bool, has_former: bool) -> Data:
    from ..client.history.usage import ClassUsage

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

    def objects(self, name: str, total: int) -> 'Watcher':
        return self._next(name, lambda read, tid: (read / max(total, 1), ''))

    def history(self, last_tid: int) -> 'Watcher':
        """Measure progress by commit time, since the number of revisions is unknown."""
        first = None

        def place(read: int, tid: int) -> tuple[float, str]:
            nonlocal first
            at = time_of(tid)
            first = at if first is None else first
            return (at - first) / max(time_of(last_tid) - first, 1e-6), ', at ' + utc(at)
        return self._next('history', place)

    def _next(self, name: str, place: Callable[[int, int], tuple[float, str]]) -> 'Watcher':
        self._begun += 1
        step = 'step %d of %d, %s' % (self._begun, self._number, name)

        def watch(read: int, tid: int) -> None:
            part, where = place(read, tid)
            if self._line.is_due():
                self._line.show('%s: %d%%, %d read%s' % (step, min(99, 100 * part), read, where))
        return watch


def _lines(found: Data, limit: int) -> list[str]:
    parts: list[list[str]] = []
    if 'classes' in found:
        parts += _classes(found, limit)
    if 'transactions' in found:
        parts += [*_writers(found), _transactions(found)]
    if found.get('conflicts'):
        parts += _conflicts(found['conflicts'], limit)
    explanations = []
    if 'transactions' in found or 'classes' in found:
        explanations.append(COUNTED)
    if 'classes' in found:
        explanations.append(HISTORY)
    if found.get('conflicts') and found['conflicts']['classes']:
        explanations.append(WAITED)
    parts.append(explanations + found['notes'])
    return paragraphs(parts)


def _classes(found: Data, limit: int) -> Iterator[list[str]]:
    classes, total = found['classes'], found['total']
    yield ['%s in %s and their history: %s current, %s history' % (
        size(total['bytes']), count(total['objects'], 'object'), size(total['current']),
        size(total['history']))]
    columns = [size_column('bytes'), _share('bytes', total), size_column('current'),
               size_column('history'), number_column('objects'), number_column('revisions'), CLASS]
    yield _ranking('Classes by bytes', classes, 'bytes', columns, limit)
    yield _ranking('Classes by number', classes, 'objects', [
        number_column('objects'), _share('objects', total), size_column('current'),
        ('average', lambda row: size(row['current'] // row['objects'])), CLASS], limit)
    if found['since']:
        net: list[Column] = [] if total['current_growth'] is None else [
            _change('current', size), _change('objects', str)]
        yield _ranking('Classes by growth since %s: %s' % (found['since'], size(total['growth'])),
                       classes, 'growth',
                       [size_column('growth'), _share('growth', total), *net, CLASS], limit)


def _writers(found: Data) -> Iterator[list[str]]:
    since = ' since ' + found['since'] if found['since'] else ''
    for name in 'user', 'description':
        yield table('Growth by %s%s' % (name, since), found[name + 's'], [
            size_column('bytes'), _share('bytes', {'bytes': found['written']}),
            number_column('transactions'), number_column('objects'),
            text_column(name, DESCRIPTION)])


def _transactions(found: Data) -> list[str]:
    title = 'Largest transactions' + (' since ' + found['since'] if found['since'] else '')
    return table(title, found['transactions'], [
        size_column('bytes'), number_column('objects'), ('<tid', itemgetter('tid')),
        TIME, ('<mostly', lambda row: CLASS[1](row).rpartition('.')[2]),
        text_column('user', USER), text_column('description', DESCRIPTION)])


def _conflicts(found: Data, limit: int) -> Iterator[list[str]]:
    columns = [number_column('conflicts'), number_column('failed'),
               ('waited', lambda row: _seconds(row['seconds']))]
    loser: Column = '<a request that lost', text_column('description', DESCRIPTION)[1]
    yield table('Conflicts by class since ' + found['since'], found['classes'][:limit],
                [*columns, CLASS, loser])
    if found['objects']:
        yield table('Conflicts by object', found['objects'][:limit], [*columns, OID, CLASS, loser])


def _ranking(title: str, classes: list[Data], key: str, columns: Sequence[Column],
             limit: int) -> list[str]:
    rows = sorted([row for row in classes if row[key]], key=itemgetter(key), reverse=True)
    if len(rows) > limit:
        title += ' (%d of %d)' % (limit, len(rows))
    return table(title, rows[:limit], columns)


def _change(heading: str, show: Callable[[int], str]) -> Column:
    key = heading + '_growth'
    return heading, lambda row: '+' * (row[key] > 0) + show(row[key])


def _share(key: str, total: Data) -> Column:
    return 'share', lambda row: '%.1f%%' % (100 * row[key] / total[key])


def _seconds(seconds: float) -> str:
    return '%.3f s' % seconds if seconds < 60 else duration(seconds)

"""`neoctl log`: who committed what, and when."""
import sys
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import TYPE_CHECKING

from ..cli import zodb_ids
from ..cli.progress import Line
from ..cli.tables import Data, id_text, short, short_oid, size
from ..cli.tids import future_text, is_future
from ..cluster.clock_gaps import difference, other_readings
from ..cluster.formatting import count, printable
from ..cluster.ids import time_of, utc
from ..cluster.monitoring.summary import Nothing
from ..protocol.types import MAX_ID, ClockGap
from ..runtime.system.output import is_result_lost
from .base.arguments import argument, up_to
from .base.command import Misused, Output, Query, Result

if TYPE_CHECKING:
    from ..inspection.snapshot import Snapshot
    from ..inspection.transactions import Transaction, Written

PAGE = 20                       # transactions
USER, DESCRIPTION = 40, 200     # characters in a line of the list
TRANSACTION = '%-23s  %-18s  %7s  %8s  %-24s  %s'
RECORD = '%-12s  %8s  %s'
PACKED = ('The history was packed up to %s: earlier transactions are incomplete, or are no longer'
          ' listed.')


class Log(Query):
    name = 'log'
    help = ('list transactions, newest first, with their users and descriptions. Given a tid, list'
            ' the objects that it wrote')
    details = """It reads one snapshot, at background priority. `--user` and `--grep` ignore case,
        and take no patterns. They read the metadata of each transaction until they have enough
        matches, so `--since` makes them faster."""

    tid: int | None = argument(nargs='?', type=zodb_ids.exact_tid, metavar='TID',
                               help='as this list or a message of ZODB shows it')
    since: int | None = argument(
        '--since', type=zodb_ids.first_tid, metavar='TIME',
        help='only from then on: "2026-12-31 14:30" (UTC), a UNIX timestamp or a tid')
    until: int | None = argument('--until', type=zodb_ids.last_tid, metavar='TIME',
                                 help='only up to then; a date alone includes that day')
    user: str | None = argument(
        '--user', metavar='NAME',
        help="only those of this user, with or without the path of Zope's user folder")
    grep: str | None = argument('--grep', metavar='TEXT',
                                help='only those whose description contains this text')
    oid: int | None = argument('--oid', type=zodb_ids.oid, metavar='OID',
                               help='only those that wrote this object')
    limit: int | None = argument(
        '--limit', type=up_to(10 ** 9), metavar='N',
        help='most lines (default: %d transactions, or all objects of one)' % PAGE)

    def prepare(self) -> None:
        filters = self.since, self.until, self.user, self.grep, self.oid
        if self.tid is not None and any(value is not None for value in filters):
            raise Misused('give either a TID, or options that search for transactions')
        if self.since is not None and self.until is not None and self.since > self.until:
            raise Misused('--since is later than --until')

    def run(self) -> Output:
        description = self.cluster.describe()
        with self.cluster.snapshot(holds_history=True, description=description) as (snapshot, line):
            if self.tid is None:
                found = self._list(snapshot, line)
            else:
                found = self._show_one(self.tid, snapshot, line)
            snapshot.check_timeline()
        found['notes'] += _clock_notes('--since', self.since, description.clock_gaps)
        found['notes'] += _clock_notes('--until', self.until, description.clock_gaps)
        if self.is_json:
            return Result(found, ())
        for note in found['notes']:
            print(note, file=sys.stderr)
        return None

    def _list(self, snapshot: 'Snapshot', line: Line) -> Data:
        """Print the matches as they are found, unless JSON is wanted."""
        from ..inspection import transactions
        last = MAX_ID if self.until is None else self.until
        search = transactions.Search(self.since or 0, last, self.oid, self.user, self.grep)
        if is_future(search.first, snapshot.tid):
            raise Nothing(future_text(search.first))

        def watch(tid: int) -> None:
            if line.is_due():
                line.show('searching, at %s' % utc(time_of(tid)))
        log = transactions.Log(snapshot)
        limit = self.limit or PAGE
        rows: list[Data] = []
        matches = 0
        oldest = search.first
        for run in log.search(search, limit, watch):
            snapshot.check_timeline()
            if self.is_json:
                rows += map(_transaction, run)
            elif not _print(line, _transaction_lines(run, has_heading=not matches)):
                return {'notes': []}
            matches += len(run)
            if matches == limit:
                oldest = run[-1].tid
        notes = []
        if not matches:
            notes.append('No transaction matches.')
        elif matches == limit and self.limit is None:
            notes.append('These are the latest %d. For earlier ones, use --limit or --until.'
                         % PAGE)
        notes += _packed(snapshot, oldest)
        if log.corrupt:
            notes.append('The user and description of %s are corrupt in all copies, so they cannot'
                         ' be searched.' % count(log.corrupt, 'transaction'))
        return {'last_tid': id_text(snapshot.tid), 'transactions': rows, 'notes': notes}

    def _show_one(self, tid: int, snapshot: 'Snapshot', line: Line) -> Data:
        from ..inspection import transactions
        log = transactions.Log(snapshot)
        transaction = log.measured(tid)
        if transaction is None:
            sentences = ['there is no transaction %s.' % id_text(tid), *_packed(snapshot, tid)]
            raise Nothing(' '.join(sentences).removesuffix('.'))
        found = _transaction(transaction)
        records = map(_record, islice(log.records(tid), self.limit))
        if self.is_json:
            found['records'] = list(records)
        elif not _print(line, _record_lines(found, records)):
            return {'notes': []}
        notes = []
        if self.limit and self.limit < (transaction.objects or 0):
            notes.append('These are %d of %d objects.' % (self.limit, found['objects']))
        notes += _packed(snapshot, tid)
        return {**found, 'notes': notes}


def _clock_notes(option: str, time: int | None, gaps: Iterable[ClockGap]) -> list[str]:
    readings = {} if time is None else other_readings(gaps, time, 0)
    return ["Tids were %s then. If you took the time from the server's clock, use %s %s (%s)."
            % (difference(gap), option, id_text(other), utc(time_of(other)))
            for other, gap in readings.items()]


def _transaction(transaction: 'Transaction') -> Data:
    return {'tid': id_text(transaction.tid), 'time': utc(time_of(transaction.tid)),
            'user': transaction.user, 'description': transaction.description,
            'objects': transaction.objects, 'bytes': transaction.bytes}


def _transaction_lines(run: list['Transaction'], has_heading: bool) -> Iterator[str]:
    if has_heading:
        yield TRANSACTION % ('time', 'tid', 'objects', 'bytes', 'user', 'description')
    for row in map(_transaction, run):
        yield TRANSACTION % (
            row['time'], row['tid'],
            '?' if row['objects'] is None else row['objects'], size(row['bytes']),
            short(row['user'], USER), short(row['description'], DESCRIPTION))


def _record(written: 'Written') -> Data:
    return {'oid': id_text(written.oid), 'class': written.class_name or None,
            'bytes': written.bytes, 'deleted': written.is_deleted,
            'restores': written.restores and id_text(written.restores)}


def _record_lines(found: Data, records: Iterable[Data]) -> Iterator[str]:
    shown = {**found, 'bytes': size(found['bytes'])}
    for name, value in shown.items():
        first, *more = str('?' if value is None else value).splitlines() or ['-']
        yield '%-12s %s' % (name, first)
        yield from ['%-12s %s' % ('', text) for text in more]
    yield ''
    yield RECORD % ('oid', 'bytes', 'class')
    for row in records:
        what = row['class'] or '(unknown)'
        if row['bytes'] is None:
            what += ', corrupt'
        elif row['deleted']:
            what += ', deleted'
        elif row['restores']:
            what += ', restored as of ' + row['restores']
        yield RECORD % (short_oid(row['oid']), size(row['bytes']), what)


def _print(progress: Line, lines: Iterable[str]) -> bool:
    """Return whether anybody still reads the output."""
    progress.clear()
    for line in lines:
        print(printable(line))
        if is_result_lost():
            return False
    sys.stdout.flush()
    return not is_result_lost()


def _packed(snapshot: 'Snapshot', oldest: int) -> list[str]:
    packed = snapshot.cluster.table().packed
    return [PACKED % utc(time_of(packed))] if packed and oldest <= packed else []

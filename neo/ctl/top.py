"""Renders the JSON data of `neoctl top` as tables."""
from collections.abc import Callable, Iterator, Sequence
from operator import itemgetter

from ..cluster.formatting import duration
from ..cluster.ids import utc
from ..cluster.monitoring.conflicts import RANK
from ..protocol.packets import DescribeConflicts
from .show import count
from .tables import (CLASS, DESCRIPTION, OID, TIME, USER, Column, Data, number_column, paragraphs,
                     size, size_column, table, text_column)

COUNTED = ('Bytes are as stored: after compression, with blobs, for one copy, without indexes and'
           ' metadata.')
HISTORY = '`history` is old revisions and deleted objects: a pack removes them.'
WAITED = ('`failed` conflicts could not be resolved. `waited` is how long commits took to detect'
          ' them.')


def conflicts(answer: DescribeConflicts.Answer) -> Data:
    rows = [(conflict.oid, {'class': conflict.class_name or None, 'conflicts': conflict.met,
                            'failed': conflict.failed, 'seconds': conflict.microseconds / 1e6,
                            'description': conflict.description or None})
            for conflict in sorted(answer.conflicts, key=RANK, reverse=True)]
    return {'since': utc(answer.since),
            'classes': [row for oid, row in rows if oid is None],
            'objects': [{'oid': '0x%016x' % oid, **row} for oid, row in rows if oid is not None]}


def lines(found: Data, limit: int) -> list[str]:
    parts: list[list[str]] = []
    if 'classes' in found:
        parts += _classes(found, limit)
    if 'transactions' in found:
        parts += [*_writers(found), _transactions(found)]
    if found.get('conflicts'):
        parts += _conflicts(found['conflicts'], limit)
    parts.append([*[COUNTED] * ('transactions' in found or 'classes' in found),
                  *[HISTORY] * ('classes' in found),
                  *[WAITED] * bool(found.get('conflicts') and found['conflicts']['classes']),
                  *found['notes']])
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


# -- tables -------------------------------------------------------------------------------------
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

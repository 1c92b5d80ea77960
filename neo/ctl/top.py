"""Renders the JSON data of `neoctl top` as tables."""
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from operator import itemgetter
from typing import Any

from ..cluster.formatting import duration, escaped, size_text
from ..cluster.ids import utc
from ..protocol.packets import DescribeConflicts
from .show import count

Data = dict[str, Any]
# A heading, and the function that renders a cell.  A heading with `<` marks left-aligned text.
Column = tuple[str, Callable[[Data], str]]
size = partial(size_text, decimal=True)
USER, DESCRIPTION = 24, 80      # characters that are shown
CLASS: Column = '<class', lambda row: row['class'] or '(unknown)'
COUNTED = ('Bytes are as stored: after compression, with blobs, for one copy, without indexes and'
           ' metadata.')
HISTORY = '`history` is old revisions and deleted objects: a pack removes them.'
WAITED = ('`failed` conflicts could not be resolved. `waited` is how long commits took to detect'
          ' them.')


def conflicts(answer: DescribeConflicts.Answer) -> Data:
    rows = [(conflict.oid, {'class': conflict.class_name or None, 'conflicts': conflict.met,
                            'failed': conflict.failed, 'seconds': conflict.microseconds / 1e6})
            for conflict in answer.conflicts]
    return {'since': utc(answer.since),
            'classes': [row for oid, row in rows if oid is None],
            'objects': [{'oid': '0x%016x' % oid, **row} for oid, row in rows if oid is not None]}


def lines(found: Data, limit: int) -> list[str]:
    parts: list[list[str]] = []
    if 'classes' in found:
        parts += _classes(found, limit)
    if 'transactions' in found:
        parts.append(_transactions(found))
    if found.get('conflicts'):
        parts += _conflicts(found['conflicts'], limit)
    parts.append([*[COUNTED] * ('transactions' in found or 'classes' in found),
                  *[HISTORY] * ('classes' in found),
                  *[WAITED] * bool(found.get('conflicts') and found['conflicts']['classes']),
                  *found['notes']])
    return [line for part in parts if part for line in ('', *part)][1:]


def _classes(found: Data, limit: int) -> Iterator[list[str]]:
    classes, total = found['classes'], found['total']
    yield ['%s in %s and their history: %s current, %s history' % (
        size(total['bytes']), count(total['objects'], 'object'), size(total['current']),
        size(total['history']))]
    columns = [_size('bytes'), _share('bytes', total), _size('current'), _size('history'),
               _number('objects'), _number('revisions'), CLASS]
    yield _ranking('Classes by bytes', classes, 'bytes', columns, limit)
    yield _ranking('Classes by number', classes, 'objects', [
        _number('objects'), _share('objects', total), _size('current'),
        ('average', lambda row: size(row['current'] // row['objects'])), CLASS], limit)
    if found['since']:
        net: list[Column] = [] if total['current_growth'] is None else [
            _change('current', size), _change('objects', str)]
        yield _ranking('Classes by growth since %s: %s' % (found['since'], size(total['growth'])),
                       classes, 'growth', [_size('growth'), _share('growth', total), *net, CLASS],
                       limit)


def _transactions(found: Data) -> list[str]:
    title = 'Largest transactions' + (' since ' + found['since'] if found['since'] else '')
    return _table(title, found['transactions'], [
        _size('bytes'), _number('objects'), ('<tid', itemgetter('tid')),
        ('<time (UTC)', lambda row: row['time'].removesuffix(' UTC')),
        ('<mostly', lambda row: CLASS[1](row).rpartition('.')[2]),
        ('<user', lambda row: _short(row['user'], USER)),
        ('<description', lambda row: _short(row['description'], DESCRIPTION))])


def _conflicts(found: Data, limit: int) -> Iterator[list[str]]:
    columns = [_number('conflicts'), _number('failed'),
               ('waited', lambda row: _seconds(row['seconds']))]
    yield _table('Conflicts by class since ' + found['since'], found['classes'][:limit],
                 [*columns, CLASS])
    if found['objects']:
        yield _table('Conflicts by object', found['objects'][:limit],
                     [*columns, ('<oid', lambda row: '%#x' % int(row['oid'], 16)), CLASS])


# -- tables -------------------------------------------------------------------------------------
def _ranking(title: str, classes: list[Data], key: str, columns: Sequence[Column],
             limit: int) -> list[str]:
    rows = sorted([row for row in classes if row[key]], key=itemgetter(key), reverse=True)
    if len(rows) > limit:
        title += ' (%d of %d)' % (limit, len(rows))
    return _table(title, rows[:limit], columns)


def _table(title: str, rows: Sequence[Data], columns: Sequence[Column]) -> list[str]:
    if not rows:
        return [title, '  none']
    filled = []
    for heading, show in columns:
        cells = [heading.lstrip('<'), *[escaped(show(row)) for row in rows]]
        width, pad = max(map(len, cells)), str.ljust if heading[0] == '<' else str.rjust
        filled.append([pad(cell, width) for cell in cells])
    return [title, *['  '.join(['', *cells]).rstrip() for cells in zip(*filled)]]


def _number(key: str) -> Column:
    return key, lambda row: str(row[key])


def _size(key: str) -> Column:
    return key, lambda row: size(row[key])


def _change(heading: str, show: Callable[[int], str]) -> Column:
    key = heading + '_growth'
    return heading, lambda row: '+' * (row[key] > 0) + show(row[key])


def _share(key: str, total: Data) -> Column:
    return 'share', lambda row: '%.1f%%' % (100 * row[key] / total[key])


def _short(text: str, most: int) -> str:
    text = ' '.join(text.split()) or '-'
    return text if len(text) <= most else text[:most - 1] + '…'


def _seconds(seconds: float) -> str:
    return '%.3f s' % seconds if seconds < 60 else duration(seconds)

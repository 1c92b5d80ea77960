"""Writes the measured figures into the tables of docs/speed.md."""
import re
from statistics import median

from ..peers import BenchError
from .results import NOW, Results
from .tables import TABLES, Cell, Table
from .trials import BENCHMARKS, is_neo

# The other tables of the page have a title in that corner.
MEASURED_TABLE = re.compile(r'^\| \| .*\n(?:\|.*\n)+', re.M)
MISSING = '–'


def rounded(value: float) -> str:
    """Keep three digits from 100 on, and two below: more would only show noise."""
    if isinstance(value, int):
        return str(value)
    if value >= 10_000:
        return format(round(float('%.3g' % value)), ',')
    if value >= 100:
        return '%d' % float('%.3g' % value)
    if value >= 9.95:
        return '%.0f' % value
    return '%.1f' % value if value >= 0.995 else '%.2f' % value


def text_of(cell: Cell, results: Results) -> str:
    # Later turns ran without the other columns, so the machine may have had another speed.
    planned = BENCHMARKS[cell.row.benchmark].pairs
    turns = results.turns(cell.row.benchmark, cell.setup)[:planned]
    if not cell.is_measured or not (is_neo(cell.setup) or cell.figure in turns[0][NOW]):
        return MISSING
    return rounded(median(turn[NOW][cell.figure] for turn in turns))


def markdown(table: Table, results: Results) -> str:
    lines = ['| | %s |' % ' | '.join(column.title for column in table.columns),
             '|---' * (len(table.columns) + 1) + '|']
    for row in table.rows:
        cells = [text_of(Cell(row, column), results) for column in table.columns]
        lines.append('| %s | %s |' % (row.title, ' | '.join(cells)))
    return '\n'.join(lines) + '\n'


def updated(page: str, results: Results) -> str:
    found = len(MEASURED_TABLE.findall(page))
    if found != len(TABLES):
        raise BenchError('the page has %d tables of figures instead of %d' % (found, len(TABLES)))
    tables = iter(TABLES)
    return MEASURED_TABLE.sub(lambda _: markdown(next(tables), results), page)

"""Writes the measured figures into the tables of docs/speed.md."""
import re

from ..peers import BenchError
from ..rounds import with_range
from .plan import shown_rounds
from .results import Results
from .tables import TABLES, Column, Row, Side, Table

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


def text_of(row: Row, column: Column, results: Results) -> str:
    if column.system in row.without:
        return MISSING
    values = [turns[Side(column.system)][row.figure + column.suffix]
              for turns in shown_rounds(row.benchmark, results)]
    return with_range(values, rounded)


def markdown(table: Table, rows: list[Row], results: Results) -> str:
    lines = ['| | %s |' % ' | '.join(column.title for column in table.columns),
             '|---' * (len(table.columns) + 1) + '|']
    for row in rows:
        cells = [text_of(row, column, results) for column in table.columns]
        lines.append('| %s | %s |' % (row.title, ' | '.join(cells)))
    return '\n'.join(lines) + '\n'


def check(page: str) -> None:
    found = len(MEASURED_TABLE.findall(page))
    if found != len(TABLES):
        raise BenchError('the page has %d tables of figures instead of %d' % (found, len(TABLES)))


def updated(page: str, results: Results) -> str:
    check(page)
    texts = (markdown(table, table.rows, results) for table in TABLES)
    return MEASURED_TABLE.sub(lambda _: next(texts), page)

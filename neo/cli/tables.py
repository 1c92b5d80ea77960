"""Renders lists of JSON objects, or rows of cells, as aligned tables."""
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from ..cluster.formatting import escaped, size_text

Data = dict[str, Any]
# A heading, and the function that renders a cell.  A heading with `<` marks left-aligned text.
Column = tuple[str, Callable[[Data], str]]
USER, DESCRIPTION = 24, 80      # characters that are shown
CLASS: Column = '<class', lambda row: row['class'] or '(unknown)'
OID: Column = '<oid', lambda row: short_oid(row['oid'])
TIME: Column = '<time', lambda row: row['time']


def table(title: str, rows: Sequence[Data], columns: Sequence[Column]) -> list[str]:
    if not rows:
        return [title, '  none']
    filled = []
    for heading, show in columns:
        cells = [heading.lstrip('<'), *[escaped(show(row)) for row in rows]]
        width, pad = max(map(len, cells)), str.ljust if heading[0] == '<' else str.rjust
        filled.append([pad(cell, width) for cell in cells])
    return [title, *['  '.join(['', *cells]).rstrip() for cells in zip(*filled)]]


def aligned(rows: Sequence[Sequence[str]]) -> list[str]:
    """Return one line per row, with `|` between the cells."""
    widths = [max(map(len, column)) for column in zip(*rows)]
    lines = []
    for row in rows:
        cells = [cell.ljust(width) for cell, width in zip(row, widths)]
        lines.append(' | '.join(cells).rstrip(' |'))
    return lines


def with_dashes(cells: Sequence[str | None]) -> list[str]:
    """Replace each empty cell by a dash, except at the end of the row."""
    last = max(place for place, cell in enumerate(cells) if cell)
    return [cell or ('-' if place < last else '') for place, cell in enumerate(cells)]


def paragraphs(parts: Iterable[list[str]]) -> list[str]:
    """Join the parts that have lines, with an empty line between them."""
    return [line for part in parts if part for line in ('', *part)][1:]


def number_column(key: str) -> Column:
    return key, lambda row: str(row[key])


def size_column(key: str) -> Column:
    return key, lambda row: size(row[key])


def text_column(key: str, most: int) -> Column:
    return '<' + key, lambda row: short(row[key] or '', most)


def size(amount: int | None) -> str:
    return '?' if amount is None else size_text(amount, decimal=True)


def short(text: str, most: int) -> str:
    """Return text as one line of at most `most` characters."""
    text = ' '.join(text.split()) or '-'
    return text if len(text) <= most else text[:most - 1] + '…'


def id_text(id: int) -> str:
    """Return an oid or a tid as JSON has it."""
    return '0x%016x' % id


def short_oid(text: str) -> str:
    return '%#x' % int(text, 16)

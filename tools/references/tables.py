"""Markdown tables, and their places in pages whose other text is edited directly."""
import sys
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def table(*rows: Iterable[str]) -> str:
    head, *others = [list(row) for row in rows]
    return '\n'.join('| %s |' % ' | '.join(row) for row in [head, ['---'] * len(head), *others])


def code(text: object) -> str:
    """Format text as code in a table cell."""
    return '`%s`' % str(text).replace('|', '\\|')


def with_tables(path: str, tables: dict[str, str]) -> dict[str, str]:
    """Return `{path: text}`, with each table between `<!-- NAME -->` and `<!-- end -->`."""
    page = (ROOT / path).read_text('utf-8')
    for name, text in tables.items():
        begin, end = '<!-- %s -->' % name, '<!-- end -->'
        before, found, after = page.partition(begin)
        _, closed, after = after.partition(end)
        if not (found and closed):
            sys.exit('%s has no place for a table: add %s and %s' % (path, begin, end))
        page = '\n\n'.join([before + begin, text, end + after])
    return {path: page}

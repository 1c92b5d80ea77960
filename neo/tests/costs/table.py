"""Which test checks which row of the table."""
from collections.abc import Callable

from ..forkserver import ROOT


# The cells `operation` and `round trips` of the rows that have a test.
CHECKED: set[tuple[str, str]] = set()


def checks[Test](operation: str, round_trips: str) -> Callable[[Test], Test]:
    CHECKED.add((operation, round_trips))
    return lambda test: test


def documented() -> set[tuple[str, str]]:
    text = (ROOT / 'docs' / 'design' / 'costs.md').read_text()
    _, *rows = [line[2:].split(' | ') for line in text.splitlines() if line.startswith('| ')]
    return {(cells[0], cells[2]) for cells in rows}

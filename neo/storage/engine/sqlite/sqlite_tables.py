"""What the parts of the SQLite engine may use of it."""
from collections.abc import Callable
from typing import Any, NamedTuple

from ..reserved_space import Reserve

Execute = Callable[..., Any]
Key = tuple[int, int]           # (oid, tid)
# Rows of one INSERT: each begins with opening the table and all of its indexes, which takes a third
# of the time for a row of 1 KiB.  More at once gain nothing.
TOGETHER = 50


def insert_together(statement: str) -> str:
    """Return the same INSERT for so many rows.  OR FAIL saves a third of its time: SQLite keeps no
    journal to undo only this statement, and any error ends the whole transaction anyway."""
    head, row = statement.replace('INSERT ', 'INSERT OR FAIL ').split(' VALUES ')
    return '%s VALUES %s' % (head, ', '.join([row] * TOGETHER))


class Tables(NamedTuple):
    """The engine's transaction.  The functions are those of SqlEngine."""
    path: str
    space: Reserve
    execute: Execute
    write: Execute
    write_many: Execute
    carefully: Execute
    survives: Callable[[Exception], bool]

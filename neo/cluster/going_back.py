"""What a node keeps on its disk has the format of the former release, as long as that release would
miss nothing in it (docs/design/databases.md, "Going back")."""
from collections.abc import Sequence
from typing import Any

from ..protocol.types import Table
from .partition_table import newer_features


def stored(table: Table | None) -> Any:
    """The table as it is written to a disk."""
    return table if table is None or newer_features(table) else Table.as_former(table)


def of_stored(value: Any) -> Table | None:
    """The way back."""
    if value is None:
        return None
    return Table.of(value) if len(value) == len(Table._fields) else Table.of_former(value)


def obstacles_in(*tables: Table | None) -> list[str]:
    """Why the former release must not start with these, in words."""
    return sorted({it for table in tables if table is not None for it in newer_features(table)})


def going_back_text(what: str, obstacles: Sequence[str]) -> str:
    """For the log; `what` is the kind of file."""
    if obstacles:
        return "the former release can't open this %s: %s" % (what, '; '.join(obstacles))
    return 'the former release can open this %s' % what

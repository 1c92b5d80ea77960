"""A node writes its disk in the format of the oldest release that would miss nothing in it
(docs/design/databases.md, "Downgrades").

Releases are named by their protocol versions.  *Obstacles* map the description of each feature in
use to the first release that knows it.
"""
from collections.abc import Iterable, Mapping
from typing import Any

from ...protocol.types import Member, Table
from ...protocol.versions import NEO_2_1, OLDER, OLDEST, PRESENT
from .partition_table import PERMANENT, TRANSIENT, PartitionTable, newer_features


def oldest_reader(obstacles: Mapping[str, int]) -> int:
    return max(obstacles.values(), default=OLDEST)


def stored(table: Table | None) -> Any:
    return None if table is None else Table.as_version(oldest_reader(newer_features(table)), table)


def of_stored(value: Any) -> Table | None:
    """Return the table that any release has written; its number of fields tells which one."""
    if value is None:
        return None
    for version in OLDER:
        try:
            return Table.of_version(version, value)
        except ValueError:
            continue
    return Table.of(value)


def stored_members(members: Iterable[Member], table: Table | None) -> tuple[Any, ...]:
    """Return the members with the fields that the oldest reader of their table knows."""
    version = oldest_reader(obstacles_in(table))
    return tuple([Member.as_version(version, member) for member in members])


def of_stored_members(values: Iterable[Any]) -> tuple[Member, ...]:
    return tuple([Member.of_version(PRESENT if len(value) == len(Member._fields) else NEO_2_1,
                                    value) for value in values])


def obstacles_in(*tables: Table | None) -> dict[str, int]:
    """Return the features of these tables that older releases must not ignore."""
    return {text: since for table in tables if table is not None
            for text, since in newer_features(table).items()}


def outgrows_neo_2_1(table: Table | PartitionTable) -> bool:
    """Return whether a feature that does not end by itself prevents a downgrade to NEO 2.1."""
    return any(since > NEO_2_1 and text not in TRANSIENT
               for text, since in newer_features(table).items())


def downgrade_text(what: str, obstacles: Mapping[str, int]) -> str:
    """Return a log line on which releases can open this `what` (a file).  NEO 2.2 always can.  If
    a reason is permanent, the others do not matter."""
    verdict = 'the former release can open this %s' % what
    reasons = [text for text in PERMANENT if text in obstacles][:1] or sorted(
        text for text, since in obstacles.items() if since > NEO_2_1)
    if reasons:
        return '%s; NEO 2.1 cannot: %s' % (verdict, '; '.join(reasons))
    if obstacles:
        return '%s; NEO 2.0 cannot: %s' % (verdict, '; '.join(sorted(obstacles)))
    return verdict

"""The note of finished restores, which outlasts their timelines."""
import re
from typing import NamedTuple

from ..cluster.notes.declared import RESTORE_ENDS, FinishedRestore
from ..protocol.limits import MAX_RESTORE_ENDS
from ..protocol.types import MAX_TID, RestoreEnd
from .notes import Notes

UUID = re.compile('[0-9a-f]{32}')


class NotedEnd(NamedTuple):
    end: RestoreEnd
    is_committed: bool          # the table that ends the restore is known to be


def noted_ends(notes: Notes) -> list[NotedEnd]:
    """Return the valid entries, oldest first."""
    found = []
    for noted in notes.read(RESTORE_ENDS):
        has_ids = UUID.fullmatch(noted.timeline) and UUID.fullmatch(noted.source)
        if has_ids and max(noted.time, noted.last) <= MAX_TID:
            end = RestoreEnd(bytes.fromhex(noted.timeline), noted.time, noted.last,
                             bytes.fromhex(noted.source))
            found.append(NotedEnd(end, noted.is_committed))
    return found


def put_ends(notes: Notes, entries: list[NotedEnd]) -> None:
    """Keep one more than is reported: the last one may never be committed."""
    notes.put(RESTORE_ENDS, *[
        FinishedRestore(end.history.hex(), end.source.hex(), end.time, end.last, is_committed)
        for end, is_committed in entries[-MAX_RESTORE_ENDS - 1:]])

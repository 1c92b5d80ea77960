"""The note of finished restores, which outlasts their timelines."""
import re
from typing import NamedTuple

from ..protocol.limits import MAX_RESTORE_ENDS
from ..protocol.types import MAX_TID, RestoreEnd
from .notes import Notes

NOTE = 'restore ends'           # records of a timeline and a source; time, last, is_committed
UUID = re.compile('[0-9a-f]{32}')


class NotedEnd(NamedTuple):
    end: RestoreEnd
    is_committed: bool          # the table that ends the restore is known to be


def noted_ends(notes: Notes) -> list[NotedEnd]:
    """Return the valid entries, oldest first."""
    found = []
    for (history, source), (time, last, is_committed) in notes.records(NOTE, 2, 3):
        if UUID.fullmatch(history) and UUID.fullmatch(source) and max(time, last) <= MAX_TID:
            end = RestoreEnd(bytes.fromhex(history), time, last, bytes.fromhex(source))
            found.append(NotedEnd(end, bool(is_committed)))
    return found


def put_ends(notes: Notes, entries: list[NotedEnd]) -> None:
    """Keep one more than is reported: the last one may never be committed."""
    notes.put_records(NOTE, [
        ((end.history.hex(), end.source.hex()), (end.time, end.last, int(is_committed)))
        for end, is_committed in entries[-MAX_RESTORE_ENDS - 1:]])

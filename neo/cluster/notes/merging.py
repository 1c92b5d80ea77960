"""Which version of a primary's note counts."""
from collections.abc import Iterable, Mapping

from ...protocol.limits import MAX_NOTES
from ...protocol.types import Note


def merged(known: Mapping[str, Note], notes: Iterable[Note]) -> dict[str, Note]:
    """Return the latest version of each note.  Of too many notes, the oldest are dropped."""
    ordered = sorted([*known.values(), *notes], key=lambda note: (note.term, note.serial))
    latest = {note.name: note for note in ordered}
    return {note.name: note for note in sorted(
        latest.values(), key=lambda note: (note.term, note.serial))[-MAX_NOTES:]}

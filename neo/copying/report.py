"""What a job has done, for a script to print.  It names all that was not copied or not compared."""
from dataclasses import dataclass
from typing import NamedTuple

LIST_LOST_BLOBS = 'To list the lost files that are in use, run `neoctl inspect --dangling`'


class Preview(NamedTuple):
    """What a refresh would do."""
    text: str


@dataclass(frozen=True)
class Report:
    source: str
    target: str
    is_target_a_cluster: bool
    last: int                   # 0 if the source is empty
    transactions: int
    state: str | None           # what a copy without history holds, in words
    is_incomplete: bool         # as its source
    has_placeholders: bool

    # What was compared.
    skipped: int                # the first transactions, which were only counted
    unread: int                 # the last ones, which were not read back
    unchecked: list[str]        # what could not be read as applications read it
    source_counts: str
    target_counts: str
    keeps_history: bool         # the target
    has_surplus: bool           # the target was seen to have revisions that the source has not

    # What the copy lacks.
    dropped: list[str]          # facts
    shortened: dict[int, str]   # metadata, by tid
    superseded: set[tuple[int, int]]    # records that their own transaction replaces: tid, oid
    lost_blobs: set[tuple[int, int]]
    left_behind: list[str]      # sentences

"""The place in a backup where its next file goes."""
from typing import NamedTuple


class Tip(NamedTuple):
    """Where the next file goes, as in Name and Summary."""
    copy: int
    branch: int
    parent: int = 0
    fork: int = 0
    after: int = 0
    whole_from: int = 0         # where the holes of earlier files end
    complete: bool = False      # was a backup completed in this branch?
    pruned: int = 0
    incomplete_after: int | None = None
    diverged: bool = False
    follows: tuple[int, ...] = ()
    unconfirmed: bool = False

"""Which branch a restore reads.  It never chooses between the sides of a fork."""
from contextlib import suppress
from copy import copy

from ...backup.store.branches import Branch, OrLatest, Span, choose, choose_among
from ...backup.store.commits import have_in_common, last_tid
from ...backup.store.directory import Directory
from ...backup.store.errors import BackupError, Damaged
from ...backup.store.sides import Side
from ...cluster.ids import tid_text

Choice = tuple[Branch, int]


class Undecided(BackupError):

    def __init__(self) -> None:
        super().__init__('the backup has forked, and this restore depends on the branch: choose'
                         ' one of those above. Nothing was changed')


def choose_point(directory: Directory, wanted: Span | None, number: int | None) -> Choice:
    """Return the branch and the point, as `choose` does.  Raises Undecided or BackupError."""
    branches = directory.branches
    sides = [side for side in directory.sides if not side[0].is_rejected]
    if number is not None or not sides:
        return choose(branches, wanted, number)
    if directory.has_lost_decision:
        raise Undecided
    if len(sides) == 1:
        return _on_side(directory, sides[0], wanted)
    if wanted and not isinstance(wanted, OrLatest) and not any(it.problem for it in branches):
        choose_among(branches, wanted)  # if no branch has the point, there is nothing to ask
    with suppress(BackupError):
        sides.sort(key=lambda side: side[0].is_diverged)
        choices = [_on_side(directory, side, wanted) for side in sides]
        if len({last_tid(directory, *choice) for choice in choices}) == 1:
            return choices[0]
    raise Undecided


def _on_side(directory: Directory, side: Side, wanted: Span | None) -> Choice:
    """A side begins with a full backup, which lacks what was packed.  Another side may still have
    such a point of their common history."""
    try:
        return choose_among(side, wanted)
    except BackupError:
        offers = [(branch, point) for branch in reversed(directory.branches)
                  if wanted and (point := branch.best(wanted))]
        if not offers:
            raise
    for branch, point in offers:
        with suppress(Damaged):
            if any(have_in_common(directory, own, branch, point) for own in side):
                borrowed = copy(branch)
                borrowed.side = side[0].side    # the restore takes the latest settings from there
                return borrowed, point
    branch, point = offers[0]
    raise BackupError('only a rejected branch has the state at %s. To restore it anyway, add'
                      ' --branch %d' % (tid_text(point), branch.number))

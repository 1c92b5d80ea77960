"""Which branch a restore reads.  It never chooses between the sides of a fork."""
from contextlib import suppress
from copy import copy

from ...backup.store.branches import Branch, OrLatest, Span, candidates, choose, choose_among
from ...backup.store.commits import have_in_common, last_tid
from ...backup.store.directory import Directory
from ...backup.store.errors import AfterLastCommit, BackupError, Damaged
from ...backup.store.idle_periods import IdlePeriod, has_intact_end
from ...backup.store.sides import Side
from ...cluster.ids import tid_text, time_of, utc

Choice = tuple[Branch, int]


class Undecided(BackupError):

    def __init__(self) -> None:
        super().__init__('the backup has forked, and this restore depends on the branch: choose'
                         ' one of those above. Nothing was changed')


def choose_point(directory: Directory, wanted: Span | None, number: int | None) -> Choice:
    """Return the branch and the point, as `choose` does.  For a time at which the cluster was
    idle after the end of a branch, that end is the point.  Raises Undecided, AfterLastCommit or
    BackupError."""
    branches = directory.branches
    sides = [side for side in directory.sides if not side[0].is_rejected]
    if number is not None or not sides:
        if named := candidates(branches, number):
            return _among(directory, named, wanted)
        return choose(branches, wanted, number)
    if directory.has_lost_decision:
        raise Undecided
    if len(sides) == 1:
        return _on_side(directory, sides[0], wanted)
    if wanted and not isinstance(wanted, OrLatest) and not any(it.problem for it in branches):
        if all(wanted[0] <= max(branch.end for branch in side) for side in sides):
            _among(directory, branches, wanted)     # without the point, there is nothing to ask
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
        return _among(directory, side, wanted)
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


def _among(directory: Directory, branches: list[Branch], wanted: Span | None) -> Choice:
    """Choose as `choose_among` does, but also for a time after the end of a branch."""
    if wanted is None or all(wanted[0] <= branch.end for branch in branches):
        return choose_among(branches, wanted)
    periods = directory.idle_periods.by_branch(directory.branches)
    idle = next((branch for branch in reversed(branches)
                 if (period := periods.get(branch.number))
                 and period.since <= wanted[1] and wanted[0] <= period.until), None)
    try:
        branch, point = choose_among(branches, wanted)
    except BackupError:
        if idle:
            return idle, idle.last
        if offer := _offer(branches, wanted):
            raise _after_last_commit(directory, offer, wanted, periods.get(offer.number)) from None
        raise
    if idle and all(other.end < wanted[0] for other in branches):
        return idle, idle.last          # OrLatest has chosen the latest state, which may be another
    # The timeline of a later rollback covers this time too, but lacks the commits before it.
    with suppress(Damaged):
        if idle and _timeline(idle) != _timeline(branch):
            if last_tid(directory, branch, point) < idle.last:
                return idle, idle.last
    return branch, point


def _timeline(branch: Branch) -> bytes:
    return branch.files[-1].history


def _offer(branches: list[Branch], wanted: Span) -> Branch | None:
    """Return the branch whose last commit may stand in for a time after all branches."""
    if any(wanted[0] <= branch.end for branch in branches):
        return None
    try:
        newest, _ = choose_among(branches, None)
    except BackupError:
        return None
    if not has_intact_end(newest):
        return None
    timeline_began = min(branch.files[0].began for branch in branches
                         if branch.files and _timeline(branch) == _timeline(newest))
    if timeline_began <= time_of(wanted[1]):
        return newest
    # The cluster may have been rolled back only after that time.
    return max(filter(has_intact_end, reversed(branches)), key=lambda branch: branch.last)


def _after_last_commit(directory: Directory, offer: Branch, wanted: Span,
                       idle: IdlePeriod | None) -> AfterLastCommit[Branch]:
    last = tid_text(offer.last)
    options = '--at %#018x' % offer.last
    if len(directory.branches) > 1:
        last += ' in branch %d' % offer.number
        options += ' --branch %d' % offer.number
    unknown = 'later'
    if idle and idle.since == idle.last:
        unknown = 'after ' + utc(time_of(idle.until))
    return AfterLastCommit(
        'the backup does not have the state at %s: its last transaction is %s, and it cannot tell'
        ' what was committed %s. To restore that transaction, use %s'
        % (tid_text(wanted[1]), last, unknown, options), offer, offer.last)

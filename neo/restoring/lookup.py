"""Which state the site had at a time (docs/design/restores.md, "The lookup").

    clusters    the newest one that had begun, and earlier ones that were still alive
    sides       each that was not rejected, and those from which it may not have parted yet
    eras        the newest one that had begun, and later ones whose start is unknown

Each era that may have been live makes a claim.  The state is known only if all claims agree."""
from collections.abc import Iterator
from contextlib import suppress
from enum import Enum, auto
from typing import NamedTuple

from ..backup.store.branches import Branch, Span, choose_among
from ..backup.store.errors import BackupError
from ..backup.store.sides import Side
from ..cluster.ids import tid_at, tid_text, time_of, utc
from ..cluster.table.timeline_ids import Event
from ..protocol.types import MAX_TID
from .catalog import Catalog, ClusterBackup, Point, is_whole_at
from .eras import Era, eras_of

SKEW = 5.0                      # seconds by which other facts may contradict a recorded start


class Begun(Enum):
    NO = auto()
    PERHAPS = auto()
    YES = auto()


class Claim(NamedTuple):
    """What one era says of a time.  Without a `point`, `reason` says why: either the state
    `is_unknown`, or no backup has it.  `last_saved` is then the era's last state before."""
    point: Point | None = None
    reason: str = ''
    is_unknown: bool = False
    last_saved: Point | None = None
    is_after_end: bool = False          # no backup knows anything of a later time


EARLIER_MISSING = Claim(is_unknown=True, reason='the site was on an earlier cluster then, whose'
                        ' backup is missing')


class Lookup:

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog
        self._eras = {(backup, side[0].number): eras_of(backup, side)
                      for backup in catalog for side in backup.sides}

    def claims(self, wanted: Span) -> list[Claim]:
        """Return at least one claim.  The first is the one to prefer."""
        found: list[Claim] = []
        has_begun = False
        for backup in reversed(self._catalog):
            # Across a lost disk, nothing orders the clocks, and the old cluster may have lived on.
            if has_begun and _known_until(backup) < wanted[0]:
                continue
            answers = [self._of_side(backup, side, wanted) for side in backup.eligible_sides]
            found += [claim for claims, _ in answers for claim in claims]
            has_begun = has_begun or bool(answers) and all(begun for _, begun in answers)
        if not has_begun:
            found.append(self._by_commit(wanted) or EARLIER_MISSING)
        return found

    def state(self, wanted: Span) -> Point | None:
        return agreed(self.claims(wanted))

    def edges(self) -> list[int]:
        """Return the times at which a state may begin or cease to be known, in order."""
        found = set()
        for (backup, _), eras in self._eras.items():
            for era in eras:
                found.update([era.start, era.given + 1])
                if era is not eras[0] or backup is not self._catalog[0]:
                    found.update([self._first_commit(backup, eras, era), _seen(backup, era)])
        for backup in self._catalog:
            for side in backup.sides[1:]:
                found.add(_first_backup(side))
            for branch in backup.branches:
                found.update([branch.end + 1, backup.known_until(branch) + 1])
                for first, last in branch.spans():
                    found.update([first, last + 1])
                found.update(hole.stop for hole in branch.packed_holes())
        return sorted(edge for edge in found if 0 < edge <= MAX_TID)

    def _by_commit(self, wanted: Span) -> Claim | None:
        """A commit is the state of its own time, whatever timelines that cluster has had."""
        for backup in reversed(self._catalog):
            for side in backup.eligible_sides[:1]:
                point = _within(backup, side, wanted)
                if point and point.last_tid >= wanted[0]:
                    return Claim(point)
        return None

    # -- sides ------------------------------------------------------------------------------------
    def _of_side(self, backup: ClusterBackup, side: Side, wanted: Span) -> tuple[list[Claim], bool]:
        """Return the claims, and whether the cluster had certainly begun.

        Nothing records when a side has parted from an earlier one: a snapshot has the timeline of
        its original."""
        claims, has_begun = self._of_eras(backup, side, wanted)
        earlier = [other for other in backup.sides if other[0].number < side[0].number]
        if not earlier or _had_parted(backup, side, earlier, wanted):
            return claims, has_begun
        for other in earlier:
            if _parted_later(backup, side, other, wanted):
                theirs, has_begun = self._of_side(backup, other, wanted)
                if agreed(claims + theirs) or agreed(claims) and not _has_candidate(theirs):
                    return claims, has_begun
                return [_taken_over(claim, side) for claim in theirs], has_begun
        for other in earlier:
            claims += self._of_side(backup, other, wanted)[0]
        return claims, has_begun

    # -- eras -------------------------------------------------------------------------------------
    def _of_eras(self, backup: ClusterBackup, side: Side, wanted: Span) -> tuple[list[Claim], bool]:
        eras = self._eras[backup, side[0].number]
        if not eras:
            return [Claim(reason='the files of branch %d are damaged' % side[0].number)], True
        claims = []
        for era in reversed(eras):
            begun = self._had_begun(backup, eras, era, wanted)
            if begun is not Begun.NO:
                claims.append(self._of_era(backup, side, eras, era, wanted))
            if begun is Begun.YES:
                return claims, True
        return claims, False

    def _had_begun(self, backup: ClusterBackup, eras: list[Era], era: Era, wanted: Span) -> Begun:
        first, last = wanted
        is_oldest = era is eras[0] and backup is self._catalog[0]
        if is_oldest and not era.is_restored_from_other:
            return Begun.YES            # earlier times are those of its imported history
        former_until = max([0, *[backup.known_until(branch)
                                 for former in eras[:eras.index(era)]
                                 for branch in former.branches]])
        is_trusted = bool(era.start) and not _is_much_later(former_until, era.start)
        if is_trusted and era.start <= first:
            return Begun.YES
        if last <= self._inherited(backup, eras, era):
            return Begun.NO
        commit = self._first_commit(backup, eras, era)
        if 0 < commit <= last:
            return Begun.YES
        # A start by a clock that was ahead is later than what has happened in the era.
        signs = [sign for sign in (commit, _idle_since(backup, era)) if sign]
        if is_trusted and not any(_is_much_later(era.start, sign) for sign in signs):
            return Begun.NO
        alive_before = max([former_until, *map(_known_until, self._before(backup))])
        if era.start:
            alive_before = min(alive_before, era.start - 1)
        if first <= alive_before:
            return Begun.NO
        if 0 < _seen(backup, era) <= last:
            return Begun.YES
        return Begun.PERHAPS

    def _before(self, backup: ClusterBackup) -> Catalog:
        return self._catalog[:self._catalog.index(backup)]

    def _inherited(self, backup: ClusterBackup, eras: list[Era], era: Era) -> int:
        """Return a tid up to which the transactions of the era come from an earlier one."""
        tids = [era.given, *[former.saved for former in eras[:eras.index(era)]]]
        # Only the end of a restore says exactly what has come from an earlier cluster.
        if not eras[0].is_restored_from_other:
            tids += [branch.end for other in self._before(backup) for branch in other.branches]
        return max(tids)

    def _first_commit(self, backup: ClusterBackup, eras: list[Era], era: Era) -> int:
        """Return the first transaction that is known to have been committed in the era, or 0."""
        after = self._inherited(backup, eras, era)
        tids = [backup.next_tid(branch, after + 1) for branch in era.branches]
        return min(filter(None, tids), default=0)

    # -- the state in one era ---------------------------------------------------------------------
    def _of_era(self, backup: ClusterBackup, side: Side, eras: list[Era], era: Era,
                wanted: Span) -> Claim:
        if era.is_down:
            return Claim(reason='the site was being restored then')
        later = eras[eras.index(era) + 1:]
        point = (_within(backup, era.branches, wanted)
                 or _after_branch_point(backup, era, wanted)
                 or _while_idle(backup, era, wanted)
                 or _in_later_branch(backup, era, later, wanted)
                 or backup.borrowed(era.branches, wanted))
        if point:
            return Claim(point)
        if wanted[0] <= era.saved:
            return Claim(reason=_why_missing(era, wanted))
        last_saved = self._holder_of(backup, era, side)
        if era.is_complete:
            if last_saved:
                return Claim(last_saved)
            if era.saved:
                return Claim(reason='the last transaction was %s then' % tid_text(era.saved))
            return Claim(reason='the cluster was empty, or was not backed up then')
        for following in later:
            # A standby has since copied the history of that time from the other site.
            if following.event is Event.FOLLOWING:
                if point := _within(backup, following.branches, wanted):
                    return Claim(point)
        if era.end and era.has_seen_all and max(era.given, era.saved) < era.end.last <= wanted[1]:
            return Claim(reason='the commits up to %s were removed before they were backed up'
                         % tid_text(era.end.last), last_saved=last_saved)
        return Claim(reason=_why_unknown(backup, era), is_unknown=True, last_saved=last_saved,
                     is_after_end=not later and backup is self._catalog[-1])

    def _holder_of(self, backup: ClusterBackup, era: Era, side: Side) -> Point | None:
        """Return the last known state of the era, from any branch that can restore it."""
        tid = era.saved
        for holder, branch in self._nearest_first(backup, era, side):
            # Placeholders have the tids of their originals.
            if branch.has_placeholders and branch not in era.branches:
                continue
            if is_whole_at(branch, tid) and not branch.is_incomplete_at(tid):
                if holder.has(branch, tid):
                    point = Point(holder, branch, tid)
                    return point.on_side(side[0].side) if holder is backup else point
        return None

    def _nearest_first(self, backup: ClusterBackup, era: Era,
                       side: Side) -> Iterator[tuple[ClusterBackup, Branch]]:
        for branch in reversed([*backup.branches, *side, *era.branches]):
            yield backup, branch
        for other in reversed(self._catalog):
            if other is not backup:
                for branch in reversed(other.branches):
                    yield other, branch


def agreed(claims: list[Claim]) -> Point | None:
    """Return the state, if each claim names the same one."""
    first = claims[0].point if claims else None
    if first is None:
        return None
    if all(claim.point and claim.point.has_state_of(first) for claim in claims[1:]):
        return first
    return None


def _has_candidate(claims: list[Claim]) -> bool:
    return any(claim.point or claim.last_saved for claim in claims)


def _taken_over(claim: Claim, side: Side) -> Claim:
    if claim.point is None:
        return claim
    return claim._replace(point=claim.point.on_side(side[0].side))


def _had_parted(backup: ClusterBackup, side: Side, earlier: list[Side], wanted: Span) -> bool:
    """Return whether the side had been backed up by then, or had a commit of its own."""
    if 0 < _first_backup(side) <= wanted[0]:
        return True
    others = [branch for other in earlier for branch in other]
    for branch in side:
        tid = backup.last_tid(branch, wanted[1])
        # Packs may have removed the transaction from the others.
        if all(other.absent < tid and not backup.has(other, tid) for other in others):
            return True
    return False


def _parted_later(backup: ClusterBackup, side: Side, other: Side, wanted: Span) -> bool:
    """Return whether both sides have a commit from that time on."""
    tids = {backup.next_tid(branch, wanted[0]) for branch in side}
    return any(backup.has(branch, tid) for tid in tids for branch in other)


def _within(backup: ClusterBackup, branches: list[Branch], wanted: Span) -> Point | None:
    if branches:
        with suppress(BackupError):
            return Point(backup, *choose_among(branches, (wanted[0], wanted[1])))
    return None


def _after_branch_point(backup: ClusterBackup, era: Era, wanted: Span) -> Point | None:
    """A branch has a hole from the tids that a truncation has removed up to its next commit.  The
    part of it that lies in the era has the state of the commit before."""
    for branch in reversed(era.branches):
        if is_whole_at(branch, wanted[1]):
            return Point(backup, branch, wanted[1]).at_last_transaction()
    return None


def _while_idle(backup: ClusterBackup, era: Era, wanted: Span) -> Point | None:
    for branch in reversed(era.branches):
        period = backup.idle.get(branch.number)
        if period is None or not period.last < wanted[0] <= period.until:
            continue
        # A commit within the period shows that the clock was ahead.
        if era.end and max(period.last, era.given) < era.end.last <= period.until:
            continue
        return Point(backup, branch, branch.last)
    return None


def _in_later_branch(backup: ClusterBackup, era: Era, later: list[Era],
                     wanted: Span) -> Point | None:
    """A branch of a later era has the state if it has kept the era's next commit."""
    last_commit = max(era.saved, era.end.last if era.end else 0)
    for other in reversed(later):
        for branch in reversed(other.branches):
            point = branch.best(wanted)
            if point and 0 < backup.next_tid(branch, wanted[0]) <= last_commit:
                return Point(backup, branch, point)
    return None


def _why_missing(era: Era, wanted: Span) -> str:
    for branch in era.branches:
        if branch.problem and branch.last < wanted[0] <= branch.end:
            return branch.problem
    if any(hole.start <= wanted[1] for branch in era.branches for hole in branch.packed_holes()):
        return 'a pack had removed it before it was backed up, or it has expired'
    return 'the backup begins later'


def _why_unknown(backup: ClusterBackup, era: Era) -> str:
    until = max([era.saved, *map(backup.known_until, era.branches)])
    if not until:
        return 'the timeline of that time is not in the backup'
    if until == era.saved:
        return 'it cannot tell what was committed after ' + tid_text(until)
    return 'it cannot tell what was committed after ' + utc(time_of(until))


def _known_until(backup: ClusterBackup) -> int:
    branches = [branch for side in backup.eligible_sides for branch in side]
    return max(map(backup.known_until, branches), default=0)


def _first_backup(branches: list[Branch]) -> int:
    """Return when the first of these branches was begun, by the backup's own clock, or 0."""
    times = [branch.files[0].began for branch in branches if branch.files]
    return int(tid_at(min(times))) if times else 0


def _idle_since(backup: ClusterBackup, era: Era) -> int:
    """Return the first time at which the primary has reported the era to a backup, or 0."""
    periods = [backup.idle.get(branch.number) for branch in era.branches]
    return min([period.since for period in periods if period and period.since != period.last],
               default=0)


def _seen(backup: ClusterBackup, era: Era) -> int:
    """Return a time at which the era had begun, or 0."""
    return min(filter(None, [_idle_since(backup, era), _first_backup(era.branches)]), default=0)


def _is_much_later(time: int, other: int) -> bool:
    return bool(time and time_of(time) - time_of(other) > SKEW)

"""The record of how long the cluster has committed nothing after the end of each branch
(docs/design/restores.md, "What is recorded").  Losing it only makes a restore ask."""
from typing import NamedTuple

from ..medium.interface import Medium
from .branches import Branch
from .sealed_files import SealedFile

NAME = 'idle'
SEAL = 2 ** 32


class IdlePeriod(NamedTuple):
    """From the point `since` to the point `until`, the cluster was on the timeline `history`, and
    its last transaction was `last`.  It may have been so before `since`, which is after `until` if
    a single run has seen a new timeline."""
    history: bytes
    last: int
    since: int
    until: int

    def follows(self, branch: Branch) -> bool:
        origin = branch.origin
        return origin is not None and (origin.history, branch.end) == (self.history, self.last)


class IdlePeriods:

    def __init__(self, medium: Medium, key: bytes | None) -> None:
        self._file = SealedFile(medium, key, NAME, SEAL)

    def read(self) -> list[IdlePeriod]:
        return [IdlePeriod(*fields) for fields in self._file.read() or ()]

    def add(self, new: IdlePeriod, branches: list[Branch]) -> None:
        """Record or extend a period, as the writer.  Drop those that follow no branch any more."""
        periods = []
        for period in self.read():
            if (period.history, period.last) == (new.history, new.last):
                # The new end counts even if it is earlier: a wrong clock has been corrected then.
                new = new._replace(since=min(period.since, new.since))
            elif any(map(period.follows, branches)):
                periods.append(period)
        self._file.write([*periods, new])

    def by_branch(self, branches: list[Branch]) -> dict[int, IdlePeriod]:
        """Return the periods that a restore can rely on, by branch number.  Pass all branches."""
        return {number: period for number, period in self.stated(branches).items()
                if period.since <= period.until}

    def stated(self, branches: list[Branch]) -> dict[int, IdlePeriod]:
        """Return also those that end before `since`, for a reader that knows the start."""
        return {branch.number: period for period in self.read() for branch in branches
                if period.follows(branch) and has_intact_end(branch)
                and not _is_refuted(period, branch, branches)}


def has_intact_end(branch: Branch) -> bool:
    """Return whether the branch can restore all data as of its last transaction."""
    if branch.problem or not branch.complete or branch.incomplete_after is not None:
        return False
    return branch.latest() == branch.last


def _is_refuted(period: IdlePeriod, branch: Branch, branches: list[Branch]) -> bool:
    """Return whether another branch has a commit within the period: the clock was ahead."""
    for other in branches:
        if other.side == branch.side and other.origin:
            # Before `since`, the cluster may have been on the other timeline.
            start = period.last if other.origin.history == period.history else period.since
            if start < other.end <= period.until:
                return True
    return False

"""The record of how long the cluster has committed nothing after the end of each branch
(docs/design/backups.md, "After the last commit").  Losing it only makes a restore ask."""
import os
from contextlib import suppress
from typing import NamedTuple

import msgpack

from ...client.blobs.bucket.s3 import Refused
from ..medium.interface import Medium
from .branches import Branch
from .checksums_and_encryption import seal_of
from .contents import SALT
from .file_format import FORMAT_OF_2_2

NAME = 'idle'
LAYOUT = 2 ** 32                # the number of the seal: no other sealed file can stand in


class IdlePeriod(NamedTuple):
    """From the point `since` to the point `until`, the cluster was on the timeline `history`, and
    its last transaction was `last`.  With `since` after `until`, it only records where a later run
    may let the period begin."""
    history: bytes
    last: int
    since: int
    until: int

    def follows(self, branch: Branch) -> bool:
        origin = branch.origin
        return origin is not None and (origin.history, branch.end) == (self.history, self.last)


class IdlePeriods:
    """One small file, which is replaced, since the credentials may be unable to delete."""

    def __init__(self, medium: Medium, key: bytes | None) -> None:
        self._medium = medium
        self._key = key

    def read(self) -> list[IdlePeriod]:
        """Return no period if the file is missing, torn or archived."""
        with suppress(OSError, Refused):
            sealed = self._medium.get(NAME)
            seal = seal_of(sealed[:SALT], self._key, FORMAT_OF_2_2)
            if data := seal.open(LAYOUT, sealed[SALT:]):
                return [IdlePeriod(*fields) for fields in msgpack.unpackb(data)]
        return []

    def add(self, new: IdlePeriod, branches: list[Branch]) -> None:
        """Record or extend a period, as the writer.  Drop those that follow no branch any more."""
        periods = []
        for period in self.read():
            if (period.history, period.last) == (new.history, new.last):
                # The new end counts even if it is earlier: a wrong clock has been corrected then.
                new = new._replace(since=min(period.since, new.since))
            elif any(map(period.follows, branches)):
                periods.append(period)
        salt = os.urandom(SALT)
        seal = seal_of(salt, self._key, FORMAT_OF_2_2)
        self._medium.put(NAME, salt + seal.seal(LAYOUT, msgpack.packb([*periods, new])))

    def by_branch(self, branches: list[Branch]) -> dict[int, IdlePeriod]:
        """Return the periods that a restore can rely on, by branch number.  Pass all branches."""
        return {branch.number: period for period in self.read() for branch in branches
                if period.since <= period.until
                and period.follows(branch) and has_intact_end(branch)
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

"""What the backups of a site know.  Nothing here changes, or depends on a clock."""
from collections.abc import Mapping
from contextlib import suppress
from copy import copy
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

from ..backup.location import Location
from ..backup.store import commits
from ..backup.store.branches import Branch, Span
from ..backup.store.decisions import NO_DECISION, Decision
from ..backup.store.errors import Damaged
from ..backup.store.idle_periods import IdlePeriod
from ..backup.store.sides import Side, sides_of
from ..backup.store.timeline_record import Timelines
from ..cluster.ids import tid_text
from ..protocol.types import BackupPoint


@dataclass(eq=False)
class ClusterBackup:
    """The backup of one cluster.  `idle` has the periods by branch number.

    Looking up a transaction may read a file of `entries`, and returns 0 if that is damaged."""
    location: Location
    entries: commits.Entries
    branches: list[Branch]
    timelines: Timelines = Timelines()
    idle: Mapping[int, IdlePeriod] = field(default_factory=dict)
    has_lost_decision: bool = False
    decision: Decision = NO_DECISION
    _last_tids: dict[tuple[int, int], int] = field(default_factory=dict)
    _next_tids: dict[tuple[int, int], int] = field(default_factory=dict)

    @cached_property
    def sides(self) -> list[Side]:
        return sides_of(self.branches)

    @cached_property
    def eligible_sides(self) -> list[Side]:
        """Return the sides that were not rejected, the default one first."""
        sides = [side for side in self.sides if not side[0].is_rejected]
        return sorted(sides, key=lambda side: side[0].is_diverged)

    @property
    def cluster_id(self) -> bytes | None:
        return next((branch.origin.cluster_id for branch in self.branches if branch.origin), None)

    @cached_property
    def lost_end(self) -> int:
        """Return the last tid of the rejected branches that the site may have been on before the
        chosen ones, and that have expired since.  Return 0 if there is none."""
        present = {branch.number for branch in self.branches}
        return max([end for number, end in self.decision.rejected.items()
                    if number < min(self.decision.chosen) and number not in present], default=0)

    def known_until(self, branch: Branch) -> int:
        """Return the last point at which the branch is known to have had all commits."""
        period = self.idle.get(branch.number)
        return max(branch.end, period.until if period else 0)

    def last_tid(self, branch: Branch, point: int) -> int:
        """Return the last transaction up to this point, or 0."""
        if point >= branch.last:
            return branch.last
        key = branch.number, point
        if key not in self._last_tids:
            self._last_tids[key] = 0
            with suppress(Damaged):
                self._last_tids[key] = commits.last_tid(self.entries, branch, point)
        return self._last_tids[key]

    def next_tid(self, branch: Branch, point: int) -> int:
        """Return the first transaction from this point on, or 0."""
        file, last = next((link for link in branch.chain if link[1] >= point), (None, 0))
        if file is None:
            return 0
        if point <= file.first <= last:
            return file.first
        key = branch.number, point
        if key not in self._next_tids:
            self._next_tids[key] = 0
            with suppress(Damaged):
                self._next_tids[key] = commits.next_tid(self.entries, branch, point)
        return self._next_tids[key]

    def has(self, branch: Branch, tid: int) -> bool:
        return 0 < tid <= branch.last and self.last_tid(branch, tid) == tid

    def parting(self, own: Branch, backup: 'ClusterBackup', other: Branch) -> int:
        """Return the first point at which a branch differs from the `other` one of that `backup`,
        as far as pruning has left their transactions."""
        shared = [min(ours, theirs) for (file, ours), (same, theirs) in zip(own.chain, other.chain)
                  if file is same]
        low = max([own.absent, other.absent, *shared])
        high = min(own.last, other.last) + 1
        while low < high:
            middle = (low + high) // 2
            tids = {self.last_tid(own, middle), backup.last_tid(other, middle)}
            if len(tids) > 1:
                high = max(tids)
            else:
                following = self.next_tid(own, middle + 1), backup.next_tid(other, middle + 1)
                low = min([high, *filter(None, following)])
        return high

    def borrowed(self, own: list[Branch], wanted: Span) -> 'Point | None':
        """A side begins with a full backup, which lacks what was packed.  Return such a point of
        the `own` branches from another side, if it is in their common history."""
        for branch in reversed(self.branches):
            point = branch.best(wanted)
            if not (point and own) or branch.side == own[0].side:
                continue
            with suppress(Damaged):
                if any(commits.have_in_common(self.entries, it, branch, point) for it in own):
                    return Point(self, branch, point).on_side(own[0].side)
        return None


# The backups of a site's successive clusters, oldest first.
Catalog = list[ClusterBackup]


class Point(NamedTuple):
    """A state that can be restored: that of `branch` after its last transaction up to `tid`."""
    backup: ClusterBackup
    branch: Branch
    tid: int

    @property
    def last_tid(self) -> int:
        return self.backup.last_tid(self.branch, self.tid)

    @property
    def name(self) -> BackupPoint:
        return BackupPoint(str(self.backup.location), self.branch.number, self.tid)

    def lacks_blobs_of(self, other: 'Point') -> bool:
        """Return whether a record of this state is without the blob that it has in the other.
        If the record is gone too, a pack has collected it."""
        own = self._blob_tids()
        absent = {(tid, oid) for oid, tid in other._blob_tids().items() if tid > own.get(oid, 0)}
        try:
            return commits.has_any_record(self.backup.entries, self.branch, absent)
        except Damaged:
            return True

    def _blob_tids(self) -> dict[int, int]:
        """Return the last tid of each blob by its oid, as far as the files are intact."""
        tids: dict[int, int] = {}
        for file, last in self.branch.chain:
            if not file.blobs or file.name.after >= self.tid:
                continue
            with suppress(Damaged):
                for blob in self.backup.entries.blobs(file.name):
                    if tids.get(blob.oid, 0) < blob.tid <= min(last, self.tid) and not blob.lost:
                        tids[blob.oid] = blob.tid
        return tids

    def has_state_of(self, other: 'Point') -> bool:
        """Two branches that have the same transaction also have the same history before it."""
        return 0 < self.last_tid == other.last_tid

    def at_last_transaction(self) -> 'Point':
        """Return the same state under the tid that a person can recognize, if that is possible."""
        tid = self.last_tid
        if tid and self.branch.best((tid, tid)):
            return self._replace(tid=tid)
        return self

    def on_side(self, side: int) -> 'Point':
        """Return the point for a restore that takes the latest settings from that side."""
        branch = copy(self.branch)
        branch.side = side
        return self._replace(branch=branch)


def title(point: BackupPoint) -> str:
    return '%s, in branch %d of %s' % (tid_text(point.tid), point.branch, point.location)


def point_named(catalog: Catalog, name: BackupPoint) -> Point | None:
    """Return a point that was resolved earlier, unless it has expired or was damaged since."""
    for backup in catalog:
        for branch in backup.branches:
            is_named = (str(backup.location), branch.number) == (name.location, name.branch)
            if is_named and is_whole_at(branch, name.tid):
                return Point(backup, branch, name.tid)
    return None


def is_whole_at(branch: Branch, point: int) -> bool:
    """Return whether the branch has all its data as of this point.  Unlike `Branch.best`, this does
    not ask whether the cluster was on another timeline then."""
    if not branch.files or not branch.chain[0][0].first <= point <= branch.last:
        return False
    # The hole of a truncation ends with a commit.  One that goes further is an expired end.
    return not any(hole.start <= point < hole.stop for hole in branch.holes
                   if hole.packed or hole.stop > branch.last)

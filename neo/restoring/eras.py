"""The eras of a cluster, as its backup has recorded them (docs/design/restores.md, "The lookup").

An *era* is a stretch of time in which only commits change the data.  One begins with each timeline
that may lack commits of the former one, and at the end of each restore."""
from dataclasses import dataclass, field

from ..backup.store.branches import Branch
from ..backup.store.sides import Side
from ..backup.store.timeline_record import ACCEPTED, BranchPoint
from ..cluster.table.timeline_ids import Event, start_of
from ..protocol.types import MAX_TID, RestoreEnd
from .catalog import ClusterBackup

# After these, the last tid of the former timeline is only the last one that has arrived here.
MAY_HAVE_LAGGED = Event.PROMOTION, Event.FOLLOWING


@dataclass(eq=False)
class Era:
    """All times are tids."""
    history: bytes
    start: int = 0              # 0: it was not recorded
    event: Event | None = None
    base: int = 0               # the last transaction at the start; 0: none, or unknown
    given: int = 0              # the highest tid that the cluster had given until then
    branches: list[Branch] = field(default_factory=list)
    is_restored_from_other: bool = False        # from the backup of another cluster
    is_accepted: bool = False   # until then, another volume had the site
    has_branch_point: bool = False      # the one that began it is recorded
    is_down: bool = False       # a restore was under way, or awaited
    has_no_commit: bool = False
    position: int = 0           # among the eras of its side
    end: BranchPoint | None = None      # by which the cluster has left it, if that is recorded
    has_seen_all: bool = False  # `end` accounts for every commit of the site

    @property
    def saved(self) -> int:
        """Return the last transaction of the era that is known: it may have had later ones."""
        return max([self.base, *[branch.end for branch in self.branches]])

    @property
    def final(self) -> int | None:
        """Return the last transaction of the era (0: it was empty), or None if that is unknown."""
        if self.has_no_commit:
            return self.base
        if self.end is None or not self.has_seen_all:
            return None
        # A lower tid than the backup has means that the cluster was put back on old disks.
        if self.end.last < self.saved:
            return None
        if self.end.last > self.given:
            # The tids that an abandoned restore has copied were never served.
            return None if self.event is Event.RESTORE else self.end.last
        # An import can add transactions whose tids were given before.
        if self.end.tid > self.saved:
            return None
        return self.saved


def lineage(backup: ClusterBackup, side: Side) -> list[bytes]:
    """Return the timelines of a side, oldest first, including those that were never backed up."""
    formers = {point.history: point.former for point in backup.timelines.branch_points}
    found: list[bytes] = []
    for branch in side:
        position = len(found)
        history = branch.origin.history if branch.origin else None
        while history is not None and history not in found:
            found.insert(position, history)
            history = formers.get(history)
    return found


def eras_of(backup: ClusterBackup, side: Side) -> list[Era]:
    """Return the eras of a side, oldest first."""
    branch_points = {point.history: point for point in backup.timelines.branch_points}
    eras: list[Era] = []
    for history in lineage(backup, side):
        era = _begun_by(backup, history, branch_points.get(history))
        own = [branch for branch in side if branch.origin and branch.origin.history == history]
        if eras:
            branch_point = branch_points.get(history) or _without_loss(eras[-1], era, own)
            era = _joined(eras, era, branch_point)
        if era not in eras:
            eras.append(era)
        restores = [end for end in backup.timelines.restores if end.history == history]
        for restore in sorted(restores, key=lambda end: end.time):
            eras.append(_after_restore(eras[-1], restore, backup.cluster_id))
        eras[-1].branches += own
    eras = _without_wait_for_restore(_with_unrecorded_past(eras))
    for position, era in enumerate(eras):
        era.position = position
    return eras


def _begun_by(backup: ClusterBackup, history: bytes, branch_point: BranchPoint | None) -> Era:
    era = Era(history)
    if start := start_of(history):
        era.start, era.event = start
    if branch_point:
        era.has_branch_point = True
        era.given = branch_point.last
        # The branch point of a restore was never served, and that of a forced start may be no
        # transaction.
        tid = branch_point.tid
        if branch_point.is_forced and not any(backup.has(it, tid) for it in backup.branches):
            return era
        if era.event is not Event.RESTORE:
            era.base = tid
    return era


def _without_loss(former: Era, era: Era, own: list[Branch]) -> BranchPoint | None:
    """Return the unrecorded branch point of a switchover or a promotion.  If the cluster had
    removed a commit there, the branch would have a hole before its next one."""
    if era.event not in (None, Event.SWITCHOVER) or not own or own[0].origin is None:
        return None
    branch = own[0]
    fork = own[0].origin.fork
    if all(parent.number != own[0].origin.parent for parent in former.branches):
        return None
    if not fork == former.saved < branch.last or not branch.best((fork + 1, fork + 1)):
        return None
    return BranchPoint(former.history, era.history, fork, max(fork, former.given), is_forced=False)


def _joined(eras: list[Era], era: Era, branch_point: BranchPoint | None) -> Era:
    """Return the era of a new timeline, which is the last of `eras` if nothing was lost."""
    former = eras[-1]
    era.given = max(era.given, former.given)
    if branch_point is None or branch_point.former != former.history:
        return era
    if era.event is Event.SWITCHOVER or branch_point.tid == MAX_TID:
        former.history = era.history
        return former
    former.end = branch_point
    if not era.has_branch_point:
        era.base = branch_point.tid
    former.has_seen_all = not branch_point.is_forced and era.event not in MAY_HAVE_LAGGED
    return era


def _after_restore(former: Era, restore: RestoreEnd, cluster_id: bytes | None) -> Era:
    """End the `former` era.  A restore continues only data to which nobody has committed."""
    former.has_no_commit = True
    former.is_down = not former.base
    return Era(former.history, restore.time, base=restore.last,
               given=max(former.given, restore.last),
               is_restored_from_other=restore.source != cluster_id,
               is_accepted=restore.source == ACCEPTED)


def _with_unrecorded_past(eras: list[Era]) -> list[Era]:
    """Add an era for the timelines before the first one, if its id shows that there were some."""
    if not eras or eras[0].event in (None, Event.CREATION):
        return eras
    first = eras[0]
    end = BranchPoint(b'', first.history, 0, first.start - 1, is_forced=True)
    return [Era(b'', end=end), *eras]


def _without_wait_for_restore(eras: list[Era]) -> list[Era]:
    """A cluster that replaces a lost one is not the site until it has been restored."""
    for position, era in enumerate(eras):
        if era.is_accepted:
            return eras[position:]
    for position, era in enumerate(eras):
        if era.is_restored_from_other:
            return eras[position:]
        if era.branches:
            break
    return eras

"""Which point in time is restored.  The command's own backup never changes the default."""
from collections.abc import Callable

from ...backup.location import Location
from ...backup.store.branches import OrLatest, Time
from ...cli.tids import future_text, is_future
from ...cluster.ids import tid_text
from ...configuration.conf_syntax import UsageError
from ...protocol.types import BackupPoint, RestorePlan
from ..catalog import Point, point_named
from ..copier import Copier
from ..procedure import Unchanged
from ..resolve import Offer, Request
from .cluster import ReplacedCluster


def check_not_future(request: Request, last_tid: int) -> None:
    if request.at and is_future(request.at[0], last_tid):
        raise UsageError('--at: ' + future_text(request.at[0]))


class Chooser:
    """`last_backup()` returns the time of the last backup that was reported to the cluster."""

    def __init__(self, location: Location, copier: Copier, cluster: ReplacedCluster,
                 last_backup: Callable[[], float]) -> None:
        at, branch = copier.wanted
        if isinstance(at, OrLatest):
            at = Time(*at)              # the next backup may have that time
        self._request = Request(at, branch)
        self.location = location
        self._copier = copier
        self._cluster = cluster
        self._last_backup = last_backup

    def choose(self) -> Point | Offer:
        """Raises UsageError or BackupError.  After an Offer, a later backup may have the point."""
        if self._request.at is None and (fixed := self._fixed_earlier()):
            return fixed
        found = self._copier.resolution(self.location, self._request)
        if repeated := self._repeated(found if isinstance(found, Point) else None):
            return repeated
        if isinstance(found, Point):
            return found.at_last_transaction()  # the question shows what the site will have
        return self._copier.adviser.accepted(found, self.location)

    def again(self, point: Point) -> Point:
        """Return the same point, after its backup has changed."""
        found = self._named(point.name, point.backup.location)
        if found is None:
            raise Unchanged('%s has lost the state at %s meanwhile'
                            % (point.backup.location, tid_text(point.tid)))
        if point.branch.side != found.branch.side:
            return found.on_side(point.branch.side)
        return found

    def later_end(self, point: Point) -> int:
        """Return the backup's end if an earlier run has fixed a default before it, or else 0."""
        if self._request.at is None and not self._cluster.is_unfinished:
            end = self._copier.resolution(self.location, self._request)
            if isinstance(end, Point) and end.tid > point.tid:
                return end.tid
        return 0

    def remember_default(self, chosen: Point | Offer) -> None:
        """Leave the default for the next run, also if this one goes to another point."""
        default: object = chosen
        if self._request.at is not None:
            default = self._fixed_earlier() or self._copier.resolution(self.location, Request())
        if isinstance(default, Point):
            self._cluster.remember(self.plan_for(default))

    def note_own_backup(self) -> None:
        if plan := self._cluster.plan:
            self._cluster.remember(plan._replace(newest=self._newest(), reported=self._reported()))

    def plan_for(self, point: Point) -> RestorePlan:
        """An interrupted or repeated restore keeps the point that undoes it."""
        earlier = self._cluster.plan
        undo = None
        if earlier:
            # A backup after the restore has the same state in a new branch.
            is_same_state = point.last_tid == self._cluster.state.last <= earlier.point.tid
            if self._cluster.is_unfinished or earlier.point == point.name or is_same_state:
                undo = earlier.undo
        return RestorePlan(point.name, undo, self._newest(), self._reported())

    def _named(self, name: BackupPoint, location: Location) -> Point | None:
        return point_named(self._copier.backups.catalog(location, with_earlier=False), name)

    def _fixed_earlier(self) -> Point | None:
        """Return the point of an earlier run, unless that is outdated."""
        plan = self._cluster.plan
        if plan is None or plan.point.location != str(self.location):
            return None
        if self._request.branch not in (None, plan.point.branch):
            return None
        if not self._cluster.is_unfinished and self._is_outdated(plan):
            return None
        point = self._named(plan.point, self.location)
        if point is None and self._cluster.is_unfinished:
            raise UsageError('%s no longer has the state at %s, which was being restored: choose'
                             ' another with --at' % (self.location, tid_text(plan.point.tid)))
        return point

    def _repeated(self, resolved: Point | None) -> Point | None:
        """Return the point of the unfinished restore, if the request stands for the same state.
        The first run's own backup may have added that state to another branch, or have forked."""
        plan = self._cluster.plan
        if plan is None or self._request.at is None or not self._cluster.is_unfinished:
            return None
        location, number, _ = plan.point
        if self._request.branch not in (None, number):
            return None
        wanted: object = resolved
        if resolved is None and location == str(self.location):
            wanted = self._copier.resolution(self.location, self._request._replace(branch=number))
        if not isinstance(wanted, Point) or str(wanted.backup.location) != location:
            return None
        begun = self._named(plan.point, wanted.backup.location)
        return begun if begun and begun.has_state_of(wanted) else None

    def _is_outdated(self, plan: RestorePlan) -> bool:
        """A backup that adds nothing counts only once the data has changed: one also runs after the
        reboot that has interrupted this command."""
        if self._newest_saved() > plan.newest:
            return True
        return self._reported() > plan.reported and self._cluster.state.last != plan.newest

    def _reported(self) -> int:
        return int(self._last_backup() * 1000)

    def _newest(self) -> int:
        return max(self._newest_saved(), self._cluster.state.last)

    def _newest_saved(self) -> int:
        directory = self._copier.backups.directory(self.location)
        return max(branch.last for branch in directory.branches)

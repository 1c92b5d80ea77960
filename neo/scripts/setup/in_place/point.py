"""Which point in time is restored.  The command's own backup never changes the default."""
from collections.abc import Callable
from contextlib import suppress

from ....backup.store.branches import Span
from ....backup.store.commits import last_tid
from ....backup.store.directory import Directory
from ....backup.store.errors import AfterLastCommit, BackupError
from ....cli.tids import future_text, is_future
from ....cluster.ids import tid_text
from ....configuration.conf_syntax import UsageError
from ....copying.backup.choice import Choice, Undecided, choose_point
from ....copying.cluster.in_place import ReplacedCluster
from ....protocol.types import BackupPoint, RestorePlan


class Chooser:
    """`at` and `branch` are the operator's.  `show_fork()` lists the branches to choose from.
    `last_backup()` returns the time of the last backup that was reported to the cluster."""

    def __init__(self, location: str, directory: Directory, cluster: ReplacedCluster,
                 at: Span | None, branch: int | None, show_fork: Callable[[], None],
                 last_backup: Callable[[], float]) -> None:
        if at and is_future(at[0], cluster.state.last):
            raise UsageError('--at: ' + future_text(at[0]))
        self._location = location
        self._directory = directory
        self._cluster = cluster
        self._at = at and (at[0], at[1])        # not OrLatest: the next backup may have that time
        self._branch = branch
        self._show_fork = show_fork
        self._last_backup = last_backup

    def choose(self) -> Choice:
        """Raises UsageError, or AfterLastCommit if a later backup may have the point."""
        if self._at is None and (fixed := self._fixed_earlier()):
            return fixed
        if repeated := self._repeated():
            return repeated
        try:
            return choose_point(self._directory, self._at, self._branch)
        except AfterLastCommit:
            raise
        except BackupError as error:
            if isinstance(error, Undecided):
                self._show_fork()
            raise UsageError('%s: %s' % (self._location, str(error).replace('--list', '--dry-run')))

    def again(self, choice: Choice) -> Choice:
        """Return the same point, after the backup has changed."""
        branch, point = choice
        return choose_point(self._directory, (point, point), branch.number)

    def later_end(self, choice: Choice) -> int:
        """Return the backup's end if an earlier run has fixed a default before it, or else 0."""
        if self._at is None and not self._cluster.is_unfinished:
            with suppress(BackupError):
                _, end = choose_point(self._directory, None, self._branch)
                if end > choice[1]:
                    return end
        return 0

    def remember_default(self, choice: Choice | None) -> None:
        """Leave the default for the next run, also if this one goes to another point."""
        if self._at is not None:
            choice = self._fixed_earlier()
            with suppress(BackupError):
                choice = choice or choose_point(self._directory, None, None)
        if choice is not None:
            self._cluster.remember(self.plan_for(choice))

    def note_own_backup(self) -> None:
        if plan := self._cluster.plan:
            self._cluster.remember(plan._replace(reported=self._reported()))

    def plan_for(self, choice: Choice) -> RestorePlan:
        """An interrupted or repeated restore keeps the point that undoes it."""
        branch, tid = choice
        point = BackupPoint(self._location, branch.number, tid)
        earlier = self._cluster.plan
        undo = None
        if earlier:
            # A backup after the restore has the same state in a new branch.
            is_same_state = tid == self._cluster.state.last <= earlier.point.tid
            if self._cluster.is_unfinished or earlier.point == point or is_same_state:
                undo = earlier.undo
        newest = max(self._newest_tid(), self._cluster.state.last)
        return RestorePlan(point, undo, newest, self._reported())

    def _fixed_earlier(self) -> Choice | None:
        """Return the point of an earlier run, unless that is outdated."""
        plan = self._cluster.plan
        if plan is None or plan.point.location != self._location:
            return None
        _, branch, tid = plan.point
        if self._branch not in (None, branch):
            return None
        if not self._cluster.is_unfinished and self._is_outdated(plan):
            return None
        with suppress(BackupError):
            return choose_point(self._directory, (tid, tid), branch)
        if self._cluster.is_unfinished:
            raise UsageError('%s no longer has the state at %s, which was being restored: choose'
                             ' another with --at' % (self._location, tid_text(tid)))
        return None

    def _repeated(self) -> Choice | None:
        """Return the point of the unfinished restore, if `at` stands for the same state.  The first
        run's own backup may have added later points to the branch, or have forked."""
        plan = self._cluster.plan
        if plan is None or self._at is None or not self._cluster.is_unfinished:
            return None
        location, number, tid = plan.point
        if location != self._location or self._branch not in (None, number):
            return None
        with suppress(BackupError):
            branch, point = choose_point(self._directory, self._at, number)
            if last_tid(self._directory, branch, point) == last_tid(self._directory, branch, tid):
                return choose_point(self._directory, (tid, tid), number)
        return None

    def _is_outdated(self, plan: RestorePlan) -> bool:
        """A backup that adds nothing counts only once the data has changed: one also runs after the
        reboot that has interrupted this command."""
        if self._newest_tid() > plan.newest:
            return True
        return self._reported() > plan.reported and self._cluster.state.last != plan.newest

    def _reported(self) -> int:
        return int(self._last_backup() * 1000)

    def _newest_tid(self) -> int:
        return max(branch.last for branch in self._directory.branches)

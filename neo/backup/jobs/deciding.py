"""`--make-default --branch`, which answers the question that a restore asks about a fork."""
import errno
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from ...cli.console import Console
from ...cluster.monitoring.health import NEEDS_RESTORE
from ...history.errors import reason, writing
from ..store.branches import Branch
from ..store.directory import Directory
from ..store.errors import BackupError
from ..store.sides import head_of
from ..verifying import report
from .request import JobRequest


@dataclass(frozen=True)
class DecisionRequest(JobRequest):
    branch: int
    may_reject_successors: bool = False

    @property
    def changes_backup(self) -> bool:
        return True

    def run(self, console: Console) -> int:
        with self.medium(console) as medium:
            _decide(self.access.directory_on(medium), self.branch, self.may_reject_successors,
                    console)
        return 0


def _head(directory: Directory, branch: Branch) -> Branch:
    return head_of([other for other in directory.branches if other.side == branch.side])


@contextmanager
def _explaining_read_only(number: int) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if not isinstance(error, PermissionError) and error.errno != errno.EROFS:
            raise
        raise BackupError('%s. A decision needs write access to the backup. To restore without'
                          ' one, use --restore with --branch %d' % (reason(error), number))


def _decide(directory: Directory, number: int, may_reject_successors: bool,
            console: Console) -> None:
    with writing(directory.path), _explaining_read_only(number), directory.expiring():
        branch = next((it for it in directory.branches if it.number == number), None)
        if branch is None or report.has_expired(branch):
            raise BackupError('there is no branch %d: see --list' % number)
        if not branch.complete:
            raise BackupError('no backup was completed in branch %d, so it cannot be the default'
                              % number)
        head = _head(directory, branch)
        if head is not branch and not may_reject_successors:
            # The command may have been printed before a restore, and the work that followed it.
            raise BackupError(
                'branch %d follows branch %d, and may have newer commits: see --list. To keep them,'
                ' decide for --branch %d. To reject them, add -y. Nothing was changed'
                % (head.number, number, head.number))
        lines = list(report.provenance(directory, branch))
        is_new = directory.decide(branch)
        for line in 'branch %d is the default in %s' % (number, directory.path), *lines:
            console.show(line)
        if is_new:
            console.show('%s. Monitoring learns of this from the next backup. %s'
                         % (report.rejection(directory), NEEDS_RESTORE))

"""`--make-default --branch`, which answers the question that a restore asks about a fork."""
import errno
from collections.abc import Iterator
from contextlib import contextmanager

from ..backup.store.branches import Branch
from ..backup.store.directory import Directory
from ..backup.store.errors import BackupError
from ..backup.store.sides import head_of
from ..backup.verifying import report
from ..cluster.formatting import printable
from ..cluster.monitoring.health import NEEDS_RESTORE
from ..copying.errors import writing
from ..history.errors import reason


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


def decide(directory: Directory, number: int, may_reject_successors: bool) -> int:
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
        print(printable('branch %d is the default in %s' % (number, directory.path)))
        print(*map(printable, lines), sep='\n')
        if is_new:
            print('%s. Monitoring learns of this from the next backup. %s'
                  % (report.rejection(directory), NEEDS_RESTORE))
    return 0

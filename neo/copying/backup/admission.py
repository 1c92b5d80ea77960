"""A backup is never restored over the very data that it backs up, and half of a restore is never
taken for the last backup."""
import errno
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from ...backup.store.branches import Branch
from ...backup.store.directory import Directory
from ...backup.store.errors import BackupError
from ...backup.store.overlap import refuse_blobs_of_cluster
from ...client.exception import BucketRefused
from ...cluster.ids import tid_text
from ..cluster.restored import RestoredCluster
from ..plan import Plan


@contextmanager
def admitting(cluster: RestoredCluster, directory: Directory, branch: Branch,
              plan: Plan) -> Iterator[None]:
    """Raise BackupError, or keep backups of that cluster out of the directory meanwhile."""
    state = cluster.read_state()
    file = branch.files[0]
    refuse_blobs_of_cluster(directory.medium, state.buckets)
    with ExitStack() as locks:
        if state.cluster_id == file.cluster_id and not plan.refresh:
            if state.history == file.history:
                raise _own_data(cluster.name, state.last, branch, plan)
            if not cluster.keeps_backups_out():
                _exclude_backups(directory, locks)
        yield


def _own_data(name: str, last: int, branch: Branch, plan: Plan) -> BackupError:
    """`last` is the last transaction of the cluster."""
    text = '%s is not empty, and branch %d is its own backup' % (name, branch.number)
    lacks_commits = branch.last < last
    if lacks_commits:
        text += ', which lacks the commits after %s, up to %s' % (
            tid_text(branch.last), tid_text(last))
    text += '. For a copy, name another cluster'
    if plan.blobs and not plan.standby:
        text += ('. To resume a restore, give its --branch. To replace the data of a neoserver,'
                 ' run `neoctl restore --in-place`. Otherwise,'
                 ' permanently erase all data of %s: run `neoctl truncate 0x0` there' % name)
        if lacks_commits:
            text += '. That loses those commits, unless you back up first, and restore with --at'
    return BackupError(text)


def _exclude_backups(directory: Directory, locks: ExitStack) -> None:
    """A restore needs no permission to write to the backup."""
    try:
        locks.enter_context(directory.alone())
    except BucketRefused:
        pass
    except OSError as error:
        if error.errno not in (errno.EROFS, errno.EACCES, errno.EPERM):
            raise

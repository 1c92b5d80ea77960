"""What several commands need to know to describe their loss."""
from ...cluster.ids import tid_text
from ...cluster.monitoring import health
from ...cluster.monitoring.summary import Nothing, state_of
from ...cluster.table.partition_table import PartitionTable
from ...cluster.table.policies import KEEP_HISTORY, POLICIES
from ...protocol.packets import DescribeCluster
from ...protocol.types import ClusterState, Policies

COUNTED = 100_000               # most transactions to count while the operator waits for a question


def table_of(description: DescribeCluster.Answer) -> PartitionTable:
    """Raises Nothing if there is no table: the primary would refuse the command too."""
    if description.table is None:
        raise Nothing('the cluster is %s: %s' % (state_of(description), description.reason))
    return PartitionTable.unpack(description.table)


def kept_history(description: DescribeCluster.Answer) -> int | None:
    """Return the seconds of `keep-history`, or None if no history is removed automatically."""
    if description.table is None:
        return None
    return POLICIES[KEEP_HISTORY].active(Policies.of(description.table.policies))


def knows_last_tid(description: DescribeCluster.Answer) -> bool:
    """Unless the primary has answered, `protocols` is empty, and `last_tid` is 0."""
    is_running = description.state == ClusterState.RUNNING
    return is_running and bool(description.protocols and description.table)


def unsaved_commits(description: DescribeCluster.Answer, tid: int) -> str:
    """Describe which commits after `tid` no backup has, in a clause without a full stop.  Return ''
    if there are none.  The cluster knows only what backups have reported to it."""
    if not knows_last_tid(description):
        return 'it is unknown which commits a backup has'
    if tid >= description.last_tid:
        return ''
    backup = description.backup
    if backup is None or backup.last is None:
        reason = 'none was reported to the cluster'
        if backup and backup.obsolete:
            reason = backup.obsolete
        return 'no backup is known to have %s: %s' % (_commits(tid, description.last_tid), reason)
    if backup.last.tid < description.last_tid:
        unsaved = _commits(max(tid, backup.last.tid), description.last_tid)
        return 'no backup is known to have %s: the last one ends before them' % unsaved
    for problem in description.jobs:
        if problem.job == health.BACKUP_CHECK:
            return 'no intact backup is known to have %s: %s' % (
                _commits(tid, description.last_tid), problem.text)
    return ''


def _commits(after: int, last: int) -> str:
    if not after:
        return 'the commits up to ' + tid_text(last)
    return 'the commits after %s, up to %s' % (tid_text(after), tid_text(last))


def backup_comparison(last_kept: int, last_saved: int) -> str:
    """Return a sentence, without a full stop, that compares a forced start with a restore."""
    if last_saved > last_kept:
        return 'The backup has MORE: a forced start would lose ' + _commits(last_kept, last_saved)
    return 'The backup has no later commit than ' + tid_text(last_kept)

"""What several commands need to know to describe their loss."""
from ...cluster.monitoring import health
from ...cluster.monitoring.summary import Nothing, state_of
from ...cluster.table.facts import endangered_text
from ...cluster.table.partition_table import PartitionTable
from ...cluster.table.policies import KEEP_HISTORY, POLICIES
from ...protocol.packets import DescribeCluster
from ...protocol.types import Policies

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


def bypassed_copy(description: DescribeCluster.Answer) -> str:
    """Describe what a pack or a truncation costs during a bypass, or return ''."""
    if description.table is None:
        return ''
    ids = needed_bypassed(description)
    if not ids:
        return ''
    return endangered_text('the bypassed storage ' + ', '.join(ids))


def needed_bypassed(description: DescribeCluster.Answer) -> list[str]:
    """Return the bypassed storages that could still replace a lost copy."""
    set_aside = {*description.set_aside, *health.bypassed(description)}
    return [id for id in table_of(description).needed_out_of_date() if id in set_aside]

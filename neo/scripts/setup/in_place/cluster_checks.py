"""What the admin node's description says about a restore in place."""
from contextlib import suppress

from ....cli.identity import applications_of
from ....cluster.table.blob_settings import live_buckets
from ....cluster.table.partition_table import PartitionTable
from ....configuration import options as node_options
from ....configuration.conf_syntax import UsageError
from ....protocol.packets import DescribeCluster, DescribeHolds
from ....protocol.types import ClusterState, HoldKind
from ....setup.backups.recovery import risks_of_other_site
from ..own_cluster import NO_CLUSTER, ask, run_neoctl
from .question import SECOND_SITE


def active_table(description: DescribeCluster.Answer) -> PartitionTable:
    """Raise UsageError unless the cluster is running, and is no standby."""
    if description.state != ClusterState.RUNNING or description.table is None:
        raise UsageError('the cluster is not running: %s. See docs/emergencies.md'
                         % (description.reason or 'try again'))
    table: PartitionTable = PartitionTable.unpack(description.table)
    if table.follows:
        raise UsageError('this cluster is a standby, and gets its data from the other site:'
                         ' restore that one')
    return table


def refuse_applications(description: DescribeCluster.Answer) -> None:
    if applications := applications_of(description):
        raise UsageError('applications are connected (%s): stop them, and repeat this command'
                         % ', '.join(applications))


def second_site_warnings(file: str, description: DescribeCluster.Answer) -> list[str]:
    """A standby counts also while it does not answer, and if it was set up by hand.  The other
    site of a cluster that was rebuilt does not follow it, and usually has later data."""
    if any(holder.kind == HoldKind.STANDBY for holder in ask(file, DescribeHolds()).holders):
        return [SECOND_SITE]
    admin = node_options.read('neoadmin', '', ['-f', file, '-s', 'admin'])
    return risks_of_other_site(description, bool(admin.upstream_cluster))


def time_of_last_backup(file: str) -> float:
    backup = ask(file, DescribeCluster()).backup
    return backup.last.time if backup and backup.last else 0


def seems_intact(file: str, description: DescribeCluster.Answer) -> bool:
    """Check what a comparison cannot: it reads only one copy, and no object in a bucket."""
    table = active_table(description)
    if table.corrupted or any(node.broken or node.lacks_files for node in description.nodes):
        return False
    if not live_buckets(table.policies.blobs):
        return True
    with suppress(*NO_CLUSTER):
        return not run_neoctl(file, 'blobs', 'check')
    return False

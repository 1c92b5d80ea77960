"""What the admin node's description says about a restore in place."""
import time
from contextlib import suppress

from ...cli.identity import applications_of
from ...cluster.ids import tid_text
from ...cluster.monitoring.problems import CORRUPT, DAMAGED_INDEX
from ...cluster.table.blob_settings import live_buckets
from ...cluster.table.partition_table import PartitionTable
from ...commands.base.connection import Connection
from ...commands.blobs.check import check_buckets
from ...configuration.conf_syntax import UsageError
from ...protocol.packets import DescribeCluster, DescribeHolds
from ...protocol.types import ClusterState, HoldKind
from ..recovery import NO_CLUSTER

POLL = .1                       # seconds
SECOND_SITE = ('the second site follows this restore: it removes the same data, and so cannot'
               ' bring that back afterwards. Stop its applications too, or they may read partial'
               ' data')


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


def wait_for_applications(admin: Connection, seconds: float) -> None:
    """Raise UsageError if any application is still connected after so many seconds."""
    until = time.monotonic() + seconds
    while True:
        description = admin.describe()
        applications = applications_of(description)
        # During a failover, the description lists no client.
        if description.state == ClusterState.RUNNING and not applications:
            return
        if time.monotonic() >= until:
            active_table(description)
            raise UsageError('applications are connected (%s): stop them, and repeat this command'
                             % ', '.join(applications))
        time.sleep(POLL)


def second_site_warnings(admin: Connection, description: DescribeCluster.Answer,
                         has_other_site: bool) -> list[str]:
    """A standby counts also while it does not answer, and if it was set up by hand.  The other
    site of a cluster that was rebuilt does not follow it, and usually has later data."""
    if any(holder.kind == HoldKind.STANDBY for holder in admin.ask(DescribeHolds()).holders):
        return [SECOND_SITE]
    return _risks_of_other_site(description, has_other_site)


def _risks_of_other_site(found: DescribeCluster.Answer, has_other_site: bool) -> list[str]:
    """Return why a new cluster should perhaps become a standby, instead of being restored."""
    other = found.site.other if found.site else None
    if other and other.last_tid:
        return ['The other site, %s, has data up to %s. Unless that is unusable, make this cluster'
                ' its standby instead (docs/second-site.md)'
                % (other.cluster, tid_text(other.last_tid))]
    if has_other_site and not other:
        return ['The other site does not answer. Unless it is lost too, it has later data than the'
                ' backup, and both sites could accept writes']
    return []


def time_of_last_backup(admin: Connection) -> float:
    backup = admin.describe().backup
    return backup.last.time if backup and backup.last else 0


def has_intact_copies(description: DescribeCluster.Answer) -> bool:
    """A comparison cannot check this: it reads only one copy."""
    if active_table(description).corrupted:
        return False
    return not (is_corrupt(description) or any(node.lacks_files for node in description.nodes))


def is_corrupt(description: DescribeCluster.Answer) -> bool:
    """Return whether a storage has met damage inside its database."""
    kinds = {problem.kind for node in description.nodes for problem in node.problems}
    if CORRUPT.name in kinds or DAMAGED_INDEX.name in kinds:
        return True
    return any(node.broken for node in description.nodes)


def has_intact_buckets(admin: Connection, description: DescribeCluster.Answer) -> bool:
    """A comparison cannot check this: it reads no object in a bucket."""
    if not live_buckets(active_table(description).policies.blobs):
        return True
    with suppress(*NO_CLUSTER):
        return not check_buckets(admin, contents=False).status
    return False

"""Whether a cluster may be backed up beside its predecessors."""
from contextlib import closing
from itertools import islice

from ZODB.utils import u64

from ..client.tool_storages import WorkerStorage
from ..cluster.monitoring.health import is_restoring
from ..cluster.monitoring.summary import Nothing
from ..commands.base.connection import Connection, master_addresses
from ..configuration.conf_syntax import UsageError
from ..protocol.packets import DescribeCluster
from ..protocol.types import ClusterState
from ..runtime.ask import NoAnswer
from .generations import Generation

NO_CLUSTER = UsageError, NoAnswer, Nothing      # what a request to an admin node may raise


class _Reader(WorkerStorage):
    client_name = 'restore'


def describe_running(admin: Connection) -> DescribeCluster.Answer:
    """Raises NO_CLUSTER."""
    found = admin.describe()
    if found.state != ClusterState.RUNNING or not (found.table and found.cluster_id):
        raise UsageError('the cluster is not running: %s' % (found.reason or 'try again'))
    return found


def has_data_of_site(admin: Connection, written: list[Generation]) -> bool:
    """Return whether a cluster without a backup may begin one beside those of its predecessors:
    its history begins before one of them ends.  Raises NO_CLUSTER."""
    found = describe_running(admin)
    first = 0
    if found.last_tid and written:
        with closing(_Reader(master_addresses(found), found.cluster, read_only=True, wait=False,
                             **admin.tls)) as storage:
            for transaction in islice(storage.iterator(), 1):
                first = u64(transaction.tid)
        found = describe_running(admin)     # a restore marks the cluster before it copies anything
    if is_restoring(found):
        return False
    return not written or any(0 < first <= generation.last for generation in written)

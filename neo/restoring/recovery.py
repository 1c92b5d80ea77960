"""Whether a cluster may be backed up beside its predecessors, or restored from one of them."""
from contextlib import closing
from itertools import islice

from ZODB.utils import u64

from ..cli.identity import portrait
from ..client.tool_storages import WorkerStorage
from ..cluster.ids import tid_text
from ..cluster.monitoring.health import is_restoring
from ..cluster.monitoring.summary import Nothing
from ..cluster.table.partition_table import PartitionTable
from ..commands.base.connection import Connection, master_addresses
from ..configuration.conf_syntax import UsageError
from ..protocol.packets import DescribeCluster
from ..protocol.types import ClusterState, NodeKind
from ..runtime.ask import NoAnswer
from .generations import Generations

NO_CLUSTER = UsageError, NoAnswer, Nothing      # what a request to an admin node may raise
IN_USE = 50                     # transactions: far more than the start of an application commits


class _Reader(WorkerStorage):
    client_name = 'backup job'


def describe_running(admin: Connection) -> DescribeCluster.Answer:
    """Raises NO_CLUSTER."""
    found = admin.describe()
    if found.state != ClusterState.RUNNING or not (found.table and found.cluster_id):
        raise UsageError('the cluster is not running: %s' % (found.reason or 'try again'))
    return found


class Recovery:
    """The state of a cluster, at one time."""

    def __init__(self, admin: Connection, generations: Generations) -> None:
        self._admin = admin
        self._written = generations.written
        self._describe()
        assert self._found.cluster_id is not None
        self.own = generations.of(self._found.cluster_id)
        self._first, self._is_in_use = 0, False
        if self._found.last_tid and self._written and not self.own.last:
            with closing(_Reader(master_addresses(self._found), self._found.cluster,
                                 read_only=True, wait=False, **admin.tls)) as storage:
                oldest = [u64(found.tid) for found in islice(storage.iterator(), IN_USE)]
            self._first, self._is_in_use = min(oldest, default=0), len(oldest) == IN_USE
            self._describe()            # a restore marks the cluster before its first transaction

    def _describe(self) -> None:
        self._found = found = describe_running(self._admin)
        self.table = PartitionTable.unpack(found.table)
        self.portrait = portrait(found)

    @property
    def _continues_site(self) -> bool:
        """Whether the cluster has the site's data: its history begins before a backup ends."""
        return bool(self._found.last_tid and self.own.last) or any(
            0 < self._first <= generation.last for generation in self._written)

    def awaited(self) -> str | None:
        """Return why the cluster must not be backed up before a restore, or None."""
        if is_restoring(self._found):
            return 'The backup is only partly restored'
        if not self._written or self.own.last or self.table.follows or self._continues_site:
            return None
        return 'The bucket has the backup of an earlier cluster: %s' % (self._written[-1],)

    @property
    def must_be_emptied(self) -> bool:
        return bool(self._found.last_tid) and not self.table.restoring

    def risks(self, has_other_site: bool) -> list[str]:
        """Return what the operator has to accept before a restore; raise UsageError."""
        found = self._found
        if self.table.follows:
            raise UsageError('this cluster is a standby, and gets its data from the other site')
        if self._continues_site and not self.table.restoring:
            raise UsageError("the cluster has the site's data, up to %s, and no restore is"
                             ' unfinished. To replace that data, run `neoctl restore --in-place`'
                             % tid_text(found.last_tid))
        if self.must_be_emptied and self._is_in_use:
            raise UsageError(
                'the new cluster has %d or more transactions, from %s to %s, which are not in this'
                ' backup. To keep them, name another prefix (docs/advanced-backups.md). To discard'
                ' them, run `neoctl truncate 0x0` on one of its machines, and repeat this command'
                % (IN_USE, tid_text(self._first), tid_text(found.last_tid)))
        if applications := [node.name for node in found.nodes
                            if node.kind == NodeKind.CLIENT and node.name.startswith('pid ')]:
            raise UsageError('applications are connected (%s): stop them, and repeat this command'
                             % ', '.join(applications))
        risks = risks_of_other_site(found, has_other_site)
        if self.must_be_emptied:
            risks.append('An application has committed to the new cluster, from %s to %s. The'
                         ' restore removes these transactions'
                         % (tid_text(self._first), tid_text(found.last_tid)))
        return risks


def risks_of_other_site(found: DescribeCluster.Answer, has_other_site: bool) -> list[str]:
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

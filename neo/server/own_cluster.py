"""The cluster of a neoserver, as its jobs see it."""
import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from math import inf

from ..backup.source.source import BackupClient, State
from ..cluster.table.partition_table import PartitionTable
from ..cluster.table.policies import KEEP_HISTORY, POLICIES
from ..commands.base.connection import connection_by_file
from ..commands.base.losses import knows_last_tid
from ..local.control import CONF
from ..protocol.packets import AdoptPolicies, DescribeCluster, DescribeHolds, SetPolicy
from ..protocol.types import HoldKind
from ..restoring.recovery import NO_CLUSTER

FIRST_POLL, POLL = .02, .2      # seconds; at a start, applications wait for the backup job
ELECTION = 5.0                  # seconds for which the cluster may be down, and yet return


class OwnCluster:

    def __init__(self, directory: str) -> None:
        self.conf = os.path.join(directory, CONF)

    def wait_running(self, seconds: float = inf, is_hopeless: Callable[[], bool] = lambda: False,
                     on_starting: Callable[[], None] = lambda: None
                     ) -> DescribeCluster.Answer | None:
        """Return its description, or None if it is not running in time.  `on_starting` is called
        whenever the admin node says that it is not running yet."""
        until = time.monotonic() + seconds
        admin = connection_by_file(self.conf)
        pause = FIRST_POLL
        while True:
            with suppress(*NO_CLUSTER):
                description = admin.describe()
                if knows_last_tid(description):
                    return description
                on_starting()
            if time.monotonic() >= until or is_hopeless():
                return None
            time.sleep(pause)
            pause = min(pause * 1.2, POLL)

    def description(self) -> DescribeCluster.Answer:
        description = self.wait_running()
        assert description is not None
        return description

    def id(self) -> bytes:
        cluster_id = self.description().cluster_id
        assert cluster_id is not None
        return cluster_id

    @contextmanager
    def client(self, description: DescribeCluster.Answer) -> Iterator[BackupClient]:
        with connection_by_file(self.conf).client(description, cache_size=0) as storage:
            yield BackupClient(description.cluster, storage)

    def state(self) -> State:
        with self.client(self.description()) as source:
            return source.read_state()

    def restore_sources(self, description: DescribeCluster.Answer) -> set[bytes]:
        """Return the ids of the clusters from whose backups it was restored."""
        with self.client(description) as source:
            idle = source.read_idle()
        return {end.source for end in idle.restores}

    def reported_backups(self) -> list[str]:
        """Return the locations of the backups that have saved any of its transactions."""
        holders = connection_by_file(self.conf).ask(DescribeHolds()).holders
        return [holder.name for holder in holders
                if holder.kind == HoldKind.BACKUP and holder.copied]

    def set_keep_history(self, text: str, is_restored: bool = False) -> str | None:
        """Set the policy without ending a suspension, and begin one if the data `is_restored`.
        Return what has changed.  Raises NO_CLUSTER."""
        policy = POLICIES[KEEP_HISTORY]
        seconds = policy.parse(text)
        description = self.description()
        table = PartitionTable.unpack(description.table)
        before = policy.of(table.policies)
        if table.follows:
            return None
        admin = connection_by_file(self.conf)
        if before == seconds:
            if seconds is None:         # unlike the default, a chosen `all` refuses packs
                admin.ask(SetPolicy(KEEP_HISTORY, None))
            return None
        if seconds is None or not (is_restored or table.policies.suspended or table.restoring):
            return str(admin.ask(SetPolicy(KEEP_HISTORY, seconds)).message)
        with admin.client(description, read_only=False) as storage:
            storage.internals.ask(AdoptPolicies(policy.changed(table.policies, seconds)))
        text = '%s is %s; it was %s' % (policy.name, policy.words(seconds), policy.words(before))
        return text + '. It is suspended until `neoctl resume`'


def last_backed_up(description: DescribeCluster.Answer) -> int:
    """Return the last tid that a backup has reported."""
    last = description.backup.last if description.backup else None
    return last.tid if last else 0

"""The cluster of a neoserver, as its jobs see it."""
import os
import time
from collections.abc import Callable
from contextlib import suppress
from math import inf

from ..backup.source.source import BackupClient, State
from ..cluster.monitoring.health import is_restoring
from ..cluster.table.partition_table import PartitionTable
from ..cluster.table.policies import KEEP_HISTORY, POLICIES
from ..commands.base.connection import connection_by_file
from ..commands.base.losses import knows_last_tid
from ..local.control import CONF
from ..protocol.packets import AdoptPolicies, DescribeCluster, SetPolicy
from ..restoring.recovery import NO_CLUSTER

POLL = .2                       # seconds


class OwnCluster:

    def __init__(self, directory: str) -> None:
        self.conf = os.path.join(directory, CONF)

    def wait_running(self, seconds: float = inf, is_hopeless: Callable[[], bool] = lambda: False
                     ) -> DescribeCluster.Answer | None:
        """Return its description, or None if it is not running in time."""
        until = time.monotonic() + seconds
        admin = connection_by_file(self.conf)
        while True:
            with suppress(*NO_CLUSTER):
                description = admin.describe()
                if knows_last_tid(description):
                    return description
            if time.monotonic() >= until or is_hopeless():
                return None
            time.sleep(POLL)

    def description(self) -> DescribeCluster.Answer:
        description = self.wait_running()
        assert description is not None
        return description

    def id(self) -> bytes:
        cluster_id = self.description().cluster_id
        assert cluster_id is not None
        return cluster_id

    def complete_site(self, seconds: float) -> str | None:
        """Return how its id begins, if it runs in time, and has data that no restore is writing."""
        description = self.wait_running(seconds)
        if description and description.cluster_id and description.last_tid:
            return None if is_restoring(description) else description.cluster_id[:4].hex()
        return None

    def state(self) -> State:
        description = self.description()
        with connection_by_file(self.conf).client(description, cache_size=0) as storage:
            return BackupClient(description.cluster, storage).read_state()

    def set_keep_history(self, text: str, is_restored: bool = False) -> str | None:
        """Set the policy without ending a suspension, and begin one if the data `is_restored`.
        Return what has changed.  Raises NO_CLUSTER."""
        policy = POLICIES[KEEP_HISTORY]
        seconds = policy.parse(text)
        description = self.description()
        table = PartitionTable.unpack(description.table)
        before = policy.of(table.policies)
        if before == seconds or table.follows:
            return None
        admin = connection_by_file(self.conf)
        if not (is_restored or table.policies.suspended or table.restoring):
            return str(admin.ask(SetPolicy(KEEP_HISTORY, seconds)).message)
        with admin.client(description, read_only=False) as storage:
            storage.internals.ask(AdoptPolicies(policy.changed(table.policies, seconds)))
        text = '%s is %s; it was %s' % (policy.name, policy.words(seconds), policy.words(before))
        return text if seconds is None else text + '. It is suspended until `neoctl resume`'

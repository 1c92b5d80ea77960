"""Waiting for a cluster that a restore has lost.  A client sees only that it is unavailable, but an
admin node tells a long truncation from one that stops its storage each time."""
import time
from collections import Counter
from collections.abc import Callable

from ..commands.base.connection import Connection
from ..copying.patience import OUTAGE, GaveUp, KeepsExiting
from ..protocol.packets import DescribeCluster
from ..protocol.types import ClusterState, NodeKind, NodeState
from .recovery import NO_CLUSTER

POLL = .02                      # seconds; a storage may exit just after it has connected
EXITS = 3                       # of one storage


class Outage:

    def __init__(self, now: float) -> None:
        self._since = now
        self._connected: set[str] = set()
        self._exits: Counter[str] = Counter()

    def check(self, description: DescribeCluster.Answer, now: float) -> None:
        """Raise GaveUp unless the cluster may still start."""
        storages = [node for node in description.nodes if node.kind == NodeKind.STORAGE]
        connected = {node.id for node in storages if node.state == NodeState.RUNNING}
        if description.primary is not None:     # otherwise, nobody knows
            self._exits.update(self._connected - connected)
        self._connected = connected
        for storage, exits in self._exits.items():
            if exits >= EXITS:
                raise KeepsExiting('storage %s keeps exiting' % storage)
        if description.state == ClusterState.VERIFYING:         # a truncation may take any time
            self._since = now
        if now - self._since >= OUTAGE:
            raise GaveUp('the cluster has not been running for %d minutes (%s)'
                         % (OUTAGE / 60, description.reason))


def wait_for_cluster(admin: Connection, check_wanted: Callable[[], None]) -> None:
    """Return once it runs, or the admin node does not answer.  Raises GaveUp, and what
    `check_wanted()` raises."""
    outage = Outage(time.monotonic())
    while True:
        check_wanted()
        try:
            description = admin.describe()
        except NO_CLUSTER:
            return
        if description.state == ClusterState.RUNNING:
            return
        outage.check(description, time.monotonic())
        time.sleep(POLL)

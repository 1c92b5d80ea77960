"""The cluster state and what the cluster waits for, as reported to admins and waiting clients."""
import logging
from math import ceil

from ..cluster.ids import utc
from ..cluster.nodes.node import Node, Refused
from ..protocol import limits
from ..protocol.packets import ClusterStateChanged
from ..protocol.types import ClusterState, ErrorCode, as_reason
from .members import Members

RECOVERING, RUNNING = ClusterState.RECOVERING, ClusterState.RUNNING
STOPPING = ClusterState.STOPPING
SERVING = RUNNING, STOPPING
PRIMARY = ClusterState.VERIFYING, RUNNING, STOPPING     # phases of a master that was elected
REMIND = 'remind'               # timer


class Status:
    """The node keeps the phase itself, because it selects its handlers by phase."""

    def __init__(self, node: Node, members: Members, vote_timeout: float) -> None:
        self._node, self._members = node, members
        self._vote_timeout = vote_timeout
        self.reason = ''                    # why the cluster does not run
        self._awaits_start = False          # a new cluster waits for `neoctl start`
        self.since = 0.0                    # when this phase began
        self._what: str | None = None       # what it waits for, without a time
        self._waits_since = 0.0             # when that wait began
        self._reminding = 0.0               # how long until that is logged again

    def change(self, phase: ClusterState, reason: str = '', level: int = logging.INFO,
               what: str | None = None, awaits_start: bool = False) -> None:
        """Enter a phase, unless the master is stopping.  Admins and waiting clients are notified at
        once; storages learn of it through what it means for them."""
        node = self._node
        if node.phase == STOPPING != phase:
            return
        self._what, self._awaits_start = what, awaits_start
        reason = as_reason(reason)
        if (phase, reason) != (node.phase, self.reason):
            if phase != node.phase:
                self.since = node.now
            node.phase, self.reason = phase, reason
            node.log('%s%s', phase.name, ': ' + reason if reason else '', level=level)
            told = self.packet()
            for peer in self._members.admins.values():
                node.send(peer, told)
            for peer, _, _ in node.waiting.values() if phase != RUNNING else ():
                node.send(peer, told)

    def packet(self) -> ClusterStateChanged:
        return ClusterStateChanged(self._node.phase, self.reason, self._awaits_start,
                                   ceil(self._vote_timeout))

    def wait_for(self, what: str, level: int = logging.INFO, awaits_start: bool = False) -> None:
        """Report what recovery is waiting for, and repeat that in the log periodically."""
        node = self._node
        if what != self._what or node.phase != RECOVERING:
            self._waits_since = node.now
            self.change(RECOVERING, '%s, since %s' % (what, utc(node.now)), level, what,
                        awaits_start)
            self._reminding = limits.REMIND
            node.set_timer(REMIND, node.now + self._reminding)

    def remind(self) -> None:
        node = self._node
        if self._what is not None:
            node.log('still, after %.0f s: %s', node.now - self._waits_since, self._what)
            self._reminding = min(2 * self._reminding, limits.REMIND_MAX)
            node.set_timer(REMIND, node.now + self._reminding)

    def check_runs(self) -> None:
        if self._node.phase != RUNNING:
            raise Refused(ErrorCode.NOT_READY, 'the cluster must be RUNNING; it is %s%s' % (
                self._node.phase.name, self.reason and ': ' + self.reason))

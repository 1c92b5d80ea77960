"""What a storage tells a master that times its answers: which delays its work explains, and where
the others arise (docs/design/slow-machines.md)."""
from collections.abc import Callable
from math import inf

from ..cluster.nodes.node import Node, Peer, handles
from ..protocol import limits
from ..protocol.packets import MeasureDelay
from ..protocol.types import MAX_ID, ClusterState, NodeKind
from .activity import Stopwatch
from .base import StorageBase

PAUSES = 'pauses'               # timer
SYNCED = 'measured sync'        # a named value outside State: older releases ignore it
SLOWEST_DISK = 2 * limits.MiB   # per second: a healthy hard disk writes scattered records faster
# Bytes replicated between two probes.  Less only makes up for the last few commits.
REBUILDING = limits.FILL_CHUNK // 4


class Workload:
    """`stored()` and `replicated()` return the bytes so far, and `scanned()` the seconds that were
    spent on scans for others."""

    def __init__(self, node: StorageBase, stopwatch: Stopwatch, stored: Callable[[], int],
                 replicated: Callable[[], int], scanned: Callable[[], float]) -> None:
        self._node, self._stopwatch = node, stopwatch
        self._stored, self._replicated, self._scanned = stored, replicated, scanned
        self._reported_replication = 0  # bytes
        self.is_watched = False         # pauses and long turns are being measured
        self._watched_until = -inf
        self._due = 0.0                 # of the timer
        self._paused = 0.0              # seconds by which the timer has come late
        self._in_long_turns = 0.0       # seconds

    def watch(self) -> None:
        """Measure pauses for a while.  That takes wake-ups, so a healthy storage does not."""
        self._watched_until = self._node.now + limits.SUSPECTED_FOR
        if not self.is_watched:
            self.is_watched = True
            self._set_timer()

    def _set_timer(self) -> None:
        self._due = self._node.now + limits.DELAY_INTERVAL_SHORT
        self._node.set_timer(PAUSES, self._due, self._timer)

    def _timer(self, node: Node) -> None:
        late = node.now - self._due
        if late > limits.DELAY_INTERVAL_SHORT:
            self._paused += late
        self.is_watched = self._due < self._watched_until
        if self.is_watched:
            self._set_timer()

    def turn_ends(self) -> None:
        """Count a long turn: unless it has computed, it has waited for the database."""
        node = self._node
        if node.meter is not None:
            seconds = node.meter.now() - node.now
            if seconds > limits.DELAY_FLOOR:
                self._in_long_turns += seconds

    def report(self) -> MeasureDelay.Answer:
        node = self._node
        computed = 0.0 if node.meter is None else node.meter.own_processor()
        replicated = self._replicated()
        worked = (self._stored() + replicated) / SLOWEST_DISK + self._scanned()
        on_disk = self._stopwatch.in_long_commits + self._in_long_turns
        is_rebuilt = replicated - self._reported_replication >= REBUILDING
        self._reported_replication = replicated
        is_busy = bool(node.background) or is_rebuilt
        return MeasureDelay.Answer(_microseconds(computed), _microseconds(worked),
                                   _microseconds(self._paused), _microseconds(on_disk), is_busy, ())


class Timed(StorageBase):
    """The parts of a storage that answer MeasureDelay."""

    workload: Workload


@handles(MeasureDelay, sender=NodeKind.MASTER)
def measure_delay(node: Timed, peer: Peer, packet: MeasureDelay, request_id: int) -> None:
    if packet.is_suspect:
        node.workload.watch()
    if packet.syncs and peer is node.master and node.phase == ClusterState.RUNNING:
        # A commit that changes nothing would not reach the disk.
        node.engine.put(SYNCED, not node.engine.get(SYNCED))
        node.durable()
    node.answer(peer, request_id, node.workload.report())


def _microseconds(seconds: float) -> int:
    return int(seconds * 1e6) & MAX_ID

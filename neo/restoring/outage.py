"""Watching the cluster during a restore.  A client sees only that it is unavailable, and waits ten
minutes for the outcome of a commit.  An admin node tells a long truncation from a storage that
exits each time."""
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ..cli.confirmation import Declined
from ..cli.progress import Progress
from ..commands.base.connection import Connection
from ..copying.patience import OUTAGE, GaveUp, KeepsExiting
from ..protocol.packets import DescribeCluster
from ..protocol.types import ClusterState, NodeKind, NodeState
from .in_place.cluster_checks import is_corrupt
from .recovery import NO_CLUSTER

POLL = .1                       # seconds; a restart takes longer
OUTAGE_POLL = .02               # a storage may exit just after it has connected
EXITS = 3                       # of one storage, without progress
STUCK = 10.0                    # seconds without progress, after a damaged storage has returned


class Outage:

    def __init__(self, now: float) -> None:
        self._since = self._running_since = now
        self._connected: set[str] = set()
        self._exits: Counter[str] = Counter()
        self._furthest: dict[str, int] = {}     # by step

    def advance(self, step: str, position: int) -> None:
        if position > self._furthest.get(step, -1):
            self._furthest[step] = position
            self._exits.clear()

    def check(self, description: DescribeCluster.Answer, now: float) -> None:
        """Raise GaveUp unless the cluster runs, or may still start."""
        storages = [node for node in description.nodes if node.kind == NodeKind.STORAGE]
        connected = {node.id for node in storages if node.state == NodeState.RUNNING}
        # Without a primary, nobody knows.  In a running cluster, other copies stand in.
        if description.primary is not None and description.state != ClusterState.RUNNING:
            self._exits.update(self._connected - connected)
        self._connected = connected
        for storage, exits in self._exits.items():
            if exits >= EXITS:
                raise KeepsExiting('storage %s keeps exiting' % storage)
        if description.state != ClusterState.RUNNING:
            self._running_since = now
        # It may be unable to tell what has become of the commit that has stopped it.
        if self._exits and now - self._running_since >= STUCK and is_corrupt(description):
            raise GaveUp('a storage has exited, and reports damage')
        # A truncation may take any time.
        if description.state in (ClusterState.RUNNING, ClusterState.VERIFYING):
            self._since = now
        if now - self._since >= OUTAGE:
            raise GaveUp('the cluster has not been running for %d minutes (%s)'
                         % (OUTAGE / 60, description.reason))


class Watch:
    """`admin` is a connection for this alone.  `check(description)` may raise GaveUp too.
    `interrupt()` makes the restore's client fail."""

    def __init__(self, admin: Connection, progress: Progress, interrupt: Callable[[], None],
                 check: Callable[[DescribeCluster.Answer], None]) -> None:
        self._admin = admin
        self._progress = progress
        self._interrupt = interrupt
        self._check = check
        self._verdict: GaveUp | None = None
        self.is_verifying = False       # the cluster, as last seen

    @contextmanager
    def guarding(self) -> Iterator[None]:
        """Raise GaveUp in place of the error with which the interrupted block ends."""
        self._verdict = None
        done = threading.Event()
        lock = threading.Lock()         # the thread may be waiting for an admin node that hangs
        threading.Thread(target=self._watch, args=(done, lock), daemon=True).start()
        try:
            yield
        except Declined:                # the operator has said no, whatever the cluster does
            raise
        except Exception as error:
            if self._verdict:
                raise self._verdict from error
            raise
        finally:
            with lock:
                done.set()

    def _watch(self, done: threading.Event, lock: threading.Lock) -> None:
        outage = Outage(time.monotonic())
        pause = POLL
        while not done.wait(pause):
            pause = POLL
            try:
                description = self._admin.describe()
                self.is_verifying = description.state == ClusterState.VERIFYING
                if description.state != ClusterState.RUNNING:
                    pause = OUTAGE_POLL
                self._check(description)
                outage.advance(*self._progress.reached)
                outage.check(description, time.monotonic())
            except NO_CLUSTER:
                self.is_verifying = False
            except GaveUp as verdict:
                with lock:
                    if not done.is_set():
                        self._verdict = verdict
                        self._interrupt()

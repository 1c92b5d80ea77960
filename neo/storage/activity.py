"""What a storage measures: the reads that it serves, and where slow requests spend their time."""
from collections.abc import Collection

from ..cluster.monitoring.activity import NONE, Histogram
from ..cluster.nodes.node import Peer, handles
from ..protocol.limits import DELAY_FLOOR
from ..protocol.packets import Lock, TellActivity
from ..protocol.types import Loaded, NodeKind, Spent
from .base import StorageBase
from .readers.publisher import Publisher

NOTABLE = 0.005                 # seconds: less is not reported


class Activity:
    """The counts since the primary last asked."""

    __slots__ = 'objects', 'bytes', 'earlier'

    def __init__(self, earlier: int = 0) -> None:
        self.objects = self.bytes = 0
        self.earlier = earlier          # objects before that

    def served(self) -> int:
        return self.earlier + self.objects

    def add(self, data: bytes) -> None:
        self.objects += 1
        self.bytes += len(data)

    def add_some(self, loaded: Collection[Loaded]) -> None:
        self.objects += len(loaded)
        self.bytes += sum([len(record.data) for record in loaded])


class Measured(StorageBase):
    """The parts of a storage that count reads."""

    activity: Activity
    readers: Publisher


@handles(TellActivity, sender=NodeKind.MASTER)
def report_activity(node: Measured, peer: Peer, packet: TellActivity, request_id: int) -> None:
    done, node.activity = node.activity, Activity(node.activity.served())
    objects, size = node.readers.activity()
    node.answer(peer, request_id, TellActivity.Answer(
        NONE, NONE, 0, 0, done.objects + objects, done.bytes + size, ()))


class Stopwatch:
    """Times slow requests.  The answer carries the times, so that the client can explain the wait.
    Nothing is measured on a node without a `meter`."""

    __slots__ = '_node', '_locks', 'syncs', 'in_long_commits'

    def __init__(self, node: StorageBase) -> None:
        self._node = node
        self._locks: list[tuple[Lock.Answer, float]] = []   # of this turn, and when each was asked
        self.syncs = Histogram()        # how long the commits of the engine took
        self.in_long_commits = 0.0      # seconds

    def spent(self, for_locks: float = 0.0) -> Spent | None:
        """Return the times of the current request, which waited `for_locks` seconds."""
        node = self._node
        worked = 0.0 if node.meter is None else node.meter.now() - node.now
        return None if worked + for_locks < NOTABLE else _spent(for_locks, worked, 0.0)

    def complete(self, answer: Lock.Answer, asked: float) -> None:
        """Add the duration of this turn's commit to the answer, once it is known."""
        if self._node.meter is not None:
            self._locks.append((answer, asked))

    def commit(self) -> None:
        meter = self._node.meter
        if meter is None:
            self._node.engine.commit()
            return
        began = meter.now()
        self._node.engine.commit()
        ended = meter.now()
        self.syncs.add(ended - began)
        if ended - began > DELAY_FLOOR:
            self.in_long_commits += ended - began
        for answer, asked in self._locks:
            if ended - asked >= NOTABLE:
                answer.spent = _spent(0.0, began - asked, ended - began)
        self._locks.clear()


def _spent(*seconds: float) -> Spent:
    return Spent(*[int(max(0.0, part) * 1e6) for part in seconds])

"""Where a slow request spent its time in this storage.  The answer carries that, so that the client
can explain the wait.  Nothing is measured on a node without a `meter`."""
from ..cluster.activity import Histogram
from ..protocol.packets import Lock
from ..protocol.types import Spent
from .base import StorageBase

NOTABLE = 0.005                 # seconds: less is not reported


class Stopwatch:

    __slots__ = '_node', '_locks', 'syncs'

    def __init__(self, node: StorageBase) -> None:
        self._node = node
        self._locks: list[tuple[Lock.Answer, float]] = []   # of this turn, and when each was asked
        self.syncs = Histogram()        # how long the commits of the engine took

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
        for answer, asked in self._locks:
            if ended - asked >= NOTABLE:
                answer.spent = _spent(0.0, began - asked, ended - began)
        self._locks.clear()


def _spent(*seconds: float) -> Spent:
    return Spent(*[int(max(0.0, it) * 1e6) for it in seconds])

"""Where the time of a request went in this storage: told with its answer, if it was long, so that a
client can say why it has waited.  Nothing is measured where the node has no `meter`."""
from typing import Any

from ..cluster.activity import Histogram
from ..protocol.packets import Lock
from ..protocol.types import Spent

NOTABLE = 0.005                 # seconds: less is not told


class Stopwatch:

    __slots__ = '_node', '_locks', 'syncs'

    def __init__(self, node: Any) -> None:
        self._node = node
        self._locks: list[tuple[Lock.Answer, float]] = []   # of this turn, and when each was asked
        self.syncs = Histogram()        # how long the commits of the engine took

    def spent(self, for_locks: float = 0.0) -> Spent | None:
        """Of what is answered now, and has waited so many seconds for the locks of others."""
        node = self._node
        worked = 0.0 if node.meter is None else node.meter.now() - node.now
        return None if worked + for_locks < NOTABLE else _spent(for_locks, worked, 0.0)

    def complete(self, answer: Lock.Answer, asked: float) -> None:
        """This answer waits for the commit of this turn, and is to say how long that took."""
        if self._node.meter is not None:
            self._locks.append((answer, asked))

    def commit(self) -> None:
        """… of the engine."""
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

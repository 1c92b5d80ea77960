"""Elapsed times that survive a failover without comparing the clocks of two masters."""
from collections.abc import Collection

from ....cluster.nodes.node import Node
from ....cluster.notes.declared import Stopwatch
from ....cluster.notes.layout import Declared
from ....cluster.table.policies import LONGEST
from ....protocol.limits import NOTE_NUMBERS
from ...notes import Notes

NOTE_INTERVAL = 60.0            # seconds that a failover loses at most


def note_interval(seconds: int) -> float:
    """Return how often to save a stopwatch that has to reach so many seconds."""
    return min(NOTE_INTERVAL, max(1.0, seconds / 10))


class Stopwatches:
    """Numbered stopwatches, saved in the note `kind`.  They do not run between two terms, and a
    successor continues from the last note, so they can only be slow."""

    def __init__(self, node: Node, notes: Notes, kind: Declared[Stopwatch]) -> None:
        self._node, self._notes, self._kind = node, notes, kind
        self._counted = {watch.key: float(min(watch.seconds, LONGEST))
                         for watch in notes.read(kind)}
        self._started: dict[int, float] = {}
        self._saved = node.now

    def read(self, key: int) -> float:
        now = self._node.now
        return self._counted.get(key, 0.0) + now - self._started.get(key, now)

    def update(self, running: Collection[int], paused: Collection[int]) -> None:
        """Run and pause these stopwatches, and reset all others."""
        self._counted = {key: self.read(key) for key in (*running, *paused)}
        self._started = dict.fromkeys(running, self._node.now)
        if not self._counted.keys() >= {watch.key for watch in self._notes.read(self._kind)}:
            self._put()                 # a successor must not continue one that was reset

    def save(self, interval: float) -> None:
        """Save the stopwatches, unless that was done in the last `interval` seconds."""
        if self._node.now >= self._saved + interval:
            self._put()

    def _put(self) -> None:
        self._saved = self._node.now
        watches = [Stopwatch(key, int(self.read(key))) for key in sorted(self._counted)]
        started = [watch for watch in watches if watch.seconds > 0]
        self._notes.put(self._kind, *started[:NOTE_NUMBERS // len(Stopwatch._fields)])

"""One pass over the metadata, then the records, of several partitions (docs/design/copies.md).

    read      all storages read the next range at once, and return a digest for each partition
    narrow    partitions that differ there, or are corrupt, are compared one by one in that range
"""
from collections import deque
from collections.abc import Callable, Iterable

from ....cluster.nodes.node import Node, Peer
from ....protocol import limits
from ....protocol.types import RecordPosition
from .comparison import Comparison
from .pack_exclusion import Turns
from .ranges import Range
from .requests import Requests

ATTEMPTS = 5                    # before partitions whose storages keep refusing are given up
AGAIN = 1.0                     # seconds before the next attempt
MENDED = .2                     # seconds between requests while a record is being repaired


class Sweep:
    """Compares the tids from `first` to `last`, one step at a time.  Calls `on_step(pause)` after
    each step, with the seconds to leave to other work.  Unless it reads the partitions `together`,
    it only narrows."""

    def __init__(self, node: Node, turns: Turns, comparisons: Iterable[Comparison], first: int,
                 last: int, together: bool, on_step: Callable[[float], None]) -> None:
        self._node, self._turns, self._on_step = node, turns, on_step
        self.comparisons = {comparison.task.row: comparison for comparison in comparisons}
        self.together = together
        self.first, self.end = RecordPosition(first, None), RecordPosition(last + 1, None)
        self.metadata = True            # it comes first, then the records
        self.position = self.first      # everything before it has been compared
        self.read = 0                   # bytes, up to there
        self.database_size: int | None = None       # of all storages; None: to be requested
        self.narrowed: list[Comparison] = []        # in the last range that is finished
        self.failed: list[tuple[Comparison, str]] = []      # removed, with the reason
        self._narrowing: deque[Comparison] = deque()
        self._range = self.first, 0     # the end of the range being narrowed, and its bytes
        self._partitions: dict[Peer, list[int]] = {}
        self._requests: Requests | None = None      # of the step under way
        self._stepping: Comparison | None = None    # likewise
        self._began = 0.0               # that step
        self._share = limits.CHECK_SHARE
        self._refusals = 0              # in a row

    @property
    def start(self) -> RecordPosition:
        """Return where the next step begins."""
        return self._narrowing[0].start if self._narrowing else self.position

    @property
    def ended(self) -> bool:
        return not self.comparisons or not self.metadata and self.position.place >= self.end.place

    @property
    def is_waiting(self) -> bool:
        """Return whether a step is under way."""
        return self._requests is not None

    @property
    def is_narrowing(self) -> bool:
        return bool(self._narrowing)

    def step(self) -> None:
        requests = self._requests = Requests(self._node, self._refused)
        self._began = self._node.now
        self._turns.begin_step()
        if not self._narrowing:
            self.narrowed = []
            if not self.together:
                self._narrow(list(self.comparisons.values()), self.end, 0)
        if self._narrowing:
            self._stepping = self._narrowing[0]
            self._stepping.step(requests, self._compared)
        else:
            Range(requests, self._partitions_by_peer(), self.metadata, self.position, self.end,
                  self._digested).ask(self.database_size is None)

    def _partitions_by_peer(self) -> dict[Peer, list[int]]:
        if not self._partitions:
            for partition, comparison in self.comparisons.items():
                for peer in comparison.peers.values():
                    self._partitions.setdefault(peer, []).append(partition)
        return self._partitions

    def _digested(self, found: Range) -> None:
        self._share, self._refusals = found.share, 0
        if self.database_size is None:
            self.database_size = found.database_size
        differing = []
        for partition in sorted(found.partitions() & self.comparisons.keys()):
            comparison = self.comparisons[partition]
            corrupt = [id for id in comparison.peers if partition in found.readings[id].corrupt]
            comparison.mended.update(corrupt)       # the repair may be faster than the next step
            if corrupt or len({found.readings[id].sums.get(partition)
                               for id in comparison.peers}) > 1:
                differing.append(comparison)
        size = sum(reading.size for reading in found.readings.values())
        self._narrow(differing, found.stop, size)
        self._advance()
        self._end_step(self._pause())

    def _narrow(self, comparisons: list[Comparison], stop: RecordPosition, size: int) -> None:
        self._narrowing, self._range = deque(comparisons), (stop, size)
        for comparison in comparisons:
            comparison.begin(self.metadata, self.position, stop)

    def _compared(self, waits: bool) -> None:
        if self._narrowing[0].ended:
            self.narrowed.append(self._narrowing.popleft())
            self._advance()
        self._end_step(max(MENDED * waits, self._pause()))

    def _advance(self) -> None:
        """Move past the range, unless partitions are left to narrow down there."""
        if not self._narrowing:
            self.position, size = self._range
            self.read += size
            if self.metadata and self.position.place >= self.end.place:
                self.metadata, self.position = False, self.first

    def _pause(self) -> float:
        return min(self._node.now - self._began, limits.FILL_BUSY) * (1 / self._share - 1)

    def _refused(self, id: str, reason: str) -> None:
        self._refusals += 1
        if self._narrowing:
            self.fail([self._narrowing[0]], reason)
        elif self._refusals >= ATTEMPTS:
            self._refusals = 0
            self.fail([comparison for comparison in self.comparisons.values()
                       if id in comparison.peers], reason)
        self._end_step(AGAIN)

    def _end_step(self, pause: float) -> None:
        self.cancel()
        self._on_step(pause)

    def cancel(self) -> None:
        """Ignore the step under way, if there is one."""
        if self._stepping is not None:
            self._stepping.end_step()
            self._stepping = None
        requests, self._requests = self._requests, None
        if requests is not None:
            requests.cancel()
            self._turns.end_step()

    def give_up(self) -> None:
        """Ignore outstanding answers at the end of the term."""
        if self._requests is not None:
            self._requests.cancel()

    def fail(self, comparisons: list[Comparison], reason: str) -> None:
        self.failed += [(comparison, reason) for comparison in comparisons]
        self.remove(comparisons)

    def remove(self, comparisons: list[Comparison]) -> None:
        """Continue without these.  A step that is under way must be cancelled."""
        self._partitions = {}
        for comparison in comparisons:
            del self.comparisons[comparison.task.row]
        if self._narrowing:
            self._narrowing = deque([other for other in self._narrowing
                                     if other.task.row in self.comparisons])
            self._advance()

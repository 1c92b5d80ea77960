"""One range of many partitions, which all storages read at the same time."""
from collections.abc import Callable

from ....cluster.nodes.node import Peer
from ....protocol.packets import DigestRows
from ....protocol.types import RecordPosition
from .requests import Answers, Requests

ROUNDS = 8                      # of requests, after which the range ends where the slowest is


class Reading:
    """What one storage has read of the range."""

    def __init__(self, start: RecordPosition) -> None:
        self.position = start
        self.sums: dict[int, int] = {}      # by partition
        self.corrupt: set[int] = set()
        self.size = 0                       # bytes

    def add(self, answer: DigestRows.Answer) -> None:
        self.position = answer.next
        self.size += answer.read
        self.corrupt.update(answer.corrupt)
        for partition, digest in answer.digests:
            total = self.sums.get(partition, 0) + int.from_bytes(digest)
            self.sums[partition] = total % (1 << 128)


class Range:
    """Begins at `start`, and ends where the storage that gets furthest with one request does, at
    `end` at the latest.  The others continue up to there, so that nothing is read twice."""

    def __init__(self, requests: Requests, partitions: dict[Peer, list[int]], metadata: bool,
                 start: RecordPosition, end: RecordPosition,
                 done: Callable[['Range'], None]) -> None:
        self._requests, self._partitions, self._done = requests, partitions, done
        self._metadata, self._start = metadata, start
        self.stop = end
        self.readings = {peer.id: Reading(start) for peer in partitions}
        self.database_size = 0          # of all storages, if it was requested
        self.share = 1.0                # the lowest `background-share` of a busy storage
        self._rounds = 0

    def ask(self, measures: bool = False) -> None:
        self._requests.ask({
            peer: DigestRows(tuple(partitions), self._metadata, start, self.stop, measures)
            for peer, partitions in self._partitions.items()
            if (start := self.readings[peer.id].position) != self.stop}, self._answered)

    def _answered(self, answers: Answers) -> None:
        for id, answer in answers.items():
            self.readings[id].add(answer)
            self.database_size += answer.size
            self.share = min(self.share, max(answer.share, 10) / 1000)
        self._rounds += 1
        # A storage with little in this range would otherwise make it arbitrarily long.
        choose = min if self._rounds == ROUNDS else max
        positions = [reading.position for reading in self.readings.values()]
        self.stop = choose(positions, key=lambda position: position.place)
        self.readings = {
            id: Reading(self._start) if reading.position.place > self.stop.place else reading
            for id, reading in self.readings.items()}
        if all(reading.position == self.stop for reading in self.readings.values()):
            self._done(self)
        else:
            self.ask()

    def partitions(self) -> set[int]:
        """Return the partitions that have anything in this range."""
        return {partition for reading in self.readings.values()
                for partition in (*reading.sums, *reading.corrupt)}

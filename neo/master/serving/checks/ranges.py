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
        for row, digest in answer.digests:
            self.sums[row] = (self.sums.get(row, 0) + int.from_bytes(digest)) % (1 << 128)


class Range:
    """Begins at `start`, and ends where the storage that gets furthest with one request does, at
    `end` at the latest.  The others continue up to there, so that nothing is read twice."""

    def __init__(self, requests: Requests, rows: dict[Peer, list[int]], metadata: bool,
                 start: RecordPosition, end: RecordPosition,
                 done: Callable[['Range'], None]) -> None:
        self._requests, self._rows, self._done = requests, rows, done
        self._metadata, self._start = metadata, start
        self.stop = end
        self.readings = {peer.id: Reading(start) for peer in rows}
        self.database_size = 0          # of all storages, if it was requested
        self.share = 1.0                # the lowest `background-share` of a busy storage
        self._rounds = 0

    def ask(self, measures: bool = False) -> None:
        self._requests.ask({
            peer: DigestRows(tuple(rows), self._metadata, start, self.stop, measures)
            for peer, rows in self._rows.items()
            if (start := self.readings[peer.id].position) != self.stop}, self._answered)

    def _answered(self, answers: Answers) -> None:
        for id, answer in answers.items():
            self.readings[id].add(answer)
            self.database_size += answer.size
            self.share = min(self.share, max(answer.share, 10) / 1000)
        self._rounds += 1
        # A storage with little in this range would otherwise make it arbitrarily long.
        choose = min if self._rounds == ROUNDS else max
        self.stop = choose([it.position for it in self.readings.values()], key=lambda it: it.place)
        self.readings = {id: Reading(self._start) if it.position.place > self.stop.place else it
                         for id, it in self.readings.items()}
        if all(it.position == self.stop for it in self.readings.values()):
            self._done(self)
        else:
            self.ask()

    def partitions(self) -> set[int]:
        """Return the partitions that have anything in this range."""
        return {row for it in self.readings.values() for row in (*it.sums, *it.corrupt)}

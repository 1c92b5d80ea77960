"""What was measured.  A row is one kind of request of one application."""
import statistics
from dataclasses import dataclass
from typing import NamedTuple


class Request(NamedTuple):
    """One request with all its attempts.  `end` is in seconds since the start of the turn."""

    end: float
    seconds: float
    succeeded: bool


class Turn(NamedTuple):
    """One run of a row.  `violation` says how the invariant was broken, and is empty if it held."""

    seconds: float
    requests: list[Request]
    violation: str = ''


@dataclass(frozen=True)
class Row:
    """All turns of a row on one side.  Times include failed requests, and rates do not."""

    turns: list[Turn]

    @property
    def requests(self) -> list[Request]:
        return [request for turn in self.turns for request in turn.requests]

    @property
    def failures(self) -> int:
        return sum(not request.succeeded for request in self.requests)

    @property
    def median(self) -> float:
        times = [request.seconds for request in self.requests]
        return statistics.median(times or [0.0])

    @property
    def slowest(self) -> float:
        return max((request.seconds for request in self.requests), default=0.0)

    @property
    def rate(self) -> float:
        return statistics.mean(self.rates_by_slice(1))

    @property
    def violations(self) -> list[str]:
        return [turn.violation for turn in self.turns if turn.violation]

    @property
    def failure_share(self) -> float:
        return self.failures / max(1, len(self.requests))

    def rates_by_slice(self, slices: int) -> list[float]:
        """Divide each turn into equal slices, and return the successes per second in each."""
        rates = []
        for turn in self.turns:
            length = turn.seconds / slices
            counts = [0] * slices
            for request in turn.requests:
                index = int(request.end / length)
                # A request that ends after the turn had fewer competitors.
                if request.succeeded and index < slices:
                    counts[index] += 1
            rates += [count / length for count in counts]
        return rates

    def count_longer_than(self, seconds: float) -> int:
        return sum(request.seconds > seconds for request in self.requests)


Rows = dict[str, Row]       # of one application on one side, by kind of request

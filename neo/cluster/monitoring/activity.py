"""Counters and latency histograms.  Nodes update them cheaply, the primary adds them up, and admin
nodes derive rates from consecutive readings."""
from bisect import bisect_left
from itertools import accumulate, zip_longest

from ...protocol.types import BOUNDS, MAX_ID, Durations

INTERVAL = 5.0                  # seconds between two readings
NONE = Durations((0,) * (len(BOUNDS) + 1), 0)


class Histogram:

    __slots__ = 'counts', 'seconds'

    def __init__(self) -> None:
        self.counts, self.seconds = list(NONE.counts), 0.0

    def add(self, seconds: float) -> None:
        self.counts[bisect_left(BOUNDS, seconds)] += 1
        self.seconds += seconds

    def pack(self) -> Durations:
        return Durations(tuple(self.counts), int(self.seconds * 1e6) & MAX_ID)


def added(total: int, more: int) -> int:
    """Add to a counter, which wraps around so that it fits a packet whatever peers report."""
    return (total + more) & MAX_ID


def all_added(total: Durations, more: Durations) -> Durations:
    return Durations(tuple([added(*pair) for pair in zip_longest(
        total.counts, more.counts, fillvalue=0)]), added(total.microseconds, more.microseconds))


def since(before: int, now: int) -> int:
    """Return the increase of a counter that may have been reset."""
    return now - before if now >= before else now


def all_since(before: Durations, now: Durations) -> Durations:
    return Durations(tuple([since(*pair) for pair in zip_longest(
        before.counts, now.counts, fillvalue=0)]), since(before.microseconds, now.microseconds))


def quantile(durations: Durations, part: float) -> float | None:
    """Estimate a quantile in seconds from the buckets, to three significant digits."""
    wanted = part * sum(durations.counts)
    for i, reached in enumerate(accumulate(durations.counts)):
        if reached and reached >= wanted:
            lowest = BOUNDS[i - 1] if i else 0.0
            if i >= len(BOUNDS):
                return lowest
            share = (reached - wanted) / durations.counts[i]
            return float('%.3g' % (BOUNDS[i] - (BOUNDS[i] - lowest) * share))
    return None

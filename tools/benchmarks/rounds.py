"""What a benchmark is, and how its systems take turns.

A *turn* measures one system.  In a *round*, each system has a turn.  Only figures of the same round
are compared, since the speed of a shared machine drifts.
"""
import os
import sys
from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractContextManager, ExitStack
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from .peers import BenchError, Peer, Profiler

Kind = type[Peer]
Figures = dict[str, float]          # by title
LONGEST_TURN = 300                  # seconds


class TurnFailed(BenchError):

    def __init__(self, kind: Kind, error: BenchError) -> None:
        super().__init__('%s: %s' % (kind.name, error))
        self.kind = kind


class Scale(NamedTuple):
    """The factor for the counts, sizes and durations of a turn."""
    factor: float = 1

    def __call__(self, count: int) -> int:
        return max(1, round(count * self.factor))


Workload = Callable[[Any, Scale], Figures]      # on running servers


class Shared(ExitStack):
    """What several turns use: running servers, and source data that lasts for the whole run."""

    def __init__(self, factor: float = 1, profiler: Profiler | None = None,
                 logs: Path | None = None) -> None:
        super().__init__()
        self.scale = Scale(factor)
        self.profiler = profiler
        self.logs = logs
        self._running: dict[Kind, Peer] = {}
        self._opened: dict[object, Any] = {}
        self.callback(self.keep, ())

    def once[T](self, function: Callable[..., AbstractContextManager[T]], *arguments: object) -> T:
        key = function, arguments
        if key not in self._opened:
            self._opened[key] = self.enter_context(function(*arguments))
        opened: T = self._opened[key]
        return opened

    def keep(self, kinds: Collection[Kind]) -> None:
        """Stop the servers of all other kinds."""
        for kind in [kind for kind in self._running if kind not in kinds]:
            self._running.pop(kind).stop()

    def run(self, workload: Workload, kind: Kind) -> Figures:
        """Run a turn on the servers of this kind, which stay for the next one."""
        peer = self._running.get(kind) or self._start(kind)
        with peer.limit(LONGEST_TURN):
            figures = workload(peer, self.scale)
            peer.wait_for_backup()          # it would slow down the next turn
        # An error that a client survives may have cost time.
        if complaints := peer.new_complaints():
            print('The clients of %s have logged %d lines, the last: %s'
                  % (peer.name, len(complaints), complaints[-1]), file=sys.stderr)
        return figures

    def _start(self, kind: Kind) -> Peer:
        peer: Peer = kind(self.profiler).__enter__()
        self._running[kind] = peer
        peer.wait_for_backup()
        peer.new_complaints()       # the first client may have had to wait for the start
        return peer


Turn = Callable[[Kind, Shared], Figures]
Round = Callable[[Sequence[Kind], Shared], list[Figures]]


class Benchmark(NamedTuple):
    """`systems` are those that it runs on unless others are named.  `surroundings` is a mixin for
    each of them: benchmarks with the same one share their servers."""
    measure: Round
    systems: tuple[str, ...]
    surroundings: Kind | None = None
    is_long: bool = False

    def round[Side](self, number: int, kinds: dict[Side, Kind],
                    shared: Shared) -> dict[Side, Figures]:
        """Measure all sides.  Every other round has the opposite order, which cancels a drift."""
        shared.keep(kinds.values())
        sides = list(kinds)
        if number % 2:
            sides.reverse()
        figures = self.measure([kinds[side] for side in sides], shared)
        return dict(zip(sides, figures, strict=True))


def in_turns(turn: Turn) -> Round:
    def measure(kinds: Sequence[Kind], shared: Shared) -> list[Figures]:
        found = []
        for kind in kinds:
            os.sync()               # or its fsyncs would wait for the writes of the previous turn
            try:
                found.append(turn(kind, shared))
            except BenchError as error:
                raise TurnFailed(kind, error) from error
        return found
    return measure


def figure(value: float) -> str:
    return '%.2f' % value if value < 100 else '%.0f' % value


def with_range(values: Sequence[float], text: Callable[[float], str] = figure) -> str:
    """Format the median, and the lowest and highest value."""
    lowest = text(min(values))
    highest = text(max(values))
    if lowest == highest:
        return lowest
    return '%s (%s–%s)' % (text(median(values)), lowest, highest)

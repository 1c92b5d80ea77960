"""The rounds of tools/bench: which servers run, in what order, and when to stop."""
import math
import os
import statistics
import tempfile
from collections.abc import Collection
from typing import Any, Self

from .peers import BenchError, Peer, Profiler
from .work import make_file
from .workloads import Scale, Workload

ENOUGH = 600                # seconds that no round of a peer should take
# Student's t for a 95 % confidence interval, from 3 clusters on.
STUDENT = 4.30, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26


class Servers:
    """The servers of each peer, reused across workloads, and the files to import.  `worked` is the
    CPU time of the last round, in seconds."""

    def __init__(self, profiler: Profiler | None = None) -> None:
        self._profiler = profiler
        self._running: dict[type[Peer], Peer] = {}
        self._folder = tempfile.TemporaryDirectory(prefix='bench-')
        self.folder = self._folder.name

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: Any) -> None:
        self.keep(())
        self._folder.cleanup()

    def of(self, kind: type[Peer]) -> Peer:
        if kind not in self._running:
            self._running[kind] = kind(self._profiler).__enter__()
        return self._running[kind]

    def keep(self, kinds: Collection[type[Peer]]) -> None:
        """Stop the servers of all other peers."""
        for kind in [kind for kind in self._running if kind not in kinds]:
            self._running.pop(kind).stop()

    def source(self, size: int) -> str:
        """Return the path of a FileStorage of about this many bytes."""
        path = os.path.join(self.folder, '%d.fs' % size)
        if not os.path.exists(path):
            make_file(path, size)
        return path

    def round(self, workload: Workload, kind: type[Peer], scale: Scale,
              seconds: float = ENOUGH) -> list[float]:
        """Return the figures of one round of one peer.  Raise TooSlow if it takes too long."""
        args = [self.source(scale(workload.file))] if workload.file else []
        if workload.file:
            with kind(self._profiler) as peer:
                return self._run(workload, peer, seconds, scale, *args)
        peer = self.of(kind)
        try:
            return self._run(workload, peer, seconds, scale, *args)
        except BenchError:
            peer.forget_clients()
            raise

    def _run(self, workload: Workload, peer: Peer, seconds: float, *args: Any) -> list[float]:
        before = peer.worked()
        with peer.limit(seconds):
            figures: list[float] = workload.run(peer, *args)
            self.worked = peer.worked() - before
        peer.wait_for_backup()          # it would slow down the next round
        return figures


class Medians(list[float]):
    """The median of each figure.  The `rounds` ran on `clusters` sets of servers in turn."""

    def __init__(self, rounds: list[list[float]], clusters: int = 1) -> None:
        super().__init__(statistics.median(figures) for figures in zip(*rounds))
        self.rounds, self.clusters = rounds, clusters


def measure(workload: Workload, kinds: list[type[Peer]], servers: Servers,
            options: Any) -> dict[str, Medians]:
    rounds = options.rounds or (1 if options.quick or options.profile else workload.rounds)
    found: dict[str, list[list[float]]] = {kind.name: [] for kind in kinds}
    clusters = min(rounds, options.clusters)
    for number in range(rounds):
        if number and number * clusters // rounds != (number - 1) * clusters // rounds:
            servers.keep(())
        for kind in reversed(kinds) if number % 2 else kinds:
            found[kind.name].append(servers.round(workload, kind, options.scale))
    return {name: Medians(figures, clusters) for name, figures in found.items()}


def times_as_fast(unit: str, one: float, other: float) -> float:
    return other / one if unit in ('ms', 's', 'bytes') else one / other


def comparison(unit: str, number: int, ours: Medians, theirs: Medians) -> str:
    """Format a speed ratio, with its 95 % confidence interval if there were enough clusters.

    Ratios are taken within each round, since the speed of a shared machine drifts.  Each cluster
    counts once, since clusters of the same code differ by several percent for their whole life.
    """
    ratios: list[list[float]] = [[] for _ in range(ours.clusters)]
    for i, (one, other) in enumerate(zip(ours.rounds, theirs.rounds)):
        ratios[i * ours.clusters // len(ours.rounds)].append(
            times_as_fast(unit, one[number], other[number]))
    logs = [math.log(statistics.median(some)) for some in ratios]
    mean = statistics.mean(logs)
    if len(logs) < 3:
        return 'x %.2f' % math.exp(mean)
    error = STUDENT[:len(logs) - 2][-1] * statistics.stdev(logs) / len(logs) ** .5
    return 'x %.2f (%.2f to %.2f)' % (
        math.exp(mean), math.exp(mean - error), math.exp(mean + error))


def figure(value: float) -> str:
    return '%.2f' % value if value < 100 else '%.0f' % value


def show(workload: Workload, found: dict[str, Medians], kinds: list[type[Peer]]) -> None:
    (first, ours), *others = [(kind.name, found[kind.name]) for kind in kinds]
    for number, (title, unit) in enumerate(workload.figures):
        line = '%-40s %s %8s %-9s' % (title, first, figure(ours[number]), unit)
        for name, theirs in others:
            line += '  %s %8s  %s' % (
                name, figure(theirs[number]), comparison(unit, number, ours, theirs))
        print(line, flush=True)

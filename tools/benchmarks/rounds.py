"""The rounds of tools/bench: which servers run, in what order, and when to stop."""
import os
import statistics
import sys
import tempfile
import time
from typing import Any, Self

from .peers import BenchError, Peer, Profiler
from .work import make_file
from .workloads import Scale, Workload

ENOUGH = 600                # seconds that no round of a peer should take
PAIRED = 10                 # rounds that are enough for a confidence interval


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
        for kind in list(self._running):
            self.stop(kind)
        self._folder.cleanup()

    def of(self, kind: type[Peer]) -> Peer:
        if kind not in self._running:
            self._running[kind] = kind(self._profiler).__enter__()
        return self._running[kind]

    def stop(self, kind: type[Peer]) -> None:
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
        if workload.fresh:
            with kind(self._profiler) as peer:
                return self._run(workload, peer, seconds, scale, *args)
        try:
            return self._run(workload, self.of(kind), seconds, scale, *args)
        except BenchError:
            self.of(kind).forget_clients()
            raise

    def _run(self, workload: Workload, peer: Peer, seconds: float, *args: Any) -> list[float]:
        before = peer.worked()
        with peer.limit(seconds):
            figures: list[float] = workload.run(peer, *args)
            self.worked = peer.worked() - before
        return figures


class Medians(list[float]):

    def __init__(self, rounds: list[list[float]]) -> None:
        super().__init__(statistics.median(figures) for figures in zip(*rounds))
        self.rounds = rounds


def measure(workload: Workload, kinds: list[type[Peer]], servers: Servers,
            options: Any) -> dict[str, Medians]:
    rounds = options.rounds or (1 if options.quick or options.profile else workload.rounds)
    found: dict[str, list[list[float]]] = {kind.name: [] for kind in kinds}
    for number in range(rounds):
        for kind in reversed(kinds) if number % 2 else kinds:
            found[kind.name].append(servers.round(workload, kind, options.scale))
    return {name: Medians(rounds) for name, rounds in found.items()}


def measure_within(seconds: float, workload: Workload, kinds: list[type[Peer]], servers: Servers,
                   options: Any) -> dict[str, Medians]:
    """Like `measure`, with as many rounds as time allows.  A peer that fails or is too slow has no
    figures; a fast peer leaves its time to the next."""
    began = time.monotonic()
    found: dict[type[Peer], list[list[float]]] = {kind: [] for kind in kinds}
    for _ in range(options.rounds or workload.rounds):
        start = time.monotonic()
        waiting = list(kinds)
        while waiting:
            left = max(1, began + seconds - time.monotonic())
            kind = waiting.pop(0)
            try:
                found[kind].append(servers.round(
                    workload, kind, options.scale, left / (len(waiting) + 1)))
            except BenchError as e:
                print(e, file=sys.stderr)
                kinds = [other for other in kinds if other is not kind]
        now = time.monotonic()
        if now + (now - start) > began + seconds:
            break
    return {kind.name: Medians(rounds) for kind, rounds in found.items()}


def times_as_fast(unit: str, one: float, other: float) -> float:
    return other / one if unit in ('ms', 's') else one / other


def comparison(unit: str, number: int, ours: Medians, theirs: Medians) -> str:
    """Format a speed ratio.  With many rounds, it is the median of the ratios within each round,
    with its 95 % confidence interval: the speed of a shared machine drifts between rounds."""
    if len(ours.rounds) < PAIRED:
        return 'x %.2f' % times_as_fast(unit, ours[number], theirs[number])
    ratios = sorted(times_as_fast(unit, one[number], other[number])
                    for one, other in zip(ours.rounds, theirs.rounds))
    outside = int((len(ratios) - 1.96 * len(ratios) ** .5) / 2) - 1
    return 'x %.2f (%.2f to %.2f)' % (statistics.median(ratios), ratios[outside],
                                      ratios[-1 - outside])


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

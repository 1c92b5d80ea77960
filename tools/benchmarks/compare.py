"""Runs benchmarks on some systems in turns, and prints the ratios of the first to the others."""
import os
from argparse import Namespace
from functools import partial
from statistics import median

from .checkouts import compile_modules
from .peers import ROOT
from .release import trials
from .release.trials import Benchmark, Figures, Shared
from .rounds import figure
from .systems import is_neo, kind_of

BENCHMARKS = trials.BENCHMARKS | {
    'random8': trials.scaling_row('random8'),
    'bulk': Benchmark(partial(trials.run_maintenance, trials.SQLITE_RECORDS,
                              ['import', 'restore', 'rebuild']), (), 1, 5),
    'editors': Benchmark(partial(trials.run_editors, ['edits']), (), 1, 5)}


def with_range(values: list[float]) -> str:
    return '%s (%s–%s)' % (figure(median(values)), figure(min(values)), figure(max(values)))


def compare(options: Namespace) -> None:
    sides = {}
    for system in options.systems:
        sides[system] = system, ROOT
        if options.against and is_neo(system):
            sides['%s of %s' % (system, options.against.name)] = system, options.against
    for root in {root for _, root in sides.values()}:
        compile_modules(root)
    rounds = options.rounds or 5
    with Shared() as shared:
        for name in options.workloads:
            benchmark = BENCHMARKS[name]
            found: dict[str, list[Figures]] = {side: [] for side in sides}
            for number in range(rounds):
                if number * options.clusters // rounds != (number - 1) * options.clusters // rounds:
                    shared.servers.keep(())
                for side in list(sides)[::-1 if number % 2 else 1]:
                    os.sync()
                    kind = kind_of(*sides[side], benchmark.surroundings)
                    found[side].append(benchmark.measure(kind, shared))
            _show(found)


def _show(found: dict[str, list[Figures]]) -> None:
    first, ours = next(iter(found.items()))
    for title in ours[0]:
        print(title)
        for side, theirs in found.items():
            if title not in theirs[0]:
                continue
            line = '    %-28s %-26s' % (side, with_range([turn[title] for turn in theirs]))
            if side != first and all(turn[title] for turn in theirs):
                ratios = [one[title] / other[title] for one, other in zip(ours, theirs)]
                line += ' %s / this: %s' % (first, with_range(ratios))
            print(line.rstrip(), flush=True)

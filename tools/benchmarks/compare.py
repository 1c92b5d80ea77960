"""Runs benchmarks on some systems in turns, and prints the ratios of the first to the others."""
import json
from argparse import Namespace
from pathlib import Path

from .catalog import BENCHMARKS
from .checkouts import compile_modules
from .peers import ROOT
from .rounds import Figures, Kind, Shared, with_range
from .systems import is_neo, kind_of

Turns = dict[str, list[Figures]]        # by side


def compare(options: Namespace) -> None:
    root = options.measure or ROOT
    for tree in root, *options.checkouts:
        compile_modules(tree)
    results = {}
    with Shared(options.scale, options.profiler, options.logs) as shared:
        for name in options.workloads:
            kinds = _sides(name, options.systems, root, options.checkouts)
            results[name] = _measure(name, kinds, options.rounds, options.clusters, shared)
            if not options.json:
                _show(name, results[name])
    if options.json:
        print(json.dumps(results, indent=2))


def _sides(name: str, systems: list[str] | None, root: Path, others: list[Path]) -> dict[str, Kind]:
    benchmark = BENCHMARKS[name]
    kinds = {}
    for system in systems or benchmark.systems:
        kinds[system] = kind_of(system, root, benchmark.surroundings)
        if is_neo(system):
            for other in others:
                side = '%s of %s' % (system, other.name)
                kinds[side] = kind_of(system, other, benchmark.surroundings)
    return kinds


def _measure(name: str, kinds: dict[str, Kind], rounds: int, clusters: int,
             shared: Shared) -> Turns:
    turns: Turns = {side: [] for side in kinds}
    # Two clusters of the same code can differ in speed for their whole life.
    restarts = {rounds * cluster // clusters for cluster in range(clusters)} - {0}
    for number in range(rounds):
        if number in restarts:
            shared.keep(())
        for side, figures in BENCHMARKS[name].round(number, kinds, shared).items():
            turns[side].append(figures)
    return turns


def _show(name: str, turns: Turns) -> None:
    first, ours = next(iter(turns.items()))
    for title in _common_titles(ours):
        print('%s: %s' % (name, title))
        for side, theirs in turns.items():
            if title not in _common_titles(theirs):
                continue
            values = [turn[title] for turn in theirs]
            line = '    %-28s %-26s' % (side, with_range(values))
            if side != first and all(values):
                ratios = [turn[title] / value for turn, value in zip(ours, values, strict=True)]
                line += ' %s / this: %s' % (first, with_range(ratios))
            print(line.rstrip(), flush=True)


def _common_titles(turns: list[Figures]) -> list[str]:
    return [title for title in turns[0] if all(title in turn for turn in turns)]

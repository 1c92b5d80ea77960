"""Runs the planned rounds, and then repeats what looks worse than with the previous release."""
import os
import platform
import sys
import sysconfig
import time
from argparse import Namespace
from collections.abc import Container
from importlib.util import find_spec
from pathlib import Path
from statistics import median

from ..catalog import BENCHMARKS
from ..checkouts import compile_modules
from ..exemptions import exempt_rows
from ..peers import NEO, ROOT, BenchError
from ..rounds import Benchmark, Shared, TurnFailed
from ..surroundings import Distant
from ..systems import SYSTEMS, kind_of
from . import page, ratios
from .judging import Verdict
from .plan import PLANNED, ROUNDS, shown_rounds, shown_sides
from .results import Results, fingerprint
from .tables import GUARDS, TABLES, Side
from .verdicts import Finding, findings, report

PAGE = ROOT / 'docs' / 'speed.md'
MINUTES = 72                # the last pair then ends within 75
RELEASE_BENCHMARKS = {name: benchmark for name, benchmark in BENCHMARKS.items() if name in PLANNED}
Pass = dict[str, set[Side]]         # by benchmark


class Comparison:

    def __init__(self, benchmarks: dict[str, Benchmark], now: Path, previous: Path,
                 results: Results, shared: Shared, exempt: Container[str] = ()) -> None:
        self._benchmarks = benchmarks
        self._now = now
        self._previous = previous
        self._results = results
        self._shared = shared
        self._exempt = exempt
        self._began = time.monotonic()

    def run(self, minutes: float, rounds: int = ROUNDS) -> None:
        """Run all planned rounds, and then pairs of the suspects until the time is up."""
        while missing := self._missing(rounds):
            self._run_pass(missing)
        deadline = self._began + 60 * minutes
        while time.monotonic() < deadline and (suspects := self._suspects()):
            self._run_pass(suspects, deadline)

    def findings(self) -> list[Finding]:
        return findings(self._benchmarks, self._results, self._exempt)

    def _missing(self, rounds: int) -> Pass:
        """Return the next planned round of each benchmark.  A guard has one planned pair."""
        missing: Pass = {name: set() for name in self._benchmarks}
        for name, sides in missing.items():
            if len(shown_rounds(name, self._results)) < rounds:
                sides.update(shown_sides(name))
        for guard in GUARDS:
            name = guard.row.benchmark
            if name in missing and not self._results.rounds(name, *guard.sides):
                missing[name].update(guard.sides)
        return {name: sides for name, sides in missing.items() if sides}

    def _suspects(self) -> Pass:
        suspects: Pass = {name: set() for name in self._benchmarks}
        for finding in self.findings():
            if finding.counts_as(Verdict.SUSPECT):
                suspects[finding.guard.row.benchmark].update(finding.guard.sides)
        return {name: sides for name, sides in suspects.items() if sides}

    def _run_pass(self, sides_of: Pass, deadline: float = float('inf')) -> None:
        # Clusters of the same code differ for their whole life, so each pass needs new ones.
        self._shared.keep(())
        for name, sides in sides_of.items():
            if time.monotonic() > deadline:
                return
            self._run_round(name, sides)

    def _run_round(self, name: str, sides: set[Side]) -> None:
        benchmark = self._benchmarks[name]
        kinds = {}
        for side in sorted(sides, key=_position):
            root = self._previous if side.is_previous else self._now
            kinds[side] = kind_of(side.system, root, benchmark.surroundings)
        number = len(self._results.rounds(name))
        began = time.monotonic()
        print('%4.1f min  %s, round %d: %d turns' % (
            (began - self._began) / 60, name, number + 1, len(sides)), file=sys.stderr)
        try:
            turns = benchmark.round(number, kinds, self._shared)
        except TurnFailed as error:
            if error.kind.root == self._now and issubclass(error.kind, NEO):
                self._results.save(failure='%s: %s' % (name, error))
            raise
        self._results.add(name, turns)


def _position(side: Side) -> tuple[int, bool]:
    return list(SYSTEMS).index(side.system), not side.is_previous


def check_requirements(names: list[str]) -> None:
    """Refuse now what would fail in the middle of the hour."""
    for module in 'psycopg2', 'uvloop':
        if not find_spec(module):
            raise BenchError('%s is not installed: run `make bench-release`' % module)
    if os.geteuid() and any(name.startswith('link-') for name in names):
        raise BenchError('the benchmarks link-… need root')


def setting() -> str:
    """Describe what was measured."""
    pgo = any(flag in (sysconfig.get_config_var(name) or '') for name, flag in (
        ('CONFIG_ARGS', '--enable-optimizations'), ('PY_CORE_CFLAGS', '-fprofile-use')))
    text = 'Python %s %s PGO, %d cores.' % (
        platform.python_version(), 'with' if pgo else 'without', len(os.sched_getaffinity(0)))
    if Distant.round_trips:
        text += ' A round trip on the links took %.2f ms.' % (1e3 * median(Distant.round_trips))
    return text


def release(options: Namespace) -> int:
    """Return the exit status: 1 if a row is worse than with the previous release, or undecided."""
    benchmarks = {name: benchmark for name, benchmark in RELEASE_BENCHMARKS.items()
                  if name in options.workloads}
    check_requirements(list(benchmarks))
    if options.update:
        page.check(PAGE.read_text())
    roots = options.measure or ROOT, options.against
    for root in roots:
        compile_modules(root)
    results = Results(options.resume, '%s x %g' % (fingerprint(*roots), options.scale))
    with Shared(options.scale) as shared:
        comparison = Comparison(benchmarks, *roots, results, shared, exempt_rows())
        comparison.run(MINUTES if options.minutes is None else options.minutes, options.rounds)
    print(setting(), end='\n\n')
    for table in TABLES:
        if rows := [row for row in table.rows if row.benchmark in benchmarks]:
            print(page.markdown(table, rows, results))
    print(*ratios.lines(benchmarks, results), '', sep='\n')
    status = report(comparison.findings())
    if options.update:
        PAGE.write_text(page.updated(PAGE.read_text(), results))
        print('Now correct the sentences of docs/speed.md and README, and run tools/pictures.')
    return status

"""Runs the applications on each side in turns, repeats the suspicious ones, and reports."""
import json
import os
import sys
import tempfile
import time
from argparse import Namespace
from collections.abc import Container
from contextlib import ExitStack
from importlib.util import find_spec
from pathlib import Path

from ..exemptions import exempt_rows
from ..peers import NEO, ROOT, ZEO, BenchError, of_checkout
from .judging import Verdict, judge
from .report import Results, as_json, print_table
from .results import Row
from .shapes import SHAPES
from .sides import Side, SqlDatabases
from .turns import run_turn

MEASURED = 'measured'
EARLIER = 'earlier'
MAX_LOAD = 1.1      # cores, for the applications that run side by side
PACKAGES = ('aiosmtpd', 'celery', 'gevent', 'MySQLdb', 'pyramid', 'pyramid_retry', 'pyramid_tm',
            'pyramid_zodbconn', 'waitress', 'zope.sendmail', 'zope.sqlalchemy')


def groups_of(names: list[str]) -> list[list[str]]:
    """Divide the applications into groups that can run side by side."""
    groups: list[list[str]] = []
    for name in sorted(names, key=lambda name: -SHAPES[name].load):
        for group in groups:
            load = sum(SHAPES[member].load for member in [*group, name])
            if round(load, 2) <= MAX_LOAD:
                group.append(name)
                break
        else:
            groups.append([name])
    return groups


class Comparison:

    def __init__(self, names: list[str], sides: list[Side], sql: SqlDatabases, quick: bool,
                 exempt: Container[str]) -> None:
        self.results: Results = {name: {side.name: {} for side in sides} for name in names}
        self._sides = sides
        self._sql = sql
        self._quick = quick
        self._exempt = exempt
        self._began = time.monotonic()

    def run(self) -> None:
        names = list(self.results)
        sides = self._sides
        turn = 1
        while names:
            for group in groups_of(names):
                for side in sides:
                    self._measure(group, side, turn)
            if self._quick:
                return
            names = [name for name in names if self._needs_another_turn(name)]
            # ZEO is not judged.  The order alternates, in case the machine's speed drifts.
            sides = [side for side in reversed(sides) if side.kind is not ZEO]
            turn += 1

    def verdicts(self, name: str) -> dict[str, Verdict]:
        sides = self.results[name]
        explained = [kind for kind in sides[MEASURED] if '%s: %s' % (name, kind) in self._exempt]
        return judge(sides[MEASURED], sides[EARLIER], explained, SHAPES[name].accepted_waits)

    def _needs_another_turn(self, name: str) -> bool:
        verdicts = self.verdicts(name).values()
        if any(verdict.is_worse for verdict in verdicts):
            return False        # the application has failed, whatever its other rows show
        return any(verdict.needs_another_turn for verdict in verdicts)

    def _measure(self, group: list[str], side: Side, turn: int) -> None:
        elapsed = time.monotonic() - self._began
        print('%4.0f s  turn %d, %s: %s' % (elapsed, turn, side.name, ' '.join(group)),
              file=sys.stderr, flush=True)
        found = run_turn(group, side, self._sql, seed=turn, quick=self._quick)
        for name, turns in found.items():
            rows = self.results[name][side.name]
            for kind, measured in turns.items():
                rows.setdefault(kind, Row([])).turns.append(measured)


def _sides(measured: Path, earlier: Path, with_zeo: bool, stack: ExitStack) -> list[Side]:
    sides = [
        Side(MEASURED, of_checkout(measured, NEO), measured, earlier, stack),
        Side(EARLIER, of_checkout(earlier, NEO), earlier, earlier, stack),
    ]
    if with_zeo:
        sides.append(Side('ZEO', ZEO, earlier, earlier, stack))
    return sides


def applications(options: Namespace) -> int:
    """Return the exit status: 1 if any row is worse than with the earlier commit."""
    if missing := [name for name in PACKAGES if not find_spec(name)]:
        raise BenchError('%s is not installed: run `make bench-applications`' % missing[0])
    # Hundreds of processes start, and each would compile its modules again.
    os.environ.pop('PYTHONDONTWRITEBYTECODE', None)
    measured = options.measure or ROOT
    exempt = exempt_rows() if options.has_exemptions else set()
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix='bench-'))
        sql = SqlDatabases(Path(directory), stack)
        sides = _sides(measured, options.against, 'zeo' in options.peers, stack)
        comparison = Comparison(options.workloads, sides, sql, options.quick, exempt)
        comparison.run()

    results = comparison.results
    verdicts = {name: comparison.verdicts(name) for name in results}
    worse = [name for name in results if any(row.is_worse for row in verdicts[name].values())]
    named = [name for name in results if any(row.is_explained for row in verdicts[name].values())]
    if options.json:
        print(json.dumps(as_json(results, verdicts), indent=2))
    else:
        print('%s: %s; %s: %s' % (MEASURED, measured.name, EARLIER, options.against.name))
        print_table(results, verdicts)
        print()
        if named:
            print('Worse, but exempt: %s' % ', '.join(named))
        heading = 'Otherwise worse' if named else 'Worse'
        print('%s than the earlier commit: %s' % (heading, ', '.join(worse) or 'nothing'))
    return int(bool(worse))

"""The verdict on each of NEO's figures, and the report."""
from collections.abc import Container
from statistics import median
from typing import NamedTuple

from ..exemptions import FILE
from .judging import Verdict, judge, mean_cost
from .page import rounded
from .results import NOW, PREVIOUS, Results
from .tables import TABLES, Cell
from .trials import BENCHMARKS


class Finding(NamedTuple):
    cell: Cell
    pairs: list[tuple[float, float]]        # now, and with the previous release
    is_explained: bool

    @property
    def costs(self) -> list[float]:
        return [self.cell.row.scale.cost(*pair) for pair in self.pairs]

    @property
    def verdict(self) -> Verdict:
        row = self.cell.row
        return judge(self.costs, row.scale, BENCHMARKS[row.benchmark].most)

    def counts_as(self, verdict: Verdict) -> bool:
        return self.verdict is verdict and not self.is_explained

    def __str__(self) -> str:
        now, previous = (rounded(median(values)) for values in zip(*self.pairs))
        return '%-62s %-25s %7s %7s %5.2f %3d  %s' % (
            self.cell.row.title, self.cell.column.title, now, previous, mean_cost(self.costs),
            len(self.pairs), 'exempt' if self.is_explained else self.verdict.value)


def findings(names: list[str], results: Results, exempt: Container[str]) -> list[Finding]:
    """Return a finding for each figure of these benchmarks that has been compared."""
    found = []
    for cell in (cell for table in TABLES for cell in table.cells()):
        if cell.row.benchmark not in names:
            continue
        pairs = [(turn[NOW][cell.figure], turn[PREVIOUS][cell.figure])
                 for turn in results.turns(cell.row.benchmark, cell.setup) if PREVIOUS in turn]
        if pairs:
            found.append(Finding(cell, pairs, cell.row.title in exempt))
    return found


def report(found: list[Finding]) -> int:
    """Print all findings, and return the exit status."""
    print('%-88s     now  before  cost pairs' % 'A cost of 2 means twice as bad.')
    for finding in found:
        print(str(finding).rstrip())
    worse = titles(found, Verdict.WORSE)
    undecided = titles(found, Verdict.SUSPECT)
    print('\nSlower, but within its noise: %s' % (titles(found, Verdict.NOISY) or 'nothing'))
    print('Worse than the previous release: %s' % (worse or 'nothing'))
    if worse:
        print('Fix that, or give the reason in tools/benchmarks/%s.' % FILE.name)
    if undecided:
        print('The time ran out before these were decided: %s\nWith --resume, the same command'
              ' continues.' % undecided)
    return int(bool(worse or undecided))


def titles(found: list[Finding], verdict: Verdict) -> str:
    return ', '.join(dict.fromkeys(
        '"%s"' % finding.cell.row.title for finding in found if finding.counts_as(verdict)))

"""The verdict on each of NEO's figures, and the report."""
from collections.abc import Container
from statistics import median
from typing import NamedTuple

from ..exemptions import FILE
from ..rounds import Benchmark
from .judging import Verdict, judge, mean_cost
from .page import rounded
from .results import Results
from .tables import GUARDS, Guard

MOST_PAIRS, MOST_LONG_PAIRS = 10, 5


class Finding(NamedTuple):
    guard: Guard
    pairs: list[tuple[float, float]]        # now, and with the previous release
    most: int                               # pairs
    is_explained: bool

    @property
    def costs(self) -> list[float]:
        return [self.guard.row.scale.cost(*pair) for pair in self.pairs]

    @property
    def verdict(self) -> Verdict:
        return judge(self.costs, self.guard.row.scale, self.most)

    def counts_as(self, verdict: Verdict) -> bool:
        return self.verdict is verdict and not self.is_explained

    def __str__(self) -> str:
        now, previous = (rounded(median(values)) for values in zip(*self.pairs))
        return '%-54s %-16s %7s %7s %5.2f %3d  %s' % (
            self.guard.row.title, self.guard.system, now, previous, mean_cost(self.costs),
            len(self.pairs), 'exempt' if self.is_explained else self.verdict.value)


def findings(benchmarks: dict[str, Benchmark], results: Results,
             exempt: Container[str]) -> list[Finding]:
    """Return a finding for each figure of these benchmarks that has been compared."""
    found = []
    for guard in GUARDS:
        row = guard.row
        if row.benchmark not in benchmarks:
            continue
        now, previous = guard.sides
        pairs = [(turns[now][row.figure], turns[previous][row.figure])
                 for turns in results.rounds(row.benchmark, now, previous)]
        most = MOST_LONG_PAIRS if benchmarks[row.benchmark].is_long else MOST_PAIRS
        if pairs:
            found.append(Finding(guard, pairs, most, row.title in exempt))
    return found


def report(found: list[Finding]) -> int:
    """Print all findings, and return the exit status."""
    print('%-71s     now  before  cost pairs' % 'A cost of 2 means twice as bad.')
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
        '"%s"' % finding.guard.row.title for finding in found if finding.counts_as(verdict)))

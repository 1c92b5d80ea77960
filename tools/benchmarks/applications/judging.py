"""The rules that say whether a row is worse than with the earlier commit.

A figure beyond its bound is a finding.  The finding is *significant* if chance hardly explains it.
Otherwise it only asks for another turn.  docs/design/benchmarks.md lists the rules.
"""
import math
import statistics
from collections.abc import Callable, Container, Iterable, Mapping
from typing import NamedTuple

from .results import Row, Rows

MIN_TURNS = 2               # before a row fails: something else may have slowed the machine once
MAX_TURNS = 4
SLICES = 5                  # of a turn; their rates show the noise
STANDARD_ERRORS = 3.0
# Of Fisher's test.  A run judges dozens of rows, several times, so 0.05 would fail most runs.
SUSPICIOUS_P = 0.1
SIGNIFICANT_P = 0.001
MEDIAN_MARGIN = 0.05        # seconds
SLOWEST_MARGIN = 0.5
TRADE_FAILURE_SHARE = 0.02
EXCUSED_FAILURE_SHARE = 0.2     # of its requests: so many more may fail in an exempt row


class Bounds(NamedTuple):
    """How much worse a row may be, as factors of the earlier figures."""

    rate: float
    slowest: float
    median: float


USUAL = Bounds(rate=0.85, slowest=1.5, median=1.3)
# Users wait for their answers, so the bound of the rate also limits their mean time.
TRADED = Bounds(rate=0.5, slowest=3.0, median=math.inf)
# If old requests win more often, new ones need a second attempt more often.  That moves time from
# the slowest requests to the median, and costs no throughput.
FEWER_FAILURES = USUAL._replace(median=2.5)


class Finding(NamedTuple):
    text: str
    is_significant: bool


class Verdict(NamedTuple):
    """`trade` is the reason and bound of the accepted trade, if the row needs one to pass."""

    findings: list[Finding]
    trade: str
    is_worse: bool
    needs_another_turn: bool
    is_explained: bool = False      # it would be worse, but it is exempt


def judge(measured: Rows, earlier: Rows, explained: Container[str] = (),
          accepted_waits: Mapping[str, float] | None = None) -> dict[str, Verdict]:
    """Return the verdict for each kind of request of one application.  The `explained` kinds may
    be worse, within wider bounds."""
    verdicts = {}
    for kind, row in measured.items():
        trade = _trade([row], [earlier[kind]], 'these requests')
        if not trade:
            # One kind of request may wait so that another one no longer fails.
            trade = _trade(measured.values(), earlier.values(), "the application's requests")
        traded = TRADED
        if wait := (accepted_waits or {}).get(kind):
            trade = 'these requests may wait %g s for a long job, at half the rate' % wait
            traded = TRADED._replace(slowest=max(TRADED.slowest, wait / earlier[kind].slowest))
        verdict = _judge_row(row, earlier[kind], trade, traded)
        if verdict.is_worse and kind in explained:
            verdict = _excuse(verdict, row, earlier[kind])
        verdicts[kind] = verdict
    return verdicts


def _excuse(verdict: Verdict, measured: Row, earlier: Row) -> Verdict:
    """Return the verdict for a worse row that is exempt."""
    fails_often = measured.failure_share > earlier.failure_share + EXCUSED_FAILURE_SHARE
    rate = _lower_rate(measured, earlier, TRADED.rate)
    stalls = _new_stalls(measured, earlier, TRADED.slowest)
    excesses = [finding for finding in (rate, stalls) if finding]
    if measured.violations or fails_often or any(excess.is_significant for excess in excesses):
        return verdict
    needs_another_turn = bool(excesses) and len(measured.turns) < MAX_TURNS
    return verdict._replace(is_worse=False, is_explained=True,
                            needs_another_turn=needs_another_turn)


def _trade(measured: Iterable[Row], earlier: Iterable[Row], subject: str) -> str:
    """Describe the trade of speed for failures if these rows qualify for it, else return ''."""
    if any(row.failures for row in measured):
        return ''
    requests = [request for row in earlier for request in row.requests]
    failures = sum(not request.succeeded for request in requests)
    if failures <= TRADE_FAILURE_SHARE * len(requests):
        return ''
    return ('%d of %d of %s failed, and now none does; the rate may fall to %g, and the slowest'
            ' request may take %g times as long'
            % (failures, len(requests), subject, TRADED.rate, TRADED.slowest))


def _judge_row(measured: Row, earlier: Row, trade: str, traded: Bounds) -> Verdict:
    if measured.violations:
        # No noise breaks an invariant, and an earlier commit that broke it too is no excuse.
        finding = Finding('broken invariant: ' + measured.violations[0], is_significant=True)
        return Verdict([finding], trade='', is_worse=True, needs_another_turn=False)
    findings = _compare(measured, earlier, USUAL)
    if not findings:
        trade = ''
    if trade:
        findings = _compare(measured, earlier, traded)
    elif findings and _fails_less(measured, earlier):
        relaxed = _compare(measured, earlier, FEWER_FAILURES)
        if len(relaxed) < len(findings):
            findings = relaxed
            trade = ('significantly fewer requests fail; the median may take %g times as long, and'
                     ' the rate keeps its bound' % FEWER_FAILURES.median)
    turns = len(measured.turns)
    is_worse = turns >= MIN_TURNS and any(finding.is_significant for finding in findings)
    needs_another_turn = bool(findings) and not is_worse and turns < MAX_TURNS
    return Verdict(findings, trade, is_worse, needs_another_turn)


def _fails_less(measured: Row, earlier: Row) -> bool:
    p = fisher_test(earlier.failures, len(earlier.requests),
                    measured.failures, len(measured.requests))
    return p < SIGNIFICANT_P


def _compare(measured: Row, earlier: Row, bounds: Bounds) -> list[Finding]:
    findings = [
        _lower_rate(measured, earlier, bounds.rate),
        _more_failures(measured, earlier),
        _new_stalls(measured, earlier, bounds.slowest),
        _longer_median(measured, earlier, bounds.median),
    ]
    return [finding for finding in findings if finding]


def _lower_rate(measured: Row, earlier: Row, factor: float) -> Finding | None:
    if measured.rate >= factor * earlier.rate:
        return None
    # Requests delay each other, so single ones are not independent samples.  Slices nearly are.
    variance = 0.0
    for row in measured, earlier:
        rates = row.rates_by_slice(SLICES)
        variance += statistics.variance(rates) / len(rates)
    error = math.sqrt(variance)
    is_significant = earlier.rate - measured.rate > STANDARD_ERRORS * error
    if len(measured.turns) < MAX_TURNS and factor * earlier.rate - measured.rate < error:
        # The rate has fallen, but further turns may show that it is within its bound.
        is_significant = False
    text = 'the rate is %.2f of the earlier one' % (measured.rate / earlier.rate)
    return Finding(text, is_significant)


def _more_failures(measured: Row, earlier: Row) -> Finding | None:
    p = fisher_test(measured.failures, len(measured.requests),
                    earlier.failures, len(earlier.requests))
    if p >= SUSPICIOUS_P:
        return None
    repeats = _in_most_turns(measured, lambda turn: turn.failure_share > earlier.failure_share)
    return Finding('more requests fail (p = %.1g)' % p, repeats and p < SIGNIFICANT_P)


def _longer_median(measured: Row, earlier: Row, factor: float) -> Finding | None:
    limit = factor * earlier.median + MEDIAN_MARGIN
    if measured.median <= limit:
        return None
    # If about half of the requests need a retry, the median jumps by chance.  The share of the
    # requests above the limit does not.
    p = fisher_test(measured.count_longer_than(limit), len(measured.requests),
                    earlier.count_longer_than(limit), len(earlier.requests))
    repeats = _in_most_turns(measured, lambda turn: turn.median > limit)
    return Finding('the median is above %.2f s' % limit, repeats and p < SIGNIFICANT_P)


def _new_stalls(measured: Row, earlier: Row, factor: float) -> Finding | None:
    limit = factor * earlier.slowest + SLOWEST_MARGIN
    turns = len(measured.turns)
    stalled = sum(Row([turn]).slowest > limit for turn in measured.turns)
    if stalled < turns / 2:
        return None
    text = 'requests take more than %.2f s in %d of %d turns' % (limit, stalled, turns)
    return Finding(text, is_significant=stalled > turns / 2)


def _in_most_turns(row: Row, holds: Callable[[Row], bool]) -> bool:
    """Fisher's test takes requests as independent, but a busy machine slows a whole turn."""
    count = sum(holds(Row([turn])) for turn in row.turns)
    return count > len(row.turns) / 2


def fisher_test(hits: int, total: int, other_hits: int, other_total: int) -> float:
    """Return the probability that the first sample gets `hits` or more of all hits, if both
    samples have the same share.  This is Fisher's exact test, one-sided."""
    all_hits = hits + other_hits
    ways = 0
    for count in range(hits, all_hits + 1):
        ways += math.comb(total, count) * math.comb(other_total, all_hits - count)
    return ways / math.comb(total + other_total, all_hits)

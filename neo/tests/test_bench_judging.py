"""The rules by which `tools/bench --applications` judges a row, on invented figures."""
import sys

import pytest

from .bench import BENCH

sys.path.insert(0, str(BENCH.parent))
try:
    from benchmarks.applications.command import EARLIER, MEASURED, Comparison
    from benchmarks.applications.judging import MAX_TURNS, fisher_test, judge
    from benchmarks.applications.results import Request, Row, Turn
finally:
    sys.path.remove(str(BENCH.parent))

SECONDS = 20


def turn(successes=200, failures=0, seconds=0.1, stall=None, violation=''):
    """Return a turn whose successes are evenly spread.  `stall` is the time of one more."""
    requests = [Request(SECONDS * n / successes, seconds, True) for n in range(successes)]
    requests += [Request(1, seconds, False)] * failures
    if stall:
        requests.append(Request(stall, stall, True))
    return Turn(SECONDS, requests, violation)


def verdict(measured, earlier=None):
    """Judge these turns against as many of `earlier`."""
    earlier_turns = [earlier or turn()] * len(measured)
    return judge({'edit': Row(measured)}, {'edit': Row(earlier_turns)})['edit']


def passes(found):
    return not found.is_worse and not found.needs_another_turn


WORSE = {
    'rate': turn(successes=160),
    'fail': turn(failures=10),
    'median': turn(seconds=0.3),
    'more than': turn(stall=2),
}


@pytest.mark.parametrize('measured', [
    turn(), turn(successes=400), turn(successes=175), turn(failures=1), turn(seconds=0.15),
    turn(stall=0.6)])
def test_a_row_within_the_bounds_passes_in_one_turn(measured):
    assert passes(verdict([measured]))


@pytest.mark.parametrize('word', WORSE)
def test_a_worse_row_fails_only_in_its_second_turn(word):
    first = verdict([WORSE[word]])
    assert first.needs_another_turn and not first.is_worse
    second = verdict([WORSE[word]] * 2)
    assert second.is_worse
    [finding] = second.findings
    assert word in finding.text


@pytest.mark.parametrize('disturbed', [turn(successes=120), turn(seconds=0.3), turn(stall=2)])
def test_one_disturbed_turn_is_outvoted(disturbed):
    assert not verdict([disturbed, turn()]).is_worse
    assert passes(verdict([disturbed, turn(), turn()]))


def test_a_rate_that_varies_as_much_as_it_fell_passes_after_the_last_turn():
    turns = [turn(successes=40), turn(successes=280)] * (MAX_TURNS // 2)
    assert verdict(turns[:2]).needs_another_turn
    last = verdict(turns)
    assert last.findings and passes(last)


def test_a_rate_just_below_its_bound_gets_all_turns():
    turns = [turn(successes=160), turn(successes=178)] * (MAX_TURNS // 2)
    assert verdict(turns[:2]).needs_another_turn
    assert verdict(turns).is_worse


def test_a_median_that_jumps_between_first_and_second_attempts_does_not_fail():
    def mixed(first_attempts):
        requests = turn(first_attempts).requests + turn(200 - first_attempts, seconds=0.3).requests
        return Turn(SECONDS, requests)
    assert passes(verdict([mixed(98)] * MAX_TURNS, earlier=mixed(102)))


def test_a_broken_invariant_fails_at_once_even_if_the_earlier_commit_broke_it():
    broken = turn(violation='an old title')
    assert verdict([broken]).is_worse
    assert verdict([broken], earlier=broken).is_worse
    assert passes(verdict([turn()], earlier=broken))


def test_a_kind_that_starves_fails_although_the_sum_improves():
    earlier = {'edit': Row([turn(200, 40)] * 2), 'session': Row([turn(20, 4)] * 2)}
    measured = {'edit': Row([turn(300)] * 2), 'session': Row([turn(0, 20)] * 2)}
    verdicts = judge(measured, earlier)
    assert passes(verdicts['edit'])
    assert verdicts['session'].is_worse


def test_an_exemption_excuses_only_its_row():
    earlier = {'edit': Row([turn()] * 2), 'batch': Row([turn()] * 2)}
    measured = {'edit': Row([WORSE['fail']] * 2), 'batch': Row([WORSE['fail']] * 2)}
    verdicts = judge(measured, earlier, explained=['edit'])
    assert passes(verdicts['edit'])
    assert verdicts['edit'].is_explained
    assert verdicts['batch'].is_worse


def test_an_exemption_names_the_application():
    comparison = Comparison(['mail', 'sessions'], [], None, False, exempt={'mail: edit'})
    for sides in comparison.results.values():
        sides[MEASURED] = {'edit': Row([WORSE['fail']] * 2)}
        sides[EARLIER] = {'edit': Row([turn()] * 2)}
    assert not comparison.verdicts('mail')['edit'].is_worse
    assert comparison.verdicts('sessions')['edit'].is_worse


@pytest.mark.parametrize('measured', [
    turn(violation='an old title'), turn(successes=80), turn(failures=60), turn(stall=5),
], ids=['invariant', 'rate', 'failures', 'stalls'])
def test_what_an_exemption_cannot_excuse(measured):
    earlier = {'edit': Row([turn()] * 2)}
    assert judge({'edit': Row([measured] * 2)}, earlier, explained=['edit'])['edit'].is_worse


def test_one_stall_only_gives_an_excused_row_another_turn():
    measured = Row([turn(successes=150), turn(successes=150, stall=5)])
    found = judge({'edit': measured}, {'edit': Row([turn()] * 2)}, explained=['edit'])['edit']
    assert found.needs_another_turn and not found.is_worse


def test_speed_may_be_traded_for_failures():
    found = verdict([turn(successes=105, seconds=0.5)], earlier=turn(failures=10))
    assert passes(found)
    assert found.trade.startswith('10 of 210 of these requests failed')


def test_a_trade_is_listed_only_if_the_row_needs_it():
    assert not verdict([turn()], earlier=turn(failures=10)).trade


@pytest.mark.parametrize('measured, earlier', [
    (turn(successes=90), turn(failures=10)),
    (turn(successes=105, stall=5), turn(failures=10)),
    (turn(successes=105, failures=1), turn(failures=10)),
    (turn(successes=105), turn(failures=4)),
], ids=['below half', 'stalls', 'still fails', 'hardly failed'])
def test_the_bounds_of_the_trade(measured, earlier):
    assert verdict([measured] * 2, earlier).is_worse


def test_one_kind_may_pay_for_the_failures_of_another():
    earlier = {'edit': Row([turn()] * 2), 'batch': Row([turn(5, 10)] * 2)}
    measured = {'edit': Row([turn(120)] * 2), 'batch': Row([turn(15)] * 2)}
    assert passes(judge(measured, earlier)['edit'])
    measured['batch'] = Row([turn(14, 1)] * 2)
    assert judge(measured, earlier)['edit'].is_worse


def test_requests_that_end_after_the_turn_count_for_all_but_the_rate():
    row = Row([Turn(10, [Request(5, 1, True), Request(30, 25, True), Request(31, 26, False)])])
    assert (row.rate, row.median, row.slowest, row.failures) == (0.1, 25, 26, 1)


def test_fisher_test_on_the_lady_tasting_tea():
    assert fisher_test(4, 4, 0, 4) == pytest.approx(1 / 70)
    assert fisher_test(3, 4, 1, 4) == pytest.approx(17 / 70)
    assert fisher_test(0, 4, 0, 4) == 1


@pytest.mark.parametrize('measured, is_accepted', [
    (turn(failures=5, seconds=0.25), True),
    (turn(failures=35, seconds=0.25), False),
    (turn(failures=5, seconds=0.4), False),
    (turn(successes=150, failures=5, seconds=0.25), False)])
def test_fewer_failures_excuse_only_a_longer_median(measured, is_accepted):
    found = verdict([measured] * MAX_TURNS, earlier=turn(failures=40))
    assert passes(found) == is_accepted


@pytest.mark.parametrize('kind, stall, is_worse', [
    ('edit', 2.4, False), ('edit', 4, True), ('visit', 2.4, True)])
def test_only_the_named_kinds_may_wait_for_a_long_job(kind, stall, is_worse):
    measured = {kind: Row([turn(stall=stall)] * 2)}
    found = judge(measured, {kind: Row([turn()] * 2)}, accepted_waits={'edit': 2.5})
    assert found[kind].is_worse == is_worse

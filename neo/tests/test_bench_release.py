"""How `tools/bench --release` judges figures, and that it covers docs/speed.md."""
import math
import re
import sys
from random import Random

import pytest

from .bench import BENCH

sys.path.insert(0, str(BENCH.parent))
try:
    from benchmarks.exemptions import exempt_rows
    from benchmarks.peers import ROOT, BenchError
    from benchmarks.release import page, ratios
    from benchmarks.release.command import RELEASE_BENCHMARKS, Comparison
    from benchmarks.release.judging import STUDENT, Verdict, judge
    from benchmarks.release.plan import PLANNED
    from benchmarks.release.results import Results, fingerprint
    from benchmarks.release.tables import FAILURES, FEW_SAMPLES, GUARDS, RATE, TABLES, TIME, Side
    from benchmarks.release.verdicts import findings, report
    from benchmarks.rounds import Benchmark, in_turns
finally:
    sys.path.remove(str(BENCH.parent))

ROWS = [row for table in TABLES for row in table.rows]
NOW, PREVIOUS = Side('daemons-plain'), Side('daemons-plain', is_previous=True)
EXEMPTIONS = """
["3.0"]
"From a FileStorage with blobs" = "Each blob is verified."
"From another cluster" = " "

["2.9"]
"From a FileStorage" = "It is verified."
"""


def final_verdict(random, slowdown, noise, most, scale):
    """Add noisy pairs for as long as a run would."""
    costs = []
    while True:
        costs.append(slowdown * math.exp(random.gauss(0, noise)))
        verdict = judge(costs, scale, most)
        if verdict is not Verdict.SUSPECT:
            return verdict


def share_found_worse(slowdown, noise, most, runs, scale=TIME):
    random = Random(1)
    verdicts = [final_verdict(random, slowdown, noise, most, scale) for _ in range(runs)]
    return verdicts.count(Verdict.WORSE) / runs


@pytest.mark.parametrize('most', STUDENT)
@pytest.mark.parametrize('scale, noise', [(TIME, 0.05), (TIME, 0.2), (FEW_SAMPLES, 0.45)])
def test_noise_alone_rarely_fails(scale, noise, most):
    assert share_found_worse(1, noise, most, 1000, scale) < 0.005


@pytest.mark.parametrize('costs, scale', [
    ([3, 10, 2, 30, 5], FEW_SAMPLES), ([2, 2, 2, 2, 8], TIME), ([1.3, 1.1, 2, 1.2, 2], TIME)])
def test_an_uneven_regression_is_not_its_own_noise(costs, scale):
    assert judge(costs, scale, 5) is Verdict.WORSE


@pytest.mark.parametrize('most, slowdown', [(10, 1.4), (5, 1.6)])
def test_a_slowdown_is_found_among_noise(most, slowdown):
    assert share_found_worse(slowdown, 0.1, most, 100) > 0.9


def test_costs_follow_the_direction_of_a_figure():
    assert TIME.cost(now=3, previous=2) == RATE.cost(now=2, previous=3) == 1.5
    assert FAILURES.cost(now=0, previous=0) == 1
    assert judge([FAILURES.cost(now=2, previous=0)] * 5, FAILURES, 5) is Verdict.WORSE


def test_an_exemption_needs_a_reason_and_holds_against_one_release(tmp_path):
    path = tmp_path / 'exemptions.toml'
    path.write_text(EXEMPTIONS)
    assert exempt_rows(path, '3.0') == {'From a FileStorage with blobs'}
    assert exempt_rows(path, '3.1') == set()


def measured_moves(name, seconds, pairs):
    results = Results(None, 'code')
    for number in range(pairs):
        results.add(name, {NOW: {'time': seconds + number / 100}, PREVIOUS: {'time': 1.0}})
    return results


@pytest.mark.parametrize('name, seconds, pairs, status, message', [
    ('move-cluster', 0.5, 1, 0, 'release: nothing'),
    ('move-cluster', 2.0, 5, 1, 'release: "From another cluster"'),
    ('move-cluster', 2.0, 4, 1, 'before these were decided: "From another cluster"'),
    ('move-file-path-blobs', 2.0, 1, 0, 'exempt')])
def test_the_exit_status(name, seconds, pairs, status, message, capsys):
    results = measured_moves(name, seconds, pairs)
    found = findings(RELEASE_BENCHMARKS, results, {'From a FileStorage with blobs'})
    assert report(found) == status
    assert message in capsys.readouterr().out


def test_a_run_continues_only_for_the_same_product(tmp_path):
    def opened():
        return Results(tmp_path / 'speed.json', fingerprint(tmp_path))

    (tmp_path / 'neo' / 'tests').mkdir(parents=True)
    opened().add('commit', {NOW: {'ms': 1}})
    (tmp_path / 'CHANGES').write_text('more')
    (tmp_path / 'neo' / 'tests' / 'test_new.py').write_text('pass')
    assert opened().rounds('commit', NOW) == [{NOW: {'ms': 1}}]
    (tmp_path / 'neo' / 'new.py').write_text('pass')
    assert opened().rounds('commit', NOW) == []


def test_a_second_try_does_not_clear_a_failed_turn(tmp_path):
    path = tmp_path / 'speed.json'
    Results(path, 'code').save(failure='the restored history differs')
    with pytest.raises(BenchError, match='the restored history differs'):
        Results(path, 'code')
    assert Results(path, 'corrected code').rounds('commit') == []


def test_each_row_has_a_benchmark_and_a_title_of_its_own():
    assert set(RELEASE_BENCHMARKS) == PLANNED
    rows = {*ROWS, *(guard.row for guard in GUARDS)}
    assert len({row.title for row in rows}) == len(rows)


def test_the_previous_release_is_a_part_of_the_fingerprint(tmp_path):
    now, previous = tmp_path / 'now', tmp_path / 'previous'
    (previous / 'neo').mkdir(parents=True)
    before = fingerprint(now, previous)
    (previous / 'neo' / 'other.py').write_text('pass')
    assert fingerprint(now, previous) != before


def test_more_pairs_show_a_smaller_slowdown():
    assert judge([1.15], TIME, 10) is Verdict.FINE
    assert judge([1.15] * 10, TIME, 10) is Verdict.WORSE
    assert judge([1.05, 1.4] * 5, TIME, 10) is Verdict.WORSE        # t is 4


class Machine:
    """Stands in for the servers, and has the given rate for each turn."""

    def __init__(self, rate):
        self._rate = rate
        self._starts = 0
        self.turns = []         # the kind of each, and which servers it had

    def keep(self, kinds):
        self._starts += not kinds

    def turn(self, kind, shared):
        self.turns.append((kind, self._starts))
        return {'objects/s': self._rate(kind, self._starts)}

    def comparison(self, name, previous, results, exempt=()):
        benchmarks = {name: Benchmark(in_turns(self.turn), ())}
        return Comparison(benchmarks, ROOT, previous, results, self, exempt)


def half_of_the_previous(kind, starts):
    return 50.0 if kind.root == ROOT else 100.0


@pytest.mark.parametrize('minutes, pairs, verdict', [
    (10, 10, Verdict.WORSE), (0, 1, Verdict.SUSPECT)])
def test_a_suspect_gets_alternating_pairs_on_new_servers(minutes, pairs, verdict, tmp_path):
    machine = Machine(half_of_the_previous)
    comparison = machine.comparison('commit100', tmp_path, Results(None, 'code'))
    comparison.run(minutes)
    assert [(len(it.pairs), it.verdict) for it in comparison.findings()] == [(pairs, verdict)]
    roots = [kind.root for kind, _ in machine.turns]
    assert roots == ([tmp_path, ROOT, ROOT, tmp_path] * 5)[:2 * pairs]
    assert len(set(machine.turns)) == 2 * pairs


def test_an_exempt_row_gets_no_further_pairs(tmp_path):
    comparison = Machine(half_of_the_previous).comparison(
        'commit100', tmp_path, Results(None, 'code'), {'Commits of 100 objects, objects/s'})
    comparison.run(minutes=10)
    assert [len(it.pairs) for it in comparison.findings()] == [1]
    assert report(comparison.findings()) == 0


def drifting(kind, starts):
    """The machine gets faster with each pass, and RelStorage is always half as fast."""
    return 100.0 * starts * (1 if kind.name.startswith('RelStorage') else 2)


def test_figures_are_medians_and_ratios_are_taken_within_a_round(tmp_path):
    results = Results(None, 'code')
    Machine(drifting).comparison('random', tmp_path, results).run(minutes=10)
    table, = [table for table in TABLES if 'random' in {row.benchmark for row in table.rows}]
    rows = [row for row in table.rows if row.benchmark == 'random']
    assert page.markdown(table, rows, results).endswith(' | 600 (200–1000) | 300 (100–500) |\n')
    assert list(ratios.lines(['random'], results))[-1].endswith(' (100–500) | 2.00 | 2.00 |')


def test_an_interrupted_run_continues_with_a_whole_round(tmp_path):
    def interrupted(kind, starts):
        if starts == 3 and kind.name.startswith('ZEO'):
            raise BenchError('ZEO has ended')
        return 100.0

    path = tmp_path / 'speed.json'
    with pytest.raises(BenchError, match='ZEO has ended'):
        Machine(interrupted).comparison('random', tmp_path, Results(path, 'code')).run(10)
    machine = Machine(drifting)
    machine.comparison('random', tmp_path, Results(path, 'code')).run(10)
    assert len(machine.turns) == 3 * 4


def test_the_page_has_exactly_the_rows_that_are_measured():
    text = (ROOT / 'docs' / 'speed.md').read_text()
    page.check(text)
    tables = ''.join(page.MEASURED_TABLE.findall(text))
    assert re.findall(r'^\| ([^|]+) \|', tables, re.M) == [row.title for row in ROWS]
    other_tables = re.findall(r'^\|.*', page.MEASURED_TABLE.sub('', text), re.M)
    assert not [line for line in other_tables if re.search(r'\| [\d.,]+ \|', line)]

"""How `tools/bench --release` judges figures, and that it covers docs/speed.md."""
import math
import re
import sys
from random import Random
from types import SimpleNamespace

import pytest

from .bench import BENCH

sys.path.insert(0, str(BENCH.parent))
try:
    from benchmarks.exemptions import exempt_rows
    from benchmarks.peers import BenchError
    from benchmarks.release import page
    from benchmarks.release.command import Comparison
    from benchmarks.release.judging import STUDENT, Verdict, judge
    from benchmarks.release.results import NOW, PREVIOUS, Results, fingerprint
    from benchmarks.release.tables import FAILURES, FEW_SAMPLES, RATE, TABLES, TIME
    from benchmarks.release.trials import BENCHMARKS, SETUPS, is_compared
    from benchmarks.release.verdicts import findings, report
    from benchmarks.server import NEOServer
finally:
    sys.path.remove(str(BENCH.parent))

ROWS = [row for table in TABLES for row in table.rows]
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
        results.add(name, 'one', {NOW: {'time': seconds + number / 100}, PREVIOUS: {'time': 1.0}})
    return results


@pytest.mark.parametrize('name, seconds, pairs, status, message', [
    ('move-cluster', 0.5, 1, 0, 'release: nothing'),
    ('move-cluster', 2.0, 10, 1, 'release: "From another cluster"'),
    ('move-cluster', 2.0, 9, 1, 'before these were decided: "From another cluster"'),
    ('move-file-path-blobs', 2.0, 1, 0, 'exempt')])
def test_the_exit_status(name, seconds, pairs, status, message, capsys):
    results = measured_moves(name, seconds, pairs)
    assert report(findings([name], results, {'From a FileStorage with blobs'})) == status
    assert message in capsys.readouterr().out


def test_a_run_continues_only_for_the_same_product(tmp_path):
    def opened():
        return Results(tmp_path / 'speed.json', fingerprint(tmp_path))

    (tmp_path / 'neo' / 'tests').mkdir(parents=True)
    opened().add('commit', 'one', {NOW: {'ms': 1}})
    (tmp_path / 'CHANGES').write_text('more')
    (tmp_path / 'neo' / 'tests' / 'test_new.py').write_text('pass')
    assert opened().turns('commit', 'one') == [{NOW: {'ms': 1}}]
    (tmp_path / 'neo' / 'new.py').write_text('pass')
    assert opened().turns('commit', 'one') == []


def test_a_second_try_does_not_clear_a_failed_turn(tmp_path):
    path = tmp_path / 'speed.json'
    Results(path, 'code').save(failure='the restored history differs')
    with pytest.raises(BenchError, match='the restored history differs'):
        Results(path, 'code')
    assert Results(path, 'corrected code').turns('commit', 'one') == []


def test_each_benchmark_has_rows_with_titles_of_their_own():
    assert {row.benchmark for row in ROWS} == set(BENCHMARKS)
    assert len({row.title for row in ROWS}) == len(ROWS)
    assert {benchmark.most for benchmark in BENCHMARKS.values()} <= set(STUDENT)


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


class RecordingServers:
    """Only the single storage of the checkout `slow` has half the usual rate."""

    def __init__(self, slow):
        self._slow = slow
        self._starts = 0
        self.turns = []         # of single storages: the checkout, and which servers it had

    def keep(self, kinds):
        self._starts += not kinds

    def round(self, workload, kind, scale, seconds):
        if getattr(kind, 'storages', None) != 1 or issubclass(kind, NEOServer):
            return [100.0]
        self.turns.append((kind.root, self._starts))
        return [50.0 if kind.root == self._slow else 100.0]


@pytest.mark.parametrize('minutes, pairs, verdict', [
    (10, 10, Verdict.WORSE), (0, 2, Verdict.SUSPECT)])
def test_a_suspect_gets_alternating_pairs_on_new_servers(minutes, pairs, verdict, tmp_path):
    now, previous = tmp_path / 'now', tmp_path / 'previous'
    servers = RecordingServers(slow=now)
    comparison = Comparison(['commit100'], {NOW: now, PREVIOUS: previous}, Results(None, 'code'),
                            SimpleNamespace(servers=servers))
    comparison.run(minutes)
    found = {it.cell.setup: (len(it.pairs), it.verdict) for it in comparison.findings()}
    assert found == {'one': (pairs, verdict), 'three': (2, Verdict.FINE)}
    assert [root for root, _ in servers.turns[:4]] == [now, previous, previous, now]
    assert len(set(servers.turns)) == 2 * pairs


@pytest.mark.parametrize('program, pairs', [('neomaster', None), ('neoserver', 2)])
def test_a_server_is_compared_only_with_a_release_that_has_one(program, pairs, tmp_path):
    (tmp_path / program).touch()
    results = Results(None, 'code')
    comparison = Comparison(['commit100'], {NOW: tmp_path / 'now', PREVIOUS: tmp_path}, results,
                            SimpleNamespace(servers=RecordingServers(slow=None)))
    comparison.run(minutes=0)
    assert len(results.turns('commit100', 'server')) == 2
    assert {it.cell.setup: len(it.pairs) for it in comparison.findings()}.get('server') == pairs


def test_all_other_setups_of_neo_are_compared(tmp_path):
    compared = {setup for setup in SETUPS if is_compared(setup, tmp_path)}
    assert compared == {'one', 'three', 'twelve', 'tls', 'mariadb'}


def test_an_exempt_row_gets_no_further_pairs(tmp_path):
    now = tmp_path / 'now'
    comparison = Comparison(['commit100'], {NOW: now, PREVIOUS: tmp_path}, Results(None, 'code'),
                            SimpleNamespace(servers=RecordingServers(slow=now)),
                            exempt={'Commits of 100 objects, objects/s'})
    comparison.run(minutes=10)
    assert [len(it.pairs) for it in comparison.findings()] == [2, 2]
    assert report(comparison.findings()) == 0


def test_the_page_has_exactly_the_rows_that_are_compared():
    text = (BENCH.parents[1] / 'docs' / 'speed.md').read_text()
    tables = ''.join(page.MEASURED_TABLE.findall(text))
    assert re.findall(r'^\| ([^|]+) \|', tables, re.M) == [row.title for row in ROWS]
    other_tables = re.findall(r'^\|.*', page.MEASURED_TABLE.sub('', text), re.M)
    assert not [line for line in other_tables if re.search(r'\| [\d.,]+ \|', line)]

"""Random clusters under random faults; see neo/simulation/run.py."""
import os
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from neo.simulation.mysql_disk import MysqlDisk
from neo.simulation.run import Run

SIMULATE = Path(__file__).parents[3] / 'tools' / 'simulate'
SHORT = '--aimed', '--seconds', 1       # for the tests of the command itself


def simulate(*arguments, hash_seed='random'):
    return subprocess.run([sys.executable, SIMULATE, *map(str, arguments)], text=True,
                          capture_output=True, timeout=600,
                          env=os.environ | {'PYTHONHASHSEED': hash_seed})


@pytest.mark.parametrize('first', [
    1, *[pytest.param(it, marks=pytest.mark.long) for it in range(21, 201, 20)]])
def test_20_seeds(first):
    counts = Counter()
    for seed in range(first, first + 20):
        result = Run(seed)()
        assert not result.violations, 'see tools/simulate --seed %d --trace' % seed
        counts += result.counts
    assert counts['reads served by readers'] > counts['reads omitted by readers'] > 0
    assert counts['objects read ahead'] and counts['trails received']
    assert counts['current revisions read at old snapshots']
    assert counts['ended revisions read at old snapshots']
    assert counts['reads continued within a turn']
    assert counts['chunks served by readers'] and counts['objects prefetched from readers']
    assert counts['guesses without readers']
    assert first > 1 or counts['finalized amid faults'] + counts['finalized after faults']


@pytest.mark.parametrize('seed', [
    501, 502, *[pytest.param(seed, marks=pytest.mark.long) for seed in (503, 504)]])
def test_seeds_on_mariadb(mariadb, seed):
    """The same with real databases, which costs most of the time."""
    used = {}

    def disk(rnd, name):
        used[name] = mariadb().database()
        return MysqlDisk(rnd, used[name])
    try:
        assert not Run(seed, seconds=5, disk=disk)().violations
    finally:
        for database in used.values():
            mariadb().empty(database)


def test_the_command_counts_what_it_has_done():
    run = simulate(*SHORT, '--seeds', 4, '--jobs', 2)
    assert run.returncode == 0, run.stdout + run.stderr
    assert '0 of 4 seeds failed' in run.stdout and 'commits' in run.stdout


def test_a_long_run_goes_on_where_it_was(tmp_path):
    kept = tmp_path / 'progress'
    simulate(*SHORT, '--seeds', 2, '--resume', kept)
    run = simulate(*SHORT, '--seeds', 3, '--resume', kept)
    assert run.returncode == 0 and '0 of 3 seeds failed' in run.stdout
    assert run.stdout.splitlines()[:-1] == simulate(*SHORT, '--seeds', 3).stdout.splitlines()[:-1]


@pytest.mark.parametrize('seed', [      # 81 has databases in files
    8, 81, *[pytest.param(seed, marks=pytest.mark.long) for seed in (28, 61)]])
def test_a_seed_replays_exactly(seed):
    outputs = {simulate('--seed', seed, hash_seed=hash_seed).stdout for hash_seed in ('1', '2')}
    assert len(outputs) == 1 and 'trace ' in min(outputs)


def test_a_trace_tells_what_happened_and_is_of_the_same_run():
    run = simulate(*SHORT, '--seed', 5, '--trace')
    assert ' -> ' in run.stdout and 'Lock.Answer(ttid=' in run.stdout
    assert run.stdout.splitlines()[-1] == simulate(*SHORT, '--seed', 5).stdout.splitlines()[-1]

"""Random clusters under random faults; see neo/simulation/run.py."""
import os
import subprocess
import sys
from collections import Counter
from contextlib import closing
from pathlib import Path

import pytest

from neo.simulation.faults import Faults
from neo.simulation.mysql_disk import MysqlDisk
from neo.simulation.run import Run
from neo.simulation.workloads import WORKLOADS

SIMULATE = Path(__file__).parents[3] / 'tools' / 'simulate'
SHORT = '--aimed', '--seconds', 1       # for the tests of the command itself
# These seeds were chosen for the variety of their scenarios.  Bulk runs are for tools/simulate.
FEW_SEEDS = 9, 13, 26
MORE_SEEDS = (2, 10, 20, 21, 25, 27, 34, 41, 53, 64, 72, 82, 88, 91, 96, 98, 101, 105, 151, 160,
              168, 186, 195, 196, 337, 8100049)
# The optional parts of a Scenario.
ACTIVITIES = ('backup', 'checks', 'collecting', 'damage', 'early', 'old', 'operator', 'packer',
              'real_disks', 'rebuilds', 'retention', 'upgrade')


def simulate(*arguments, hash_seed='random'):
    return subprocess.run([sys.executable, SIMULATE, *map(str, arguments)], text=True,
                          capture_output=True, timeout=600,
                          env=os.environ | {'PYTHONHASHSEED': hash_seed})


def run_seed(seed):
    result = Run(seed)()
    assert not result.violations, 'see tools/simulate --seed %d --trace' % seed
    return result.counts


@pytest.mark.essential
def test_a_few_seeds():
    counts = sum(map(run_seed, FEW_SEEDS), Counter())
    assert counts['reads served by readers'] > counts['reads omitted by readers'] > 0
    assert counts['objects read ahead'] and counts['trails received']
    assert counts['current revisions read at old snapshots']
    assert counts['ended revisions read at old snapshots']
    assert counts['reads continued within a turn']
    assert counts['chunks served by readers'] and counts['prefetches from readers']
    assert counts['guesses without readers']
    assert counts['finalized amid faults'] + counts['finalized after faults']


@pytest.mark.release
@pytest.mark.parametrize('seed', MORE_SEEDS)
def test_more_seeds(seed):
    run_seed(seed)


def test_the_seeds_choose_every_workload_fault_and_activity():
    """If a change of the scenarios makes this fail, add a seed that has what is missing."""
    missing = {*WORKLOADS, *Faults.KINDS, *ACTIVITIES}
    for seed in *FEW_SEEDS, *MORE_SEEDS:
        run = Run(seed)
        with closing(run.sim):
            missing -= {type(workload) for workload in run.workers.workloads}
            missing -= {name for name in ACTIVITIES if getattr(run, name)}
            if isinstance(run.faults, Faults):
                missing -= set(run.faults.kinds)
    assert not missing


@pytest.mark.release
@pytest.mark.parametrize('seed', [501, 502])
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


@pytest.mark.release
def test_the_command_counts_what_it_has_done():
    run = simulate(*SHORT, '--seeds', 2, '--jobs', 2)
    assert run.returncode == 0, run.stdout + run.stderr
    assert '0 of 2 seeds failed' in run.stdout and 'commits' in run.stdout


@pytest.mark.release
def test_a_long_run_goes_on_where_it_was(tmp_path):
    kept = tmp_path / 'progress'
    simulate(*SHORT, '--seeds', 1, '--resume', kept)
    run = simulate(*SHORT, '--seeds', 2, '--resume', kept)
    assert run.returncode == 0 and '0 of 2 seeds failed' in run.stdout
    assert run.stdout.splitlines()[:-1] == simulate(*SHORT, '--seeds', 2).stdout.splitlines()[:-1]


@pytest.mark.parametrize('seed', [26, 72])      # the second has databases in files
def test_a_seed_replays_exactly(seed):
    outputs = {simulate('--seed', seed, hash_seed=hash_seed).stdout for hash_seed in ('1', '2')}
    assert len(outputs) == 1 and 'trace ' in min(outputs)


@pytest.mark.release
def test_a_trace_tells_what_happened_and_is_of_the_same_run():
    run = simulate(*SHORT, '--seed', 5, '--trace')
    assert ' -> ' in run.stdout and 'Lock.Answer(ttid=' in run.stdout
    assert run.stdout.splitlines()[-1] == simulate(*SHORT, '--seed', 5).stdout.splitlines()[-1]

"""Peers that misbehave harm nobody else; see neo/simulation/strangers.py and insiders.py."""
from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from ...simulation.besieged import Besieged
from ...simulation.insiders import Insiders

FUZZ = Path(__file__).parents[3] / 'tools' / 'fuzz'


@pytest.mark.release
def test_everybody_else_is_served() -> None:
    answered = set()
    for seed in (4, 7, *range(13, 60)):     # each new packet changes what a seed does
        run = Besieged(seed, seconds=1)
        assert not run().violations, 'Besieged(%d, print, seconds=1)() replays it' % seed
        answered |= {kind for kind, _, what in run.strangers.counts if what == 'answered'}
        if seed >= 13 and len(answered) == 3:
            break
    assert answered == {'MASTER', 'STORAGE', 'ADMIN'}


@pytest.mark.parametrize('seed', [1, 5, 8, 18])
def test_false_nodes_end_no_other_process(seed: int) -> None:
    run = Insiders(seed, seconds=2)()
    assert not run.violations, 'see tools/fuzz --inside --seed %d --trace' % seed
    assert run.counts


@pytest.mark.release
def test_the_command_counts_messages() -> None:
    run = subprocess.run([sys.executable, str(FUZZ), '--messages', '1', '--first', '8'],
                         text=True, capture_output=True, timeout=300)
    assert run.returncode == 0, run.stdout + run.stderr
    assert 'refused' in run.stdout and '1 seeds in ' in run.stdout

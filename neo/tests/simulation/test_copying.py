"""Copies that are made while primaries leave, or die."""
from collections.abc import Callable
from random import Random
from typing import Any

import pytest

from neo.simulation.copying import Copies, copy_in_batches, copy_one_by_one
from neo.simulation.simulation import Simulation

from .test_hand_over import cluster, leave, primary


@pytest.mark.parametrize('copy', [copy_in_batches, copy_one_by_one])
@pytest.mark.parametrize('end', [leave, lambda sim: sim.kill(primary(sim))])
def test_nothing_is_missing_or_there_twice(end: Callable[[Simulation], Any], copy: Any) -> None:
    sim, rnd = cluster(clients=1), Random(0)
    copies = Copies(rnd)
    copies.oids = [0, 1, 5]
    work = sim.work('C1')
    tids = [work.client.heard + number for number in range(1, 300)]
    outcome = sim.do('C1', copy(work, list(copies.transactions(work, rnd, tids))))
    for _ in range(3):
        sim.run_for(rnd.uniform(0, .1))
        assert not outcome.done
        term = sim.primary().term
        end(sim)
        while sim.primary() is None or sim.primary().term == term:
            sim.run_for(.01)
        sim.restart()
    sim.wait(outcome)
    assert outcome.error is None and not sim.judge()
    assert sim.past().transactions.keys() >= set(tids)

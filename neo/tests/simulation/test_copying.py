"""Copies that are made while primaries leave, or die."""
from collections.abc import Callable
from random import Random
from typing import Any

import pytest

from neo.client.importing import imports
from neo.simulation.copying import Copy
from neo.simulation.simulation import Simulation

from .test_hand_over import cluster, leave, primary


@pytest.mark.parametrize('one_by_one', [False, True])
@pytest.mark.parametrize('end', [leave, lambda sim: sim.kill(primary(sim))])
def test_nothing_is_missing_or_there_twice(end: Callable[[Simulation], Any],
                                           one_by_one: bool) -> None:
    sim, rnd = cluster(clients=1), Random(0)
    works = [sim.work('C1') for _ in range(299)]
    for work in works:
        if not one_by_one:
            oid = 10 + work.attempt.number
            work.write(oid, 0)
            work.attempt.blobs[oid] = [rnd.randbytes(8), rnd.randbytes(8)]
        for oid in rnd.sample([0, 1, 5], rnd.randint(1, 3)):
            work.write(oid, 0)
    tids = [work.client.heard + number for number in range(1, 300)]
    outcome = sim.do('C1', Copy(works, tids).commit(one_by_one))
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


def test_the_last_attempt_is_awaited(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise a batch would be reported as lost, and then be committed."""
    monkeypatch.setattr(imports, 'TIMES', 1)
    sim = cluster(clients=1)
    work = sim.work('C1')
    work.write(0, 0)
    sim.kill(primary(sim))
    outcome = sim.do('C1', Copy([work], [work.client.heard + 1]).commit())
    sim.wait(outcome)
    sim.restart()
    sim.run_for(10)
    assert not sim.judge() and outcome.error is None


@pytest.mark.parametrize('one_by_one', [False, True])
def test_a_new_core_finds_out_that_the_batch_was_committed(one_by_one: bool) -> None:
    sim = cluster(clients=1)
    work = sim.work('C1')
    work.write(0, 0)
    locks = sim.world.counts['Lock']
    outcome = sim.do('C1', Copy([work], [work.client.heard + 1]).commit(one_by_one))
    assert sim.run_for(5, lambda: sim.world.counts['Lock'] > locks)
    work.application.replace()
    sim.wait(outcome)
    sim.run_for(1)
    assert not sim.judge() and outcome.error is None

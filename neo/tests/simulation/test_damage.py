"""Disks that break records at random, as some runs have them."""
from collections.abc import Generator
from random import Random
from typing import Any

from neo.protocol.packets import SetReplicas, Tweak
from neo.protocol.types import MAX_TID, CellState, Dispute
from neo.simulation.application import Work
from neo.simulation.checks import Checks
from neo.simulation.damage import Damage
from neo.simulation.losses import Losses
from neo.simulation.simulation import Simulation
from neo.simulation.workloads import Keepsakes

from .clusters import Neoctl
from .plants import MasterThatBelievesNobody


def test_of_what_is_broken_there_is_always_another_copy_and_a_check_mends_all() -> None:
    sim = Simulation(storages=2, replicas=1, partitions=2).start()
    sim.neoctl = Neoctl(sim)
    for value in range(3):
        sim.wait(sim.commit('C1', o0=value, o1=value))
    damage = Damage(sim, Random(1))
    damage.begin()
    sim.run_for(60)
    damage.end()
    left = damage.left()
    assert {name for name, *_ in left} == {'S1', 'S2'}
    assert len({(tid, oid) for _, tid, oid in left}) == len(left)
    sim.neoctl.check()
    assert not damage.left() and not sim.judge()


def test_nobody_doubts_what_a_pack_has_left_as_it_was_broken() -> None:
    sim = Simulation(storages=2, replicas=1).start()
    sim.neoctl = Neoctl(sim)
    first = sim.commit('C1', o0=0)
    sim.wait(first)
    sim.wait(sim.commit('C1', o0=1))
    sim.run_for(1)
    sim.world.machines['S2'].disk.engine.broken.add((first.tid, 0))
    client = sim.applications['C1'].client

    def pack() -> Generator[Any, Any, Any]:
        yield client.order_pack(client.heard)
    sim.wait(sim.do('C1', pack()))
    sim.neoctl.compare()
    assert not sim.neoctl.conditions() and not sim.judge()


def with_keepsakes(partitions: int, master: Any = None) -> Any:
    sim = Simulation(storages=2, replicas=1, partitions=partitions,
                     nodes={'master': master} if master else {}).start()

    def keep() -> Generator[Any, Any, Any]:
        work = Work(sim.applications['C1'], Keepsakes.kind)
        yield from Keepsakes(Random(1)).transact(work, Random(1))
    for _ in range(5):
        sim.wait(sim.do('C1', keep()))
    sim.run_for(1)
    return sim


def lose(master: Any = None) -> Losses:
    """One disk loses records while the operator names the other one as right, again and again."""
    sim = with_keepsakes(3, master)
    checks = Checks(sim, Random(1), Random(1))
    losses = Losses(sim, Random(1), checks)
    losses.begin()
    checks.begin()
    assert sim.run_for(60, lambda: sim.world.counts['fault: lost record'] == 3)
    losses.end()
    sim.run_for(60)
    return losses


def test_what_was_lost_without_a_trace_comes_back_from_the_copy_that_is_right() -> None:
    losses = lose()
    assert not losses.left() and not losses.sim.judge()
    assert not losses.sim.world.counts['losses forgotten']


def test_a_loss_after_the_comparison_with_a_surplus_copy_is_put_back() -> None:
    sim = with_keepsakes(1)
    primary, neoctl = sim.primary(), Neoctl(sim)
    losses = Losses(sim, Random(1), Checks(sim, Random(1)))
    neoctl.ask(SetReplicas(0))
    neoctl.ask(Tweak((), False))
    cells = primary.tables.newest.rows[0]
    surplus, = [id for id in cells if cells[id] == CellState.FEEDING]
    assert sim.run_for(9, lambda: primary.serving.departures.was_compared(0, surplus))
    losses._lose(primary, Dispute(0, surplus, 0, MAX_TID), surplus)
    losses.end()
    assert losses.left()
    assert sim.run_for(9, lambda: surplus not in primary.tables.in_force.rows[0])
    assert not losses.left()


def test_what_does_not_come_back_is_noticed() -> None:
    losses = lose(MasterThatBelievesNobody)
    assert losses.left() and losses.sim.judge()

"""Forced starts in which a copy is whole and cannot prove it, or only seems to be whole."""
from typing import Any

from neo.protocol.packets import DropStorage, ForceStart, Tweak
from neo.simulation.simulation import Simulation

from .clusters import Neoctl, cut_off
from .test_whole_copies import PARTITIONS, at_the_floor, force, values


def test_the_second_copy_returns_while_the_last_one_hangs() -> None:
    """It learns that it is out of date, but not that its locked transaction was committed."""
    sim, ids = at_the_floor(3)
    sim.freeze(ids[2])
    sim.restart(ids[1])
    sim.run_for(5)
    sim.kill(ids[2])
    force(sim, ids[:2])
    assert values(sim, range(2)) == [2, 1]


def two_groups() -> tuple[Any, list[str], int]:
    """Return a cluster, the storages of object 0, and an object that none of them has.  The first
    of these storages is down."""
    sim: Any = Simulation(storages=6, partitions=PARTITIONS, replicas=2, clients=2,
                          stateful=('M1',), run=2).start()
    sim.wait(sim.commit('C1', **{'o%d' % oid: 1 for oid in range(2 * PARTITIONS)}))
    sim.run_for(2)
    table = sim.world.in_force
    ids = list(table.readable[0])
    other = next(oid for oid in range(2 * PARTITIONS)
                 if set(ids).isdisjoint(table.readable[table.placement.of_oid(oid)]))
    sim.kill(ids[0])
    sim.run_for(2)
    return sim, ids, other


def test_a_commit_that_was_being_locked_costs_no_acknowledged_one() -> None:
    sim, ids, other = two_groups()
    sim.wait(sim.commit('C1', o0=2))
    sim.wait(sim.commit('C1', **{'o%d' % other: 2}))
    unanswered = sim.commit('C1', o0=3)
    assert sim.run_for(5, lambda: sim.primary().serving.transactions.finishing)
    sim.kill(ids[1])
    sim.run_for(10)
    assert not unanswered.done
    sim.kill(ids[2])
    force(sim, ids[:2])
    found = values(sim, range(other + 1))
    assert found[0] >= 2 and found[other] == 2


def test_a_new_copy_does_not_make_an_older_one_whole() -> None:
    """Two disks are lost, so commits may be lost.  But none may outlive an earlier one."""
    sim, ids, other = two_groups()
    sim.wait(sim.commit('C1', o0=2))
    sim.wait(sim.commit('C1', **{'o%d' % other: 2}))
    sim.run_for(2)
    sim.kill(ids[1])
    cut_off(sim, ids[2])                # the new copy is not made in time
    sim.run_for(2)
    neoctl = Neoctl(sim)
    neoctl.ask(DropStorage(ids[1]))
    neoctl.ask(Tweak((), False))
    sim.run_for(2)
    sim.kill(ids[2], 'M1')
    sim.restart(ids[0], 'M1')
    sim.run_for(10)
    neoctl.ask(ForceStart())
    assert sim.run_for(30, sim.running)
    found = values(sim, range(other + 1))
    assert (found[0], found[other]) in ((1, 1), (2, 2))

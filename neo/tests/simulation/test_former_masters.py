"""A forgotten master of the former release, in a cluster that uses what it does not know."""
from typing import Any

from neo.protocol.packets import SetPackGc
from neo.protocol.versions import NEO_2_0
from neo.simulation.simulation import Simulation

from .test_open_transactions import order


def collects(sim: Simulation) -> Any:
    return sim.primary().tables.in_force.collects


def test_it_does_not_lead_where_that_would_be_lost() -> None:
    """It is started first after a loss of power, and would have the votes."""
    sim = Simulation(1, storages=2, partitions=2, replicas=1, masters=3,
                     stateful=('M1', 'M2', 'M3'))
    sim.world.machines['M3'].versions = NEO_2_0, NEO_2_0
    sim.start()
    sim.wait(sim.commit('C1', o0=1, o1=1))
    sim.kill('M3')
    sim.run_for(5)
    order(sim, SetPackGc(False))
    assert not collects(sim)
    sim.kill('M1', 'M2')
    sim.world.machines['M3'].incarnations = 0       # else it may be upgraded, by chance
    sim.restart('M3')
    assert sim.world.machines['M3'].versions == (NEO_2_0, NEO_2_0)
    assert not sim.run_for(20, sim.running)
    sim.restart('M1', 'M2')
    assert sim.run_for(20, sim.running) and not collects(sim)
    sim.run_for(5)
    assert not sim.judge()

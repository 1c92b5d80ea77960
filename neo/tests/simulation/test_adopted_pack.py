"""All copies of a partition carry out an adopted pack alike."""
from typing import Any

from neo.client.core.primary_requests import Adopt
from neo.cluster.table.facts import Facts
from neo.simulation.simulation import Simulation

from ..engine.samples import all_records
from .test_packing import delete, disk


def test_an_adopted_pack_has_the_tid_0() -> None:
    sim = Simulation(storages=2, replicas=1, partitions=2, clients=1)
    sim.start()
    sim.wait(sim.commit('C1', o0=1))
    sim.run_for(1)
    client = sim.applications['C1'].client
    tid = client.last_tid

    def adopt() -> Any:
        yield client.attempt(Adopt(Facts(tid, tid)))
    sim.wait(sim.do('C1', adopt()))
    sim.run_for(2)
    table = sim.primary().tables.in_force
    assert (table.packed, table.last_pack.collected) == (tid, tid)
    assert table.last_pack.tid == 0


def test_a_storage_that_was_down_keeps_the_same_revisions() -> None:
    sim = Simulation(storages=2, replicas=1, partitions=2, clients=1)
    sim.start()
    for value in range(3):
        sim.wait(sim.commit('C1', o0=value, o1=value))
    sim.wait(sim.do('C1', delete(sim, 1)))
    sim.run_for(1)
    client, engine = sim.applications['C1'].client, disk(sim, 'S1')
    tid, before = client.last_tid, all_records(engine)[0]
    sim.kill('S2')
    sim.run_for(1)

    def adopt() -> Any:
        yield client.attempt(Adopt(Facts(tid, tid)))
    sim.wait(sim.do('C1', adopt()))
    pack = sim.primary().tables.in_force.last_pack
    assert pack == (0, tid, tid)
    sim.restart()
    sim.run_for(5)
    assert all_records(disk(sim, 'S2'))[0] == all_records(engine)[0] == before

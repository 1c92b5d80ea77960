"""All copies of a partition carry out an adopted pack alike, also during an upgrade."""
from typing import Any

import pytest
from neo.client.core.primary_requests import Adopt

from neo.cluster.table.facts import Facts
from neo.protocol.versions import NEO_2_1, OLDEST
from neo.simulation.simulation import Simulation

from ..engine.samples import all_records, pack_all
from .test_packing import delete, disk


@pytest.mark.parametrize('is_mixed', [False, True])
def test_a_storage_of_2_1_gets_a_real_pack(is_mixed: bool) -> None:
    """For a pack with the tid 0, it would remove collected objects that its replica keeps."""
    sim = Simulation(storages=2, replicas=1, partitions=2, clients=1)
    if is_mixed:
        sim.world.machines['S2'].versions = OLDEST, NEO_2_1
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
    assert table.last_pack.tid == (tid if is_mixed else 0)


def test_a_storage_of_2_1_that_was_down_keeps_the_same_revisions() -> None:
    """It runs the adopted pack, but only a real pack leaves collected objects to remove."""
    sim = Simulation(storages=2, replicas=1, partitions=2, clients=1)
    sim.world.machines['S2'].versions = OLDEST, NEO_2_1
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
    assert pack_all(disk(sim, 'S2'), pack) == 0         # this is what NEO 2.1 does
    assert all_records(disk(sim, 'S2'))[0] == all_records(engine)[0] == before

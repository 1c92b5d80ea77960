"""All copies of a partition carry out an adopted pack alike, also during an upgrade."""
from typing import Any

import pytest

from neo.client.core.facts import Adopt
from neo.cluster.facts import Facts
from neo.protocol.versions import NEO_2_1, OLDEST
from neo.simulation.simulation import Simulation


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

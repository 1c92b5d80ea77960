"""The machine on which a cluster began returns with an empty disk, and its first configuration."""
from random import Random

import pytest

from neo.cluster.monitoring import health
from neo.master.node import Master
from neo.protocol.packets import AddStorages, DescribeCluster, SetReplicas, Tweak
from neo.simulation.disk import Disk
from neo.simulation.simulation import Simulation

from .test_master_changes import ask, at, change, commits, spare


class Daemon(Master):

    delays_autostart = True


def grown(masters: int) -> Simulation:
    sim = Simulation(storages=3, autostart=1, stateful=['M1'], nodes={'master': Daemon})
    sim.start()
    for request in AddStorages(()), SetReplicas(2), Tweak((), False):
        ask(sim, request)
    for _ in range(1, masters):
        change(sim, spare(sim))
    commits(sim)
    sim.run_for(5)
    return sim


def lose_first_disk(sim: Simulation) -> None:
    sim.kill('M1', 'S1', 'A1')
    sim.world.machines['M1'].store.lose()
    sim.world.machines['S1'].disk = Disk(Random(0))
    sim.run_for(20)


@pytest.mark.parametrize('masters', [1, 3])
def test_it_finds_the_existing_cluster(masters: int) -> None:
    sim = grown(masters)
    id = sim.primary().cluster.id
    lose_first_disk(sim)
    sim.restart('M1', 'S1', 'A1')
    sim.run_for(20)
    assert sim.world.node('M1').cluster.id == id
    if masters > 1:
        commits(sim)


def test_a_cluster_that_it_has_created_in_isolation_is_reported() -> None:
    sim = grown(3)
    id = sim.primary().cluster.id
    lose_first_disk(sim)
    sim.kill('M2', 'M3', 'S2', 'S3', 'C1')
    sim.restart('M1', 'S1', 'A1')
    sim.run_for(10)
    sim.restart('M2', 'M3', 'S2', 'S3')
    sim.run_for(100)
    assert 'created a second cluster' in health.check(ask(sim, DescribeCluster()).result)[1]
    lose_first_disk(sim)
    sim.lists['M1'] = [at(name) for name in sim.master_names]
    sim.restart('M1', 'S1', 'A1')
    sim.run_for(20)
    assert ask(sim, DescribeCluster()).result.cluster_id == id

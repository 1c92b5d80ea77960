"""How often masters stand, after they have lost a primary at the same time."""
import pytest

from neo.simulation.simulation import Simulation


@pytest.mark.parametrize('delay', [.0002, .02])
@pytest.mark.parametrize('seed', range(3))
def test_nobody_stands_against_the_first_one_that_does(seed: int, delay: float) -> None:
    """Also where messages take long."""
    names = ['M1', 'M2', 'M3']
    sim = Simulation(seed=seed, masters=3, stateful=names, storages=2, replicas=1, partitions=2)
    sim.world.network.mean_delay = delay
    sim.start()
    sim.run_for(1)
    former = sim.primary()
    sim.kill(next(name for name in names if sim.world.node(name) is former))
    assert sim.run_for(5, sim.running)
    assert sim.primary().term == former.term + 1

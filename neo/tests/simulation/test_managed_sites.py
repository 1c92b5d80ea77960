"""Two sites with all policies on; `tools/simulate --policies` runs more seeds."""
from contextlib import closing

import pytest

from neo.simulation.managed_sites import EPISODES, ManagedSites, run_managed_sites

QUICK = 'drill', 'lose_active_site'


@pytest.mark.parametrize('episode', [
    name if name in QUICK else pytest.param(name, marks=pytest.mark.long) for name in EPISODES])
def test_episode(episode: str) -> None:
    sites = ManagedSites(1, batch=3, storages=2, replicas=1, masters=1, stateful=())
    with closing(sites), closing(sites.a.sim), closing(sites.b.sim):
        assert sites.play([episode], faults=0) == []
    assert sites.counts['automatic collections: done']


@pytest.mark.long
@pytest.mark.parametrize('seed', [1, 2, 3])
def test_seeds(seed: int) -> None:
    assert run_managed_sites(seed).violations == []

"""A copy of a cluster's disks starts beside the original, whose masters a command has changed."""
from copy import copy

import pytest

from neo.simulation.simulation import Simulation

from .test_master_changes import change, commits
from .test_masters import ALL, cluster


def copy_of(original: Simulation) -> Simulation:
    """Return a cluster that is configured with only its own addresses, and does not run yet."""
    staging = Simulation('staging', storages=2, replicas=1, partitions=2, masters=2,
                         beside=original, site='s')
    for name in original.storage_names:
        source, target = original.world.machines[name].disk, staging.world.machines[name + 's'].disk
        source._make_copy()
        target.engine, source.copy.disk = source.copy, target
    for name in 'M1', 'M2':
        staging.world.machines[name + 's'].store = copy(original.world.machines[name].store)
    return staging


@pytest.mark.parametrize('has_state', [True, False])
@pytest.mark.parametrize('resetting', ['', 'M1s M2s', 'S1s S2s'])
def test_a_forgotten_reset_does_not_lead_to_the_original(resetting: str, has_state: bool) -> None:
    sim = cluster(stateful=ALL * has_state)
    change(sim, drop='M3')
    sim.run_for(1)
    staging = copy_of(sim)
    staging.resetting = set(resetting.split())
    sim.kill('S2')                      # as for an upgrade
    staging.restart()
    sim.run_for(10)
    joined = {peer.data.name for peer in sim.primary().members.joined.values()}
    assert joined.isdisjoint(['S1s', 'S2s', 'A1s']) and len(sim.primary().members.clients) == 2
    if 'M1s' not in resetting:
        assert '--reset-masters' in staging.world.node('M1s').reason
    sim.restart('S2')
    commits(sim)

    staging.kill()
    staging.resetting = {*staging.master_names, *staging.storage_names}
    staging.restart()
    assert sim.run_for(20, staging.running)
    outcome = staging.commit('C1s', o0=1)
    staging.wait(outcome)
    assert outcome.tid > sim.primary().serving.transactions.last_told

"""Elections while certificates are refused, or connections have outlived theirs."""
from functools import partial
from random import Random
from typing import Any

import pytest

from neo.protocol.types import Trust
from neo.simulation.simulation import Simulation

MASTERS = 'M1', 'M2', 'M3'
CA = bytes(16),
VALID = Trust(bytes(16), CA, True, CA, ())
EXPIRED = Trust(bytes(16), CA, False, CA, ())


def cluster(seed: int = 0) -> Simulation:
    sim = Simulation(seed, storages=3, replicas=1, partitions=3, masters=3, stateful=MASTERS)
    sim.start().run_for(3)
    assert sim.primary().name == 'M1'
    return sim


@pytest.mark.parametrize('cut_off, successor', [([], 'M3'), (['M3'], 'M2')])
def test_a_refused_master_leads_only_if_no_other_does(cut_off: list[str], successor: str) -> None:
    sim = cluster()
    sim.world.node('M2').certificates_checked(EXPIRED, [])
    for name in cut_off:
        for storage in sim.storage_names:
            sim.world.network.cut(name, storage)
    sim.kill('M1')
    assert sim.run_for(20, sim.running)
    assert sim.primary().name == successor


def watch(revoked: list[Any], node: Any) -> None:
    node.set_timer('watch', node.now + 1, partial(watch, revoked))
    node.certificates_checked(VALID, [peer for peer in revoked if peer.connection in node.peers])


@pytest.mark.parametrize('machines', ['1', '2', '123'])
@pytest.mark.parametrize('seed', range(2))
def test_connections_outlive_a_renewal_and_a_revocation(seed: int, machines: str) -> None:
    """With an even seed, all nodes see the revocation at the same moment."""
    sim = cluster(seed)
    term = sim.primary().term
    rnd = Random(seed)
    ids = {kind + number for kind in 'MS' for number in machines}
    for name in *MASTERS, *sim.storage_names:
        node = sim.world.node(name)
        revoked = [peer for peer in node.peers.values() if peer.id in ids]
        node.set_timer('watch', sim.world.now + 3 + seed % 2 * rnd.uniform(0, 3),
                       partial(watch, revoked))
    for value in range(20):
        sim.wait(sim.commit('C1', o0=value, o1=value), seconds=10)
        sim.run_for(.5)
    sim.run_for(15)
    last = sim.commit('C1', o2=1)
    sim.wait(last)
    sim.run_for(1)
    assert last.tid
    assert (sim.primary().term > term) == ('1' in machines)
    assert not [complaint for complaint in sim.judge() if 'is revoked' not in complaint]

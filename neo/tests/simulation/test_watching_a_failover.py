"""What monitoring shows during and after the loss of masters."""
from typing import Any

import pytest

from neo.cluster.monitoring import health
from neo.cluster.monitoring.activity import INTERVAL
from neo.protocol.limits import MASTER_TIMEOUT
from neo.protocol.packets import SetPrimary
from neo.protocol.types import ClusterState, NodeKind
from neo.simulation.simulation import Simulation

from .clusters import Neoctl

MASTERS = 'M1', 'M2', 'M3'


def cluster() -> Any:
    sim = Simulation(1, storages=2, partitions=2, replicas=1, masters=3, stateful=MASTERS).start()
    sim.run_for(5)
    return sim


def masters(sim: Any) -> dict[str, Any]:
    return {it.id: (it.address, it.name) for it in sim.world.node('A1').latest().nodes
            if it.kind == NodeKind.MASTER}


@pytest.mark.parametrize('down', MASTERS)
def test_a_master_that_the_primary_has_never_met_keeps_its_id(down: str) -> None:
    sim = cluster()
    before = masters(sim)
    sim.kill(*MASTERS)
    sim.restart(*[it for it in MASTERS if it != down])
    assert sim.run_for(30, sim.running)
    sim.run_for(5)
    assert health.check(sim.world.node('A1').latest())[1].startswith(down + ' is down')
    assert masters(sim) == before


def test_nor_does_its_id_depend_on_the_order_or_the_address() -> None:
    sim = cluster()
    sim.kill(*MASTERS)
    first, second, third = sim.masters
    for listed in [third, first, second], [first, second, ('moved', 10000)]:
        sim.masters[:] = listed
        sim.restart('M1', 'M2')
        assert sim.run_for(30, sim.running)
        sim.run_for(5)
        assert health.check(sim.world.node('A1').latest())[1].startswith('M3 is down')
        sim.kill('M1', 'M2')


def is_served(sim: Any) -> bool:
    return health.is_serving(sim.world.node('A1').latest())


def has_new_primary(sim: Any) -> bool:
    primary = sim.primary()
    return primary is not None and primary.name != 'M1' and primary.phase == ClusterState.RUNNING


@pytest.mark.parametrize('offset', [1, 2.75])
def test_the_admin_node_does_not_wait_for_the_dead_primary(offset: float) -> None:
    sim = cluster()
    sim.run_for(offset)
    sim.wait(sim.commit('C1', o0=1))    # the storages have heard from the primary more recently
    sim.world.isolate('M1')
    assert sim.run_for(10, lambda: has_new_primary(sim))
    admin = sim.world.node('A1')
    assert sim.run_for(MASTER_TIMEOUT, lambda: not admin.primary or admin.primary.id != 'M1')
    assert sim.run_for(1, lambda: is_served(sim))


def test_the_admin_node_leaves_a_master_that_is_cut_off() -> None:
    sim = cluster()
    for other in 'M2', 'M3', *sim.storage_names:
        sim.world.network.cut('M1', other)
        sim.world.network.cut(other, 'M1')
    assert sim.run_for(10, lambda: not is_served(sim))
    assert sim.run_for(10, lambda: has_new_primary(sim))
    assert sim.run_for(1, lambda: is_served(sim))
    assert len(sim.world.node('A1').peers) == 1


def test_the_admin_node_stays_with_its_master_while_there_is_no_primary() -> None:
    sim = cluster()
    sim.kill('M3', *sim.storage_names)
    sim.run_for(10)
    admin = sim.world.node('A1')
    master = admin.primary
    assert master is not None
    assert not sim.run_for(30, lambda: admin.primary is not master)
    assert sum(len(sim.world.node(name).members.admins) for name in ('M1', 'M2')) == 1


def write(sim: Any, seconds: float) -> None:
    end = sim.world.now + seconds
    while sim.world.now < end:
        sim.wait(sim.commit('C1', o0=1))
        sim.run_for(.25)


def watched() -> tuple[Any, Any]:
    sim = cluster()
    admin = sim.world.node('A1')
    admin.has_page = True
    admin.set_timer('activity', admin.now)
    write(sim, 4 * INTERVAL)
    return sim, admin.activity


@pytest.mark.parametrize('offset', [0, 2, 4])
def test_the_charts_show_the_downtime_after_a_primary_froze(offset: int) -> None:
    sim, activity = watched()
    write(sim, offset)
    assert activity.now()['downtime'] == 0
    sim.freeze('M1')
    began = sim.world.now
    commit = sim.commit('C1', o0=1)
    assert sim.run_for(10, lambda: has_new_primary(sim))
    failover = sim.world.now - began
    sim.wait(commit)                    # its client may need longer to find that primary
    stall = sim.world.now - began
    write(sim, 4 * INTERVAL)
    assert 3 < failover - 2 < activity.now()['downtime'] < failover + INTERVAL
    assert stall - .5 < activity.now()['commit_max'] < 2 * stall    # also if that commit failed


def test_the_next_primary_counts_the_commit_that_waited_for_it() -> None:
    sim, activity = watched()
    assert activity.now()['commit_max'] < .5
    sim.kill(*MASTERS)
    sim.run_for(.1)

    def commit() -> Any:
        work = sim.work('C1')
        yield from work.change(0, 1)
        yield from work.commit()
    outcome = sim.do('C1', commit())
    sim.run_for(INTERVAL + 1)
    sim.restart(*MASTERS)
    sim.wait(outcome)
    write(sim, 4 * INTERVAL)
    assert outcome.error is None and INTERVAL < activity.now()['commit_max'] <= 3 * INTERVAL


def test_the_charts_drop_to_zero_without_a_primary() -> None:
    sim, activity = watched()
    before = len(activity.history()['time'])
    sim.kill(*MASTERS)
    sim.run_for(2 * INTERVAL + 1)
    sim.restart(*MASTERS)
    write(sim, 4 * INTERVAL)
    found = {name: values[before:] for name, values in activity.history().items()}
    assert found['commits'][:2] == [0, 0] and found['commits'][-1] > 1
    assert 2 * INTERVAL + 1 <= sum(found['downtime']) < 4 * INTERVAL and found['downtime'][-1] == 0


def test_a_hand_over_is_hardly_any_downtime() -> None:
    sim, activity = watched()
    Neoctl(sim).ask(SetPrimary('M2', True))
    write(sim, 4 * INTERVAL)
    assert 0 < activity.now()['downtime'] < 1

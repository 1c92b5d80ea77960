"""The only storage comes back with an older database, while masters remember later commits."""
from typing import Any

import pytest

from neo.protocol.packets import PlanForcedStart

from .test_coming_back import bring_back
from .test_forcing import Order, committed, goes_on
from .test_truncation import read


def with_a_copy(seed: int = 1, **options: Any) -> tuple[Any, int]:
    """Return a cluster whose disk was copied when object 0 was 1, and the tid that made it 2."""
    sim = committed(seed, storages=1, replicas=0, **options)
    sim.world.machines['S1'].disk.wants_copy = True
    sim.wait(sim.commit('C1', o1=2))
    sim.wait(sim.commit('C1', o0=2))
    return sim, masters(sim)[primary(sim)].serving.transactions.last_told


def restore(sim: Any, *others: str) -> None:
    """Kill the storage and these other nodes, and start them with the copy of the disk."""
    sim.kill('S1', *others)
    sim.world.machines['S1'].disk.put_back()
    sim.world.promises.clear()
    sim.restart('S1', *others)


def masters(sim: Any) -> dict[str, Any]:
    return {name: machine.process.node for name, machine in sim.world.machines.items()
            if name[0] == 'M' and machine.process is not None}


def primary(sim: Any) -> str:
    name, = [name for name, node in masters(sim).items() if node.leads]
    return name


def check_waits(sim: Any) -> None:
    sim.run_for(30)
    assert not any(node.serves for node in masters(sim).values())
    reason = masters(sim)[primary(sim)].reason
    assert reason.startswith('a database went back in time: S1 (') and len(reason) < 280
    assert '`neoctl start --force -n`' in reason


def answer(order: Any) -> str:
    return order.ctl.result.message


def check_forced(sim: Any) -> None:
    before = masters(sim)[primary(sim)].tables.history
    assert 'went back in time' in answer(Order(sim, PlanForcedStart, 'O2'))
    check_waits(sim)
    assert 'went back in time' in answer(Order(sim))
    goes_on(sim, 1)
    assert masters(sim)[primary(sim)].tables.history != before
    # The consent lasts.
    sim.kill('S1')
    sim.restart('S1')
    goes_on(sim, 11)


@pytest.mark.parametrize('count', [1, 3])
def test_the_cluster_waits_for_a_forced_start(count: int) -> None:
    sim, _ = with_a_copy(masters=count)
    sim.run_for(.1)
    assert read(sim, 'C2', 0) == 2          # in its cache
    restore(sim)
    check_waits(sim)
    check_forced(sim)


def test_a_primary_remembers_what_it_found_at_its_start() -> None:
    sim, _ = with_a_copy()
    sim.kill('M1')
    sim.restart('M1')
    assert sim.run_for(30, sim.running)
    restore(sim)
    check_waits(sim)


@pytest.mark.parametrize('seed', range(3))
def test_the_primary_crashes_with_the_storage(seed: int) -> None:
    sim, _ = with_a_copy(seed, masters=3)
    sim.run_for(1.5)
    restore(sim, primary(sim))
    check_waits(sim)
    check_forced(sim)


def test_masters_that_restart_in_turn_pass_it_on() -> None:
    sim, _ = with_a_copy(masters=3)
    restore(sim)
    for name in masters(sim):
        check_waits(sim)
        sim.kill(name)
        sim.restart(name)
    check_waits(sim)


def test_a_copy_from_before_a_truncation() -> None:
    sim, tid = with_a_copy()
    sim.wait(sim.commit('C1', o0=3))
    bring_back(sim, tid)
    restore(sim)
    check_waits(sim)


@pytest.mark.parametrize('count', [1, 3])
def test_a_cluster_that_was_stopped_may_be_restored(count: int) -> None:
    sim, _ = with_a_copy(masters=count)
    sim.run_for(1.5)
    restore(sim, *masters(sim), 'C1', 'C2')
    goes_on(sim, 1)

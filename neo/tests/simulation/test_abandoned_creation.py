"""A storage with data arrives at each step of the creation of an empty cluster."""
from functools import partial
from itertools import count

import pytest

from neo.master.node import Master
from neo.simulation.simulation import Simulation


class Witness(Master):

    has_served = False
    has_met_data = False        # before it served

    def identify(self, peer, packet, request_id):
        if packet.name == 'S1' and not self.has_served:
            self.has_met_data = True
        super().identify(peer, packet, request_id)

    def serve(self, *arguments):
        self.has_served = True
        super().serve(*arguments)


def old_disk():
    sim = Simulation().start()
    sim.wait(sim.commit('C1', o0=1))
    sim.kill()
    return sim.world.machines['S1'].disk


def starting(seed, masters, empty, has_state):
    """Start new masters and empty storages; not yet S1, which has the data."""
    sim = Simulation(seed, storages=1 + empty, autostart=empty, masters=masters,
                     stateful=['M1', 'M2', 'M3'] if has_state else [], nodes={'master': Witness})
    sim.world.machines['S1'].disk = old_disk()
    sim.restart(*sim.master_names, *sim.storage_names[1:])
    return sim


def is_decided(sim):
    return sim.running() or all(sim.world.node(name).has_met_data for name in sim.master_names)


def have_all_joined(sim):
    return sim.running() and len(sim.primary().tables.holders()) == len(sim.storage_names)


def run_steps(sim, steps):
    scheduler = sim.world.scheduler
    end = scheduler.count + steps
    assert sim.run_for(60, lambda: scheduler.count >= end)


@pytest.mark.parametrize('masters, empty, has_state', [
    (1, 1, False), (1, 2, True),
    pytest.param(2, 1, False, marks=pytest.mark.release),
    pytest.param(3, 2, True, marks=pytest.mark.release)])
@pytest.mark.parametrize('mishap', ['frozen', 'killed'])
def test_the_storage_with_data_wins(masters, empty, has_state, mishap):
    for step in count():
        sim = starting(1, masters, empty, has_state)
        run_steps(sim, step)
        if sim.running():
            break
        sim.restart('S1')
        assert sim.run_for(5, partial(is_decided, sim))
        if sim.running() and not sim.primary().has_met_data:
            continue
        if mishap == 'frozen':
            sim.freeze('S1')
        else:
            sim.kill('S1')
        assert not sim.run_for(1, sim.running), step
        sim.world.heal()
        assert sim.run_for(30, partial(have_all_joined, sim)), step
        primary = sim.primary()
        assert primary.tables.in_force.readers() == ('S1',), step
        assert primary.members.known['S1'].name == 'S1'
        assert primary.members.added() == ['S1']
        assert primary.serving.transactions.last_told > 0
        assert not sim.world.exits
        assert not sim.world.violations
    assert step > 10


def test_masters_that_have_met_a_stray_storage_create_a_cluster_after_a_restart():
    sim = starting(1, masters=3, empty=1, has_state=True)
    sim.restart('S1')
    assert sim.run_for(5, partial(is_decided, sim))
    sim.kill('S1')
    assert not sim.run_for(10, sim.running)
    assert 'which belongs to a cluster' in sim.world.node('M1').reason
    for name in sim.master_names:
        sim.kill(name)
        sim.restart(name)
        sim.run_for(2)
    assert sim.run_for(30, sim.running)

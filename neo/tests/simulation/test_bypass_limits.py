"""When a bypass ends, who still waits during it, and what is said about it."""
from collections.abc import Iterator
from typing import Any

import pytest

from neo.cluster.notes.declared import USUAL_DELAYS, UsualDelay
from neo.protocol.packets import SetMaintenance
from neo.protocol.types import MAX_ID

from ..advice.following import Simulated
from .sick_sites import Site


@pytest.mark.release
@pytest.mark.parametrize('usual', [.15, .3])
def test_a_disk_returns_once_it_is_as_fast_as_it_has_always_been(usual: float) -> None:
    site = Site()
    disk = site.sim.world.machines['S2']
    disk.sync_time = usual
    site.start().sim.run_for(20)
    assert not site.bypassed()
    disk.sync_time = 3
    assert site.becomes_bypassed('S2', 60)
    disk.sync_time = usual
    assert site.sim.run_for(120, lambda: not site.bypassed()), site.check()


def bypassing(seconds: float = 2, **options: int) -> Site:
    site = Site(**options).start()
    site.sickness.slow_disk('S2', seconds)
    assert site.becomes_bypassed('S2')
    site.sim.run_for(10)
    return site


@pytest.mark.release
def test_new_oids_do_not_wait_for_a_bypassed_storage() -> None:
    site = bypassing(4)
    sim, client = site.sim, site.sim.applications['C1'].client
    sim.run_for(15)
    waits = []

    def allocate() -> Iterator[Any]:
        for number in range(2 * sim.primary().amounts.oids_reserved):     # 5000 a second
            began = sim.world.now
            yield client.new_oid()
            waits.append(sim.world.now - began)
            if number % 500 == 0:
                yield .1
    outcome = sim.do('C1', allocate())
    sim.run_for(30, lambda: outcome.done)
    longest = max(waits)
    assert site.bypassed() == {'S2'} and longest < 1


@pytest.mark.release
def test_a_nearly_full_disk_does_not_pass_its_probation_while_it_is_slow() -> None:
    site = Site().start(is_loaded=False)
    site.sickness.slow_disk('S2', 2)
    site.sim.wait(site.sim.commit('C1', o0=1, o1=1, o2=1))
    assert site.becomes_bypassed('S2')
    site.sim.run_for(10)
    site.sim.world.node('S2').conditions.change_disk('the disk is nearly full')
    assert not site.sim.run_for(90, lambda: not site.bypassed()), site.check()


def test_a_slow_primary_does_not_hand_over_to_a_master_in_maintenance() -> None:
    site = Site().start(is_loaded=False)
    site.neoctl.ask(SetMaintenance('M2', 3600))
    site.sickness.stutter('M1')
    site.sim.run_for(30)
    assert site.sim.primary().id == 'M3'


def test_an_absurd_note_of_a_usual_delay_stops_no_master() -> None:
    site = Site().start(is_loaded=False)
    site.sim.primary().notes.put(USUAL_DELAYS, UsualDelay('S2', MAX_ID))
    site.sim.run_for(1)
    Simulated(site.sim)('set', 'primary', 'M2')
    site.sim.run_for(10)
    assert site.sim.primary(), site.lines[-8:]
    assert site.sim.primary().id == 'M2' and site.check().startswith('OK')

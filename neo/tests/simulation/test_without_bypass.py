"""With `bypass-slow false`, a slow storage that is out of date catches up, and so holds up no work
(docs/design/slow-machines.md, "The policy")."""
from collections.abc import Iterator
from typing import Any

import pytest

from neo.protocol.packets import SetBypassSlow

from ..advice.following import Simulated
from .clusters import letters, poll
from .sick_sites import Site

pytestmark = pytest.mark.release


def after_a_restart_of_the_slow_storage() -> Site:
    site = Site().start()
    site.neoctl.ask(SetBypassSlow(False))
    site.sickness.slow_disk('S2', .5)
    site.sim.run_for(12)
    site.sim.kill('S2')
    site.sim.run_for(2)
    site.sim.restart('S2')
    site.sim.run_for(15)
    return site


def test_a_pack_runs_under_load() -> None:
    site = after_a_restart_of_the_slow_storage()
    sim = site.sim
    tid = sim.primary().serving.transactions.last_told

    def pack() -> Iterator[Any]:
        yield sim.applications['C1'].client.order_pack(tid, 0)
    sim.do('C1', pack())
    assert poll(sim, 45, lambda: sim.primary().tables.in_force.last_pack.tid == tid)


def test_the_site_survives_an_orderly_stop_of_the_primarys_machine() -> None:
    site = after_a_restart_of_the_slow_storage()
    world = site.sim.world
    for name in 'M1', 'S1':
        world.machines[name].process.stop()
    assert site.sim.run_for(60, lambda: not (world.node('M1') or world.node('S1')))
    assert site.rate(20) > 0


def test_commits_do_not_wait_for_a_storage_that_is_out_of_date() -> None:
    site = Site().start()
    site.neoctl.ask(SetBypassSlow(False))
    site.sickness.slow_disk('S2', 7)
    site.sim.run_for(30)
    assert site.rate(60) > .85


def test_a_slow_disk_replaces_a_lost_storage_under_load() -> None:
    site = Site(storages=4, autostart=3, partitions=4)
    sim = site.sim
    sim.world.machines['S4'].permanent = False
    site.sickness.slow_disk('S4', .5)
    site.start()
    site.neoctl.ask(SetBypassSlow(False))
    sim.world.start('S4')
    sim.kill('S3')
    sim.run_for(10)
    neoctl = Simulated(sim)
    neoctl('drop', 'S3')
    neoctl('add', 'S4')
    neoctl('tweak')
    sim.run_for(2)
    assert poll(sim, 45, lambda: 'O' not in letters(sim))


@pytest.mark.parametrize('outage', ['hang', 'link'])
def test_a_slow_storage_catches_up_between_two_outages(outage: str) -> None:
    site = Site().start()
    site.neoctl.ask(SetBypassSlow(False))
    if outage == 'hang':
        site.sickness.slow_disk('S2', .35)
        site.sickness.stutter('S2', stopped=6, running=9)
        site.sim.run_for(30)
    else:
        site.sickness.slow_disk('S2', .5)
        site.sickness.flap(['S2'], down=7, up=10)
        site.sim.run_for(40)
    assert poll(site.sim, 20, lambda: 'O' in letters(site.sim))
    assert poll(site.sim, 60, lambda: 'O' not in letters(site.sim))


def test_a_distant_storage_catches_up_after_a_burst_of_outages() -> None:
    """Its votes are always too late, so no commit shows that it can write."""
    site = Site().start()
    site.neoctl.ask(SetBypassSlow(False))
    site.sim.world.network.detours.append(
        lambda source, target: .17 if (source == 'S2') != (target == 'S2') else 0)
    site.sickness.stutter('S2', stopped=7, running=1)
    site.sim.run_for(30)
    site.sickness.cure()
    site.sickness.flap(['S2'], down=7, up=12)
    assert 'O' in letters(site.sim)
    assert poll(site.sim, 60, lambda: 'O' not in letters(site.sim))

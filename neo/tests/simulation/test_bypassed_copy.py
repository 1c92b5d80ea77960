"""The time without a bypassed copy is bounded, and planned work gets that copy back
(docs/design/slow-machines.md)."""
import pytest

from neo.cluster.monitoring import summary
from neo.cluster.monitoring.may_stop import why_not_stop
from neo.protocol.packets import SetPolicy

from ..advice import advised
from ..advice.following import Simulated
from .clusters import letters, poll
from .sick_sites import Site


def bypass(site: Site, seconds: float = .5) -> Site:
    site.sickness.slow_disk('S2', seconds)
    assert site.becomes_bypassed('S2')
    return site


def test_a_cured_storage_is_up_to_date_as_soon_as_its_bypass_ends() -> None:
    site = bypass(Site().start())
    site.sickness.cure()
    assert site.sim.run_for(90, lambda: not site.bypassed())
    assert site.rate(3) > .9
    assert 'O' not in letters(site.sim)


@pytest.mark.release
def test_relapses_add_up_across_a_failover_and_the_rebuilt_copies_stay() -> None:
    site = Site(storages=4, partitions=4).start()
    sim, disk = site.sim, site.sim.world.machines['S2']
    site.neoctl.ask(SetPolicy('rebuild-after', 100))
    short = 0
    for second in range(300):
        disk.sync_time = .002 if site.bypassed() else 2
        if second == 70:
            sim.world.machines['M1'].process.stop()
        sim.run_for(1)
        short += min(map(len, sim.world.in_force.readable)) < 3
    assert len(site.logged('bypassing')) > 2 and 90 < short < 115
    disk.sync_time = 0
    assert sim.run_for(300, lambda: letters(sim) <= {'U', '.'})
    sim.run_for(30)
    assert sim.world.in_force.rebuild.stand_ins
    assert 'once S2 has been healthy for a day' in (
        summary.policies(site.describe())['rebuild-after']['status'])


def test_the_warning_says_if_no_machine_can_take_the_copies() -> None:
    site = Site().start()
    site.neoctl.ask(SetPolicy('rebuild-after', 900))
    bypass(site, 2).sim.run_for(20)
    assert ('the copies of S2 cannot be rebuilt: every available machine already has a copy.'
            ' Bypasses have left them one copy short for 20 s') in site.check()
    assert len(site.logged('cannot be rebuilt')) == 1


def may_stop(site: Site, id: str, seconds: int = 30) -> bool:
    return poll(site.sim, seconds, lambda: why_not_stop(site.describe(), id) is None)


def test_maintenance_of_another_machine_ends_a_bypass_and_may_stop_only_answers() -> None:
    site = bypass(Site().start())
    neoctl = Simulated(site.sim)
    neoctl('maintenance', 'm2')
    assert not may_stop(site, 'S3', 5)
    command = advised(neoctl.refused('may-stop', 'S3'),
                      'to let it catch up, run `neoctl maintenance %s`')
    check = advised(neoctl(*command), 'will be slower. Wait until `neoctl may-stop %s`')
    assert may_stop(site, 'S3') and neoctl(*check)
    site.sim.run_for(15)
    neoctl('maintenance', 'm2', '--end')
    assert 'not bypassed, because the maintenance of another machine needs it' in site.check()
    neoctl('maintenance', 'S3', '--end')
    assert site.becomes_bypassed('S2')


@pytest.mark.release
def test_a_drain_ends_a_bypass_and_may_use_that_storage() -> None:
    site = bypass(Site(storages=4, partitions=4).start())
    site.sim.run_for(3)
    Simulated(site.sim).run('drain', 'S3')
    assert site.sim.run_for(60, lambda: not site.sim.world.in_force.rows_of('S3'))
    assert site.logged('no longer bypassed')
    assert site.becomes_bypassed('S2')


@pytest.mark.parametrize('names', [
    ['S3'], pytest.param(['M1', 'S1'], marks=pytest.mark.release)], ids=' '.join)
def test_a_planned_stop_during_a_bypass_fails_no_commit(names: list[str]) -> None:
    site = bypass(Site().start())
    site.sim.run_for(10)
    for name in names:
        site.sim.world.machines[name].process.stop()
    site.sim.run_for(1)
    done = len(site.commits)
    assert site.sim.run_for(9, lambda: len(site.commits) > done)
    assert site.rate(30) > 0 and not site.errors
    site.sim.restart(*names)
    site.recovers()

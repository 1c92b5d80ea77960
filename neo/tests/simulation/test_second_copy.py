"""A bypassed storage is still the second copy: nothing automatic makes it useless, the time without
it is bounded, and planned stops come first (docs/design/slow-machines.md)."""
from contextlib import closing
from random import Random
from typing import Any

import pytest

from neo.cluster.monitoring import summary
from neo.cluster.monitoring.may_stop import why_not_stop
from neo.commands.base import losses
from neo.protocol.limits import HoldLimits, PackCadence
from neo.protocol.packets import PrepareStop, SetBypassSlow, SetPolicy
from neo.setup.install import restarts
from neo.simulation.sickness import Sickness
from neo.simulation.two_sites import START, TwoSites
from neo.storage.orderly_stop import LONGEST, NO_PRIMARY

from ..advice import advised
from ..advice.following import Simulated
from .clusters import letters, poll
from .sick_sites import Site


def packing_site() -> Site:
    """Return a site that keeps no history, and packs every second."""
    site = Site()
    sim = site.sim
    sim.policies = sim.policies._replace(keep_history=0)
    sim.amounts = sim.amounts._replace(holds=HoldLimits(reconnect=1),
                                       packs=PackCadence(shortest=1, longest=1, tick=.2))
    return site


def bypass(site: Site, seconds: float = 2) -> Site:
    site.sickness.slow_disk('S2', seconds)
    assert site.becomes_bypassed('S2')
    return site


def table(site: Site) -> Any:
    return site.sim.primary().tables.in_force


def test_a_cured_storage_is_up_to_date_as_soon_as_its_bypass_ends() -> None:
    site = bypass(Site().start(), .5)
    site.sickness.cure()
    assert site.sim.run_for(90, lambda: not site.bypassed())
    assert site.rate(3) > .9
    assert 'O' not in letters(site.sim)


def start_without_m3(site: Site) -> str:
    """Lose the third machine for good, force a start, and return what neoctl says."""
    site.sim.kill('M3', 'S3')
    site.sickness.cure()
    site.sim.run_for(10)
    answer = Simulated(site.sim)('start', '--force')
    assert site.sim.run_for(10, site.sim.running)
    return answer


# -- the copy stays usable ------------------------------------------------------------------------
def test_packs_follow_the_bypassed_copy_and_leave_it_usable() -> None:
    site = bypass(packing_site().start())
    began = site.sim.primary().serving.transactions.last_told
    assert site.sim.run_for(60, lambda: table(site).last_pack.tid > began)
    site.sim.run_for(3)
    end = min(site.sim.world.node('S2').cells.complete.values())
    assert began < table(site).last_pack.tid <= end
    assert 'are removed' in start_without_m3(site)
    assert site.sim.primary().serving.transactions.last_told > began


def test_a_copy_that_took_no_part_in_the_packed_commits_is_usable_at_once() -> None:
    site = packing_site().start(is_loaded=False)
    sim = site.sim
    partition, = set(range(3)).difference(table(site).rows_of('S2'))
    own = max(mark.tid for mark in sim.world.node('S2').engine.told())
    while table(site).last_pack.tid <= own:
        sim.wait(sim.commit('C1', **{'o%d' % partition: 1}))
        sim.run_for(4)
        own = max(mark.tid for mark in sim.world.node('S2').engine.told())
    sim.kill('S2')
    sim.run_for(.5)
    sim.kill('S3')
    sim.restart('S2')
    start_without_m3(site)


@pytest.mark.release
def test_packs_wait_for_a_bypassed_copy_that_cannot_replicate_but_a_manual_one_does_not() -> None:
    site = bypass(packing_site().start())
    sim = site.sim
    for other in 'S1', 'S3':
        sim.world.network.cut(other, 'S2')
    sim.run_for(20)
    packed = table(site).packed
    sim.run_for(20)
    assert table(site).packed == packed
    description = site.describe()
    assert 'held back by the bypassed storage S2' in (
        summary.policies(description)['keep-history']['status'])
    bypassed, = [problem for node in description.nodes for problem in node.problems
                 if problem.kind == 'bypassed']
    assert {figure.name: figure.value for figure in bypassed.figures}['behind_seconds'] >= 30
    assert 'before the bypassed storage S2 has' in losses.bypassed_copy(description)

    def pack() -> Any:
        yield sim.applications['C1'].client.order_pack(sim.applications['C1'].client.heard)
    sim.wait(sim.do('C1', pack()))
    assert table(site).last_pack.tid > packed
    sim.run_for(15)
    assert 'It cannot replace a lost copy' in site.check()
    Simulated(sim)('maintenance', 'S3')
    sim.run_for(3)
    assert not site.bypassed() and losses.bypassed_copy(site.describe())


class SickStandby(TwoSites):
    def _configure(self, sim: Any, name: str) -> None:
        sim.verifies_addresses = sim.measures_delays = name == 'b'
        for storage in sim.storage_names:
            sim.world.machines[storage].topology = 'm' + storage[1:]


@pytest.mark.release
def test_a_standby_follows_but_packs_only_once_its_bypassed_copy_has_caught_up() -> None:
    with closing(SickStandby(1, batch=1000, storages=3, replicas=1, partitions=3, masters=1,
                             stateful=())) as sites:
        active, standby = sites.a, sites.b
        active.writes = True
        standby.order(START)
        sites.run_for(10)
        Sickness(standby.sim, Random(1)).slow_disk('S2b', 2)
        primary = standby.sim.primary()
        assert sites.run_for(60, lambda: primary.announcements.bypassed)
        for other in 'S1b', 'S3b':
            standby.world.network.cut(other, 'S2b')
        sites.run_for(10)
        tid = active.tids[-1]

        def pack(collected: int) -> Any:
            yield active.client.order_pack(tid, collected)
        active.do(pack(0))
        sites.run_for(10)
        standby.world.reset('S2b')
        active.do(pack(active.tids[-1]))
        sites.run_for(10)
        recent = active.tids[-1]
        sites.run_for(10)
        assert primary.tables.in_force.packed == tid > primary.tables.in_force.last_pack.tid
        assert primary.serving.standby.last_shown >= recent
        standby.world.network.mend_all()
        assert sites.run_for(90, lambda: primary.tables.in_force.last_pack.tid == tid)


@pytest.mark.release
def test_a_tweak_keeps_the_bypassed_copy_until_another_is_readable() -> None:
    site = bypass(Site(storages=4, partitions=4).start())
    had = table(site).rows_of('S2')
    for name in 'S1', 'S3', 'S4':
        site.sim.world.node(name).fill_rate = 1
    Simulated(site.sim)('tweak', 'S2')
    for _ in range(20):
        site.sim.run_for(1)
        now = table(site)
        assert all('S2' in now.rows[partition] or len(now.readable[partition]) > 1
                   for partition in had)


# -- the time is bounded --------------------------------------------------------------------------
@pytest.mark.release
def test_relapses_add_up_across_a_failover_and_the_rebuilt_copies_stay() -> None:
    site = Site().start()
    sim, disk = site.sim, site.sim.world.machines['S2']
    site.neoctl.ask(SetPolicy('rebuild-after', 100))
    single = 0
    for second in range(300):
        disk.sync_time = .002 if site.bypassed() else 2
        if second == 70:
            sim.world.machines['M1'].process.stop()
        sim.run_for(1)
        if sim.primary() and sim.primary().serving:
            single += min(map(len, table(site).readable)) < 2
    assert len(site.logged('bypassing')) > 2 and 90 < single < 115
    disk.sync_time = 0
    assert sim.run_for(300, lambda: letters(sim) <= {'U', '.'})
    sim.run_for(30)
    assert table(site).rebuild.stand_ins
    assert 'once S2 has been healthy for a day' in (
        summary.policies(site.describe())['rebuild-after']['status'])


def test_the_warning_says_if_no_machine_can_take_the_copies() -> None:
    site = Site(storages=2).start()
    site.neoctl.ask(SetPolicy('rebuild-after', 900))
    bypass(site).sim.run_for(20)
    assert ('the copies of S2 cannot be rebuilt: every available machine already has a copy.'
            ' Bypasses have left them one copy short for 20 s') in site.check()
    assert len(site.logged('cannot be rebuilt')) == 1


# -- planned stops --------------------------------------------------------------------------------
def may_stop(site: Site, id: str, seconds: int = 30) -> bool:
    for _ in range(seconds):
        if why_not_stop(site.describe(), id) is None:
            return True
        site.sim.run_for(1)
    return False


def test_maintenance_of_another_machine_ends_a_bypass_and_may_stop_only_answers() -> None:
    site = bypass(Site().start(), .5)
    neoctl = Simulated(site.sim)
    neoctl('maintenance', 'm2')
    assert not may_stop(site, 'S3', 5)
    command = advised(neoctl.refused('may-stop', 'S3'),
                      'to let it catch up, run `neoctl maintenance %s`')
    assert command == advised(neoctl.refused('kill', 'S3'),
                              'bypassed storage catch up, run `neoctl maintenance %s`')
    check = advised(neoctl(*command), 'will be slower. Wait until `neoctl may-stop %s`')
    assert may_stop(site, 'S3') and neoctl(*check)
    site.sim.run_for(15)
    neoctl('maintenance', 'm2', '--end')
    assert 'It is not bypassed, because S3 is in maintenance' in site.check()
    neoctl('maintenance', 'S3', '--end')
    assert site.becomes_bypassed('S2')


@pytest.mark.release
def test_the_site_keeps_its_speed_through_maintenance_that_leaves_a_readable_copy() -> None:
    site = bypass(Site(replicas=2).start(), .5)
    neoctl = Simulated(site.sim)
    neoctl('maintenance', 'm3')
    assert neoctl('may-stop', 'S3') and stop(site, 'S3') < 1
    assert neoctl('may-stop', 'M3') and stop(site, 'M3') < 1
    assert site.rate() > .9
    site.sim.restart('M3', 'S3')
    assert site.rate() > .9 and may_stop(site, 'S1')
    neoctl('maintenance', 'm3', '--end')
    assert site.rate(3) > .9 and not site.logged('no longer bypassed')
    site.recovers()


def test_a_site_with_three_copies_keeps_two_while_one_is_stopped_for_maintenance() -> None:
    site = Site(replicas=2).start()
    Simulated(site.sim)('maintenance', 'm3')
    stop(site, 'S3')
    site.sickness.slow_disk('S2', .5)
    assert not site.becomes_bypassed('S2')
    assert 'It is not bypassed, because other copies are missing' in site.check()
    site.sim.kill('S1')
    site.sim.run_for(10)
    assert site.rate() > 0


def test_the_advice_of_maintenance_keeps_a_second_readable_copy() -> None:
    site = bypass(Site(replicas=2).start(), .5)
    neoctl = Simulated(site.sim)
    neoctl(*advised(neoctl('maintenance', 'm3'), 'the stop: `neoctl set bypass-slow false`'))
    assert poll(site.sim, 30, lambda: letters(site.sim) == {'U'})
    stop(site, 'S3')
    site.sim.kill('S1')
    site.sim.run_for(10)
    assert site.rate() > 0
    site.sim.restart('S1', 'S3')
    neoctl('maintenance', 'm3', '--end')
    site.recovers()


@pytest.mark.release
def test_a_drain_ends_a_bypass_and_may_use_that_storage() -> None:
    site = bypass(Site().start(), .5)
    site.sim.run_for(3)
    Simulated(site.sim).run('drain', 'S3')
    assert site.sim.run_for(60, lambda: not table(site).rows_of('S3'))
    assert site.logged('no longer bypassed')
    assert site.becomes_bypassed('S2')


@pytest.mark.release
def test_a_deploy_ends_a_bypass_for_as_long_as_it_asks() -> None:
    site = bypass(Site().start(), .5)
    site.sim.run_for(3)
    assert not site.neoctl.ask(PrepareStop(('S2',))).obstacle
    site.sim.run_for(3)
    assert site.bypassed()
    assert 'has not caught up' in site.neoctl.ask(PrepareStop(('S3',))).obstacle
    assert may_stop(site, 'S3', 18)
    assert not site.neoctl.ask(PrepareStop(('S3',))).obstacle
    assert site.becomes_bypassed('S2', 40)


def test_a_deploy_ends_a_bypass_if_its_master_and_storage_together_need_that_vote() -> None:
    site = bypass(Site(replicas=2).start(), .5)
    site.sim.kill('M2')

    def obstacle() -> str | None:
        site.neoctl.ask(PrepareStop(('S3',)))
        description = site.describe()
        nodes = [node for node in description.nodes if node.id in ('M3', 'S3')]
        return restarts.obstacle(description, nodes, may_pause=False)
    site.sim.run_for(3)
    assert 'voters would be running' in str(obstacle())
    assert poll(site.sim, 15, lambda: not obstacle())


def stop(site: Site, *names: str) -> float:
    """Send SIGTERM, and return the seconds until all these processes have exited."""
    world = site.sim.world
    began = world.now
    for name in names:
        world.machines[name].process.stop()
    assert site.sim.run_for(60, lambda: not any(map(world.node, names)))
    return float(world.now - began)


@pytest.mark.parametrize('names', [
    ['S3'], pytest.param(['M1', 'S1'], marks=pytest.mark.release)], ids=' '.join)
def test_a_storage_lets_the_bypassed_one_catch_up_before_it_stops(names: list[str]) -> None:
    site = bypass(Site().start())
    site.sim.run_for(30)
    assert stop(site, *names) < LONGEST
    assert site.logged('asked to stop: waiting 40 s at most, because S2')
    assert site.rate(20) > 0


@pytest.mark.release
def test_a_stop_waits_only_so_long() -> None:
    site = bypass(Site().start())
    for other in 'S1', 'S3':
        site.sim.world.network.cut(other, 'S2')
    site.sim.run_for(3)
    assert LONGEST <= stop(site, 'S3') < LONGEST + 1
    assert site.logged('stopping although S2')
    site.sim.kill('M1', 'M2', 'M3')
    assert stop(site, 'S1') < NO_PRIMARY + 1


@pytest.mark.release
def test_nothing_waits_for_a_bypassed_storage_that_is_down() -> None:
    site = bypass(Site().start(), .5)
    site.sim.kill('S2')
    site.sim.run_for(20)
    neoctl = Simulated(site.sim)
    assert 'bypass of' not in neoctl('maintenance', 'S3')
    assert 'catch' not in neoctl.refused('may-stop', 'S3')
    assert stop(site, 'S3') < .1


@pytest.mark.release
def test_the_sick_storage_and_a_second_signal_wait_for_nothing() -> None:
    site = bypass(Site().start(), .5)
    site.sim.run_for(3)
    site.sim.world.machines['S3'].process.stop()
    site.sim.run_for(.5)
    assert site.sim.world.node('S3') and stop(site, 'S3') < .1
    assert stop(site, 'S2') < 1.1


# -- what else makes a machine slow ---------------------------------------------------------------
@pytest.mark.release
def test_without_the_policy_commits_do_not_wait_for_a_storage_that_is_out_of_date() -> None:
    site = Site().start()
    site.neoctl.ask(SetBypassSlow(False))
    site.sickness.slow_disk('S2', 7)
    site.sim.run_for(30)
    assert site.rate(60) > .85


def test_short_stalls_that_keep_returning_are_named_lastingly_and_bypassed() -> None:
    site = Site().start()
    site.sickness.flap(['M2', 'S2'], down=2.5, up=7.5)
    site.sim.run_for(30)
    for _ in range(10):
        assert 'S2: slow on m2' in site.check() and site.rate(3) > .9
    site.recovers()


@pytest.mark.release
def test_applications_that_cannot_reach_the_successor_get_another_primary() -> None:
    site = Site().start()
    for client in 'C1', 'C2':
        site.sim.world.network.cut('M2', client)
    site.sickness.stutter('M1')
    site.sim.run_for(70)
    assert 'slow: handing over to M2' in site.logged('handing over')[0]
    assert site.sim.primary().id != 'M2' and site.rate() > 0

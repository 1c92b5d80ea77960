"""Slow and flapping machines: what is reported, when one is bypassed, and when it returns."""
from collections.abc import Callable
from typing import Any

import pytest

from neo.cluster.monitoring import health, summary
from neo.cluster.monitoring.may_stop import why_not_stop
from neo.protocol.packets import SetBypassSlow, SetPolicy, SetPrimary
from neo.simulation.run import Run

from ..advice import advised
from ..advice.following import Simulated
from .clusters import letters, poll
from .sick_sites import Site

Fault = Callable[[Any], None]
M2 = 'M2', 'S2'
FAULTS: dict[str, tuple[Fault, str]] = {
    'fsync takes 0.3 s': (lambda sick: sick.slow_disk('S2', .3), 'slow on m2'),
    'fsync takes 2 s': (lambda sick: sick.slow_disk('S2', 2), 'slow on m2'),
    'fsync takes 7 s': (lambda sick: sick.slow_disk('S2', 7), ' on m2'),
    'swapping': (lambda sick: sick.stutter('S2'), 'cause is its process'),
    'packet loss': (lambda sick: sick.lose_packets(M2), 'cause is its network'),
    'flapping link': (lambda sick: sick.flap(M2), 'flapping on m2'),
}


@pytest.mark.parametrize('name', [
    pytest.param(name, marks=() if name == 'flapping link' else pytest.mark.release)
    for name in FAULTS])
def test_a_sick_machine_is_named_and_bypassed_until_it_is_cured(name: str) -> None:
    fault, words = FAULTS[name]
    site = Site().start()
    fault(site.sickness)
    site.sim.run_for(30)
    for _ in range(3):
        text = site.check()
        assert text.startswith('WARNING') and words in text and 'bypassed: it gets no' in text
        assert 'catching up' not in text
        assert site.rate() > .95
    assert len(site.logged('bypassing')) == 1 and not site.logged('handing over')
    site.recovers()


def bypassing(**options: Any) -> Site:
    site = Site(**options).start()
    site.sickness.slow_disk('S2', .5)
    assert site.becomes_bypassed('S2')
    site.sim.run_for(10)
    return site


@pytest.mark.release
def test_a_bypassed_storage_stays_close_behind_and_counts_as_absent() -> None:
    site = bypassing()
    tid = site.sim.primary().serving.transactions.last_told
    site.sim.run_for(10)
    assert min(site.sim.world.node('S2').cells.complete.values()) >= tid
    assert 'U' not in site.sim.primary().tables.in_force.letters('S2')
    description = site.describe()
    assert summary.may_lose(description) == {'storages': 0, 'machines': 0}
    assert 'would wait for a second copy' in why_not_stop(description, 'S3')
    assert why_not_stop(description, 'S2') is None
    assert not site.sim.primary().serving.replication.is_advancing()    # or no pack would start


@pytest.mark.release
def test_a_bypassed_storage_returns_at_once_if_another_copy_fails() -> None:
    site = bypassing()
    site.sim.kill('S3')
    assert site.sim.run_for(10, lambda: 'S2' in site.sim.world.in_force.readers())
    assert site.rate(30) > 0 and not site.errors
    assert 'not bypassed, because other copies are missing' in site.check()
    site.sim.restart('S3')
    site.recovers()


@pytest.mark.release
def test_each_relapse_doubles_the_time_until_it_returns() -> None:
    site = Site().start()
    for seconds in 15, 30, 60:
        site.sickness.slow_disk('S2', 2)
        assert site.becomes_bypassed('S2')
        site.sickness.cure()
        assert 'well for at least %d s' % seconds in site.check()
        site.sim.run_for(seconds)
        assert site.bypassed()
        assert site.sim.run_for(35, lambda: letters(site.sim) <= {'U', '.'})


@pytest.mark.release
def test_the_next_primary_continues_the_bypass() -> None:
    site = bypassing()
    site.sim.world.machines['M1'].process.stop()
    site.sim.run_for(3)
    assert site.sim.primary().id != 'M1'
    assert site.rate(60) > .95 and site.bypassed() == {'S2'}
    assert len(site.logged('bypassing')) == 1
    site.sim.restart('M1')
    site.recovers()


@pytest.mark.release
def test_the_policy_ends_a_bypass_and_survives_a_crash_of_all_nodes() -> None:
    site = bypassing()
    neoctl = Simulated(site.sim)
    neoctl(*advised(neoctl.advice(), 'run `neoctl set bypass-slow false`'))
    daemons = *site.sim.master_names, *site.sim.storage_names
    site.sim.kill(*daemons)
    site.sim.restart(*daemons)
    site.sim.run_for(60)
    assert letters(site.sim) <= {'U', '.'}
    assert 'It is not bypassed, because bypass-slow is false' in site.check()
    assert 'bypass-slow false' in neoctl('print', 'summary')
    site.neoctl.ask(SetBypassSlow(True))
    assert site.becomes_bypassed('S2')
    assert summary.summary(site.describe())['bypass_slow'] is True


@pytest.mark.release
def test_rebuild_after_replaces_the_copies_of_a_bypassed_storage() -> None:
    site = bypassing(storages=4, partitions=4)
    site.neoctl.ask(SetPolicy('rebuild-after', 20))
    status = summary.policies(site.describe())['rebuild-after']['status']
    assert status.startswith('S2 has been bypassed for 10 s; 3 partitions will be rebuilt')
    assert site.rate(40) > .95
    assert summary.may_lose(site.describe())['storages'] == 1 and site.bypassed() == {'S2'}
    site.recovers(90)


def stays_in_use(site: Site, why: str, seconds: float = 40) -> None:
    site.sim.run_for(seconds)
    assert why in site.check()
    assert not site.logged('bypassing') and not site.logged('handing over')


@pytest.mark.release
def test_nobody_is_bypassed_if_all_disks_are_slow() -> None:
    site = Site().start()
    for name in site.sim.storage_names:
        site.sickness.slow_disk(name, .5)
    stays_in_use(site, 'S1: slow on m1')
    assert 'S2: slow on m2' in site.check() and 'S3: slow on m3' in site.check()


@pytest.mark.release
def test_two_slow_machines_are_only_named() -> None:
    site = Site(storages=5, partitions=5, replicas=3).start()
    site.sickness.slow_disk('S2', 2)
    site.sickness.slow_disk('S3', 2)
    stays_in_use(site, 'because several machines are slow')


def test_with_two_copies_a_slow_machine_is_named_and_waited_for() -> None:
    site = Site(replicas=1).start()
    site.sickness.slow_disk('S2', .5)
    stays_in_use(site, 'because fewer than two other storages have its data', 20)
    assert letters(site.sim) == {'U', '.'}


def test_a_single_machine_is_named_even_if_it_seldom_commits() -> None:
    site = Site(masters=1, storages=1, replicas=0).start(is_loaded=False)
    site.sickness.slow_disk('S1', 2)
    site.sim.wait(site.sim.commit('C1', o0=1))
    for _ in range(6):
        stays_in_use(site, 'because fewer than two other storages have its data', 20)
    site.recovers(30)


@pytest.mark.release
def test_the_remaining_voters_must_keep_a_quorum() -> None:
    site = Site(masters=4).start()
    site.sim.kill('M3', 'M4')
    site.sickness.stutter('M2')
    site.sickness.stutter('S2')
    stays_in_use(site, 'because too few healthy voters would remain')


@pytest.mark.release
def test_a_disk_that_was_always_slow_is_only_named() -> None:
    site = Site()
    site.sickness.slow_disk('S2', .3)
    stays_in_use(site.start(), 'because it is not known to have been much faster')


def test_a_crash_can_follow_a_slow_fsync() -> None:
    site = Site().start()
    site.sickness.slow_disk('S2', .3)
    process = site.sim.world.machines['S2'].process
    assert site.sim.run_for(5, lambda: process.syncing is not None)
    process.doom = 'send', 1
    assert site.sim.run_for(1, lambda: process.dead)
    site.sim.restart('S2')
    site.recovers()


@pytest.mark.release
def test_a_storage_that_keeps_crashing_is_only_named() -> None:
    site = Site().start()
    for _ in range(3):
        site.sim.kill('S2')
        site.sim.run_for(2)
        site.sim.restart('S2')
        site.sim.run_for(8)
    stays_in_use(site, 'flapping on m2: it has lost its connection 3 times', 0)
    site.recovers(20)


def just_cured_of_flapping(masters: int) -> Site:
    site = Site(masters).start(is_loaded=False)
    site.sickness.flap(['S2'])
    assert site.becomes_bypassed('S2', 60)
    site.sickness.cure()
    return site


def test_short_bypasses_do_not_keep_causing_each_other() -> None:
    site = just_cured_of_flapping(masters=1)
    for _ in range(10):
        site.neoctl.ask(SetBypassSlow(False))
        site.sim.run_for(2)
        site.neoctl.ask(SetBypassSlow(True))
        site.sim.run_for(2)
    assert not site.bypassed()


def test_a_recovery_does_not_revive_the_flapping() -> None:
    site = just_cured_of_flapping(masters=1)
    assert poll(site.sim, 60, lambda: site.check().startswith('OK'))
    site.sim.kill('S1', 'S3')
    site.sim.run_for(5)
    site.sim.restart('S1', 'S3')
    assert not site.becomes_bypassed('S2', 15)


def test_a_former_primary_does_not_revive_the_flapping() -> None:
    site = just_cured_of_flapping(masters=3)
    site.sim.run_for(5)
    site.neoctl.ask(SetPrimary('M3', True))
    assert poll(site.sim, 60, lambda: site.check().startswith('OK'))
    site.sim.run_for(10)
    site.neoctl.ask(SetPrimary('M1', True))
    assert not site.becomes_bypassed('S2', 10)
    assert site.sim.primary().id == 'M1'


@pytest.mark.release
def test_planned_restarts_are_no_flapping() -> None:
    site = Site().start()
    for _ in range(4):
        site.sim.world.machines['S2'].process.stop()
        site.sim.run_for(2)
        site.sim.restart('S2')
        site.sim.run_for(5)
    stays_in_use(site, 'OK', 0)


@pytest.mark.release
@pytest.mark.parametrize('seconds', [4, 30])
def test_one_long_pause_is_no_sickness(seconds: float) -> None:
    site = Site().start()
    site.sim.freeze('S2')
    site.sim.run_for(seconds)
    site.sim.thaw('S2')
    stays_in_use(site, 'OK', 5)


@pytest.mark.release
def test_short_stalls_that_keep_returning_are_named_lastingly_and_bypassed() -> None:
    site = Site().start()
    # Probes can miss half a second of each stall, and the rest must exceed a fifth of the time.
    site.sickness.flap(M2, down=2.75, up=7.25)
    site.sim.run_for(30)
    for _ in range(10):
        assert 'S2: slow on m2' in site.check() and site.rate(3) > .9
    site.recovers()


# -- the primary --------------------------------------------------------------------------------
@pytest.mark.release
def test_a_primary_that_swaps_hands_over_and_is_still_named() -> None:
    site = Site().start()
    site.sickness.stutter('M1')
    site.sim.run_for(30)
    assert site.sim.primary().id != 'M1' and site.rate(30) > .95
    assert 'M1: slow on m1' in site.check() and 'cause is its process' in site.check()
    assert not site.logged('bypassing') and len(site.logged('handing over')) == 1
    site.recovers()


@pytest.mark.release
def test_a_primary_that_loses_packets_hands_over_and_its_storage_is_bypassed() -> None:
    site = Site().start()
    site.sickness.lose_packets(['M1', 'S1'])
    site.sim.run_for(30)
    assert site.sim.primary().id != 'M1' and site.rate(30) > .95
    assert len(site.logged('bypassing')) == 1 and site.bypassed() == {'S1'}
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


@pytest.mark.release
def test_the_role_does_not_bounce_if_each_primary_becomes_slow() -> None:
    site = Site().start(is_loaded=False)
    primaries = []
    for _ in range(4):
        primaries.append(site.sim.primary().id)
        site.sickness.stutter(primaries[-1])
        site.sim.run_for(40)
        site.sickness.cure()
        site.sim.run_for(600 * (len(primaries) > 1) + 30)
    assert primaries[1] == primaries[2] != primaries[0]         # too soon
    assert len({primaries[0], primaries[2], primaries[3]}) == 3
    assert site.sim.primary().id == primaries[3]                # the others have had their turn


@pytest.mark.release
@pytest.mark.parametrize('why', ['policy', 'everywhere', 'alone'])
def test_a_slow_primary_stays_if_no_other_may_do_better(why: str) -> None:
    site = Site(masters=1 if why == 'alone' else 3).start()
    if why == 'policy':
        site.neoctl.ask(SetBypassSlow(False))
    for number in '123' if why == 'everywhere' else '1':
        site.sickness.lose_packets(['M' + number, 'S' + number])
    stays_in_use(site, 'It remains the primary', 60)
    assert health.check(site.describe())[1].startswith('M1: slow on m1')


@pytest.mark.release
@pytest.mark.parametrize('seed', [
    pytest.param(seed, marks=() if seed == 20 else pytest.mark.release)
    for seed in (6, 13, 19, 20, 32, 33, 34)])
def test_random_runs_with_sick_machines(seed: int) -> None:
    result = Run(seed, aimed=False, sick=True, plot='none')()
    assert not result.violations

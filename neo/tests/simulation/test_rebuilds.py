"""`rebuild-after`."""
from contextlib import closing
from typing import Any

import pytest

from neo.cluster.monitoring import health
from neo.protocol.packets import (AddStorages, DropStorage, Retire,
                                  SetMaintenance, SetPolicy, SetReplicas, Tweak)
from neo.simulation.two_sites import START, TwoSites

from ..advice import advised
from ..advice.following import Simulated
from .clusters import content, cut_off, disk, plant
from .rebuild_site import MASTERS, PERIOD, Site, rebuilt
from .test_following import write
from .test_reachability import CLIENTS, cut


def test_copies_are_rebuilt_as_announced_and_go_when_the_storage_returns() -> None:
    site = Site()
    site.lose('S2')
    report = site.report()
    assert report['status'] == ('S2 has been away for 1 s; 4 partitions will be rebuilt on S1, S3'
                                ' at ' + report['status'][-23:])
    assert report['figures']['rebuild_due_seconds'] == {'S2': PERIOD - 1}
    site.run_for(PERIOD - 2)
    assert not site.table.rebuild.stand_ins
    site.until_redundant()
    assert site.table.letters('S2').count('O') == 4
    assert site.report()['status'].endswith('; 4 partitions rebuilt on S1, S3')
    assert site.health() == (health.WARNING, 'S2 is down')
    site.commit()
    site.sim.restart('S2')
    assert site.run_for(5, lambda: site.sim.world.node('S2').cells.complete)
    assert min(site.sim.world.node('S2').cells.complete.values()) >= site.tids[-1]
    site.assert_is_as_before()


def test_unfinished_copies_are_cancelled() -> None:
    site = Site(autostart=2)
    site.ask(AddStorages(()))
    cut_off(site.sim, 'S3')
    site.lose('S2')
    site.until(lambda: site.table.letters('S3') == 'OOOOOO')
    site.sim.restart('S2')
    site.assert_is_as_before()


def test_a_storage_that_flaps_is_rebuilt() -> None:
    site = Site()
    site.lose('S2')
    site.commit()
    cut_off(site.sim, 'S2')
    for _ in range(3):
        site.run_for(PERIOD / 3)
        site.sim.restart('S2')
        site.run_for(1)
        site.lose('S2')
    assert site.table.rebuild.stand_ins


def test_each_absence_has_the_whole_period() -> None:
    site = Site()
    for _ in range(2):
        site.lose('S2')
        site.run_for(PERIOD - 5)
        assert not site.table.rebuild.stand_ins
        site.sim.restart('S2')
        site.run_for(3)


def test_the_target_is_lost_too() -> None:
    site = Site(5, partitions=1)
    site.lose('S2')
    site.until(lambda: site.table.rebuild.stand_ins)
    site.lose('S3')
    site.until(lambda: site.table.readable == [('S1', 'S4')])
    site.sim.restart('S2')
    site.until(lambda: site.table.storages() == ('S1', 'S2', 'S3'))     # S3 is absent
    site.sim.restart('S3')
    site.assert_is_as_before()


def test_a_full_target_is_replaced() -> None:
    site = Site(4, partitions=1)
    site.limit_space('S3', 1 << 20)
    site.lose('S2')
    site.until(lambda: site.table.rebuild.stand_ins)
    disk(site.sim, 'S3').full = True
    site.run_for(PERIOD - 1)
    assert 'S3 has been full for' in site.report()['status']
    site.until(lambda: site.table.readable == [('S1', 'S4')])


def test_a_storage_that_no_client_reaches_counts_as_away() -> None:
    site = Site(clients=3)
    cut(site.sim, CLIENTS, 'S2')
    for client in CLIENTS:
        site.sim.commit(client, o0=1, o1=1, o2=1)
    site.until(lambda: site.table.rebuild.stand_ins, 3 * PERIOD)
    site.until_redundant()
    assert site.report()['status'].startswith('S2 has been unreachable for')
    site.sim.world.heal()
    site.run_for(60)
    site.assert_is_as_before()


@pytest.mark.parametrize('labels, target', [
    ('a/1 b/1 a/1 a/2 c/1', 'S5'), ('a/1 b/1 a/1 a/2', 'S4'), ('a/1 b/1 a/1 b/1', 'S4')])
def test_failure_domains_decide(labels: str, target: str) -> None:
    site = Site(len(labels.split()), labels=labels, autostart=2)
    site.ask(AddStorages(()))
    site.lose('S2')
    site.until_redundant()
    assert set(site.table.readable) == {('S1', target)}


def test_no_second_copy_on_a_machine_but_on_one_that_is_added_later() -> None:
    site = Site(4, labels='a b a c', autostart=2)
    site.ask(AddStorages(('S3',)))
    site.lose('S2')
    site.run_for(2 * PERIOD)
    report = site.report()
    assert report['problem'] == ('the copies of S2 cannot be rebuilt: every available machine'
                                 ' already has a copy')
    assert 'S4 waits for `neoctl add S4`' in report['status']
    assert report['figures']['rebuild_blocked_partitions'] == 6
    Simulated(site.sim)(*advised(report['status'], '%s waits for `neoctl add %s`'))
    site.until_redundant()
    assert not site.report()['problem']


def test_free_space_decides() -> None:
    site = Site(autostart=2)
    site.ask(AddStorages(()))
    site.limit_space('S1', 1 << 20)
    used = disk(site.sim, 'S1').engine.used()
    site.limit_space('S3', used * 2 // 3)
    site.lose('S2')
    site.run_for(2 * PERIOD)
    assert site.table.letters('S3') == 'UUU...'
    assert site.report()['problem'].endswith('the other storages lack the free space')
    site.limit_space('S3', 2 * used)
    site.until_redundant()


def test_nothing_is_rebuilt_while_most_storages_are_away() -> None:
    site = Site(5, partitions=1, **MASTERS)
    site.lose('S2', 'S4', 'S5')
    site.run_for(2 * PERIOD)
    assert not site.table.rebuild.stand_ins
    assert site.report()['problem'].endswith('while most storages are away')
    site.sim.restart('S5')
    site.until_redundant()


def test_two_replaced_disks_of_three_are_used() -> None:
    site = Site(replicas=2, **MASTERS)
    site.swap('S1')
    site.swap('S3')
    status = site.report()['status']    # commits wait for one of them, but not for both
    assert 'S4 is taking the place of S1' in status and 'will take its place' in status
    site.assert_is_as_before(S1='S4', S3='S5')


def test_two_unmounted_disks_of_three_may_return_during_their_replacement() -> None:
    site = Site(replicas=2, **MASTERS)
    site.swap('S1')
    site.swap('S3')
    for name in 'S1', 'S3':
        cut_off(site.sim, name)
    site.until(lambda: len(site.table.rebuild.replacements) == 2)
    for name in 'S1', 'S3':
        site.swap(name, back=True)
    for name in 'S1', 'S3':
        cut(site.sim, site.sim.storage_names, name, undo=True)
    site.assert_is_as_before()


def test_without_replicas_there_is_nothing_to_rebuild() -> None:
    site = Site(replicas=0, partitions=2)
    site.lose('S3')
    site.run_for(2 * PERIOD)
    assert site.table.rows == site.placement
    assert site.report()['status'].endswith('it has no copies to rebuild')
    site.swap('S3')
    site.assert_is_as_before()


@pytest.mark.parametrize('offset', [0, 1e6, -1e6])
def test_times_survive_a_failover_whatever_the_clocks(offset: float) -> None:
    site = Site(**MASTERS)
    primary = site.sim.primary().name
    for name in set(site.sim.master_names) - {primary}:
        site.sim.world.machines[name].clock_offset = offset
        site.lose(name)
        site.sim.restart(name)
        site.run_for(3)
    site.ask(SetMaintenance('S3', PERIOD))
    site.lose('S2')
    lost = site.sim.world.now - 1
    site.run_for(PERIOD / 2)
    site.lose(primary)
    site.until(lambda: not site.table.maintenance)
    assert PERIOD - 1 < site.sim.world.now - lost < PERIOD + 6
    site.until(lambda: site.table.rebuild.stand_ins, 1)


def test_a_standby_rebuilds_by_the_policy_of_its_upstream() -> None:
    sites = TwoSites(1, storages=3, replicas=1, partitions=3, masters=1, stateful=())
    with closing(sites):
        sites.a.order(SetPolicy('rebuild-after', 2))
        write(sites.a, 1)
        sites.b.order(START)
        sites.run_for(2)
        sites.b.sim.kill('S2b')
        write(sites.a, 3)
        tables = sites.b.sim.primary().tables
        assert sites.run_for(10, lambda: set(tables.in_force.readable) == {('S1', 'S3')})
        assert tables.in_force.follows and not sites.b.world.violations


# -- the operator wins --------------------------------------------------------------------------
def test_after_a_drop_the_rebuilt_copies_are_permanent() -> None:
    site = rebuilt()
    site.ask(DropStorage('S2'))
    site.until(lambda: not any(site.table.rebuild), 1)
    assert site.health()[0] == health.OK


@pytest.mark.parametrize('order', [Tweak(('S4',), False), SetPolicy('rebuild-after', None),
                                   SetReplicas(2)])
def test_a_command_keeps_the_rebuilt_copies(order: Any) -> None:
    site = rebuilt(4)
    site.ask(order)
    site.run_for(5)
    site.sim.restart('S2')
    site.run_for(2 * PERIOD)
    assert {len(ids) for ids in site.table.readable if 'S2' in ids} == {3}


def test_a_drained_storage_gets_no_copies_and_need_not_wait_for_the_absent_one() -> None:
    site = Site(4, is_alone=False)
    site.lose('S2')
    site.ask(Retire(('S1',), False, True))
    site.until(lambda: set(site.table.readable) == {('S3', 'S4')})
    site.run_for(PERIOD)
    assert site.table.storages() == ('S2', 'S3', 'S4')


# -- the only intact copy -----------------------------------------------------------------------
def test_a_record_is_repaired_from_the_storage_that_returns() -> None:
    site = Site(partitions=1)
    expected = content(site.sim, 'S2')
    site.lose('S2')
    disk(site.sim, 'S1').break_record(site.tids[1], 2)
    site.until(lambda: site.table.letters('S3') == 'U', 3 * PERIOD)
    site.sim.restart('S2')
    site.run_for(60)
    site.assert_is_as_before()
    assert content(site.sim, 'S1') == content(site.sim, 'S2') == expected


def test_a_record_is_repaired_from_a_rebuilt_copy_before_that_goes() -> None:
    site = Site(partitions=1)
    site.lose('S2')
    site.until_redundant()
    for name in 'S1', 'S2':
        disk(site.sim, name).break_record(site.tids[1], 2)
    site.sim.restart('S2')
    site.assert_is_as_before()
    assert not disk(site.sim, 'S1').is_broken(site.tids[1], 2)


def test_a_majority_that_lacks_a_record_does_not_erase_it() -> None:
    site = Site(4, 2, partitions=1)
    expected = content(site.sim, 'S2')
    site.lose('S2')
    site.until_redundant()
    for name in 'S1', 'S3', 'S4':
        plant(site.sim, name, 2, site.tids[1], partitions=1)
    site.sim.restart('S2')
    site.run_for(60)
    assert content(site.sim, 'S2') == expected and site.table.disputes


def test_no_copy_is_discarded_before_a_rebuilt_one_goes() -> None:
    site = Site(4, 2, partitions=1)
    expected = content(site.sim, 'S2')
    site.lose('S2')
    site.until_redundant()
    for name, oid in ('S2', 2), ('S3', 3):
        plant(site.sim, name, oid, site.tids[oid - 2], partitions=1)
    site.sim.restart('S2')
    assert not site.run_for(60, lambda: site.table.corrupted)
    site.assert_is_as_before()
    assert all(content(site.sim, name) == expected for name in ('S1', 'S2', 'S3'))


def test_the_oracle_notices_a_removal() -> None:
    site = Site(partitions=1)
    site.lose('S2')
    site.until_redundant()
    for name in 'S1', 'S2':
        disk(site.sim, name).break_record(site.tids[1], 2)
    rows = [{id: state for id, state in site.table.rows[0].items() if id != 'S3'}]
    site.sim.primary().tables.write(site.table.next(rows))
    site.run_for(1)
    assert all(text in str(site.sim.world.violations)
               for text in ('without a command', 'the last intact copy of object 2'))

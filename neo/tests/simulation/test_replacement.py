"""The replacement of absent storages, and `neoctl maintenance`."""
from typing import Any

import pytest

from neo.cluster.monitoring import health, summary
from neo.commands.summary import summary_lines
from neo.protocol.packets import (DescribeCluster, DropStorage, ForceStart, SetMaintenance,
                                  SetPolicy, Truncate)

from .clusters import content, disk, plant
from .rebuild_site import MASTERS, PERIOD, Site
from .test_check_every import pack


# -- replacement --------------------------------------------------------------------------------
@pytest.mark.parametrize('storages', [2, 3])
def test_an_empty_disk_takes_the_place_again_and_again(storages: int) -> None:
    site = Site(storages)
    for new in 'S%d' % (storages + 1), 'S%d' % (storages + 2):
        site.swap('S2')
        assert '%s, which has the same name and machine, will take its place at' % new in (
            site.report()['status'])
        description = site.ask(DescribeCluster())
        said = '\n'.join([*health.advice(description), *summary_lines(description)])
        assert ', 1 pending' in said and 'neoctl add' not in said
        site.assert_is_as_before(S2=new)
        assert summary.summary(site.ask(DescribeCluster()))['storages'] == storages


def test_a_disk_that_comes_after_the_rebuild_and_a_restart_restores_the_placement() -> None:
    site = Site(labels='a b c', **MASTERS)
    site.lose('S2')
    site.until_redundant()
    site.sim.kill()
    site.swaps.swap('S2')
    site.sim.restart()
    site.assert_is_as_before(S2='S4')


@pytest.mark.parametrize('is_filled', [False, True])
def test_the_old_disk_is_mounted_again(is_filled: bool) -> None:
    site = Site(2)
    expected = content(site.sim, 'S2')
    site.swap('S2')
    if is_filled:                       # but for one record, which only the old disk has
        disk(site.sim, 'S1').break_record(site.tids[1], 2)
        site.until(lambda: site.table.letters('S3') == 'UUUUUU', 3 * PERIOD)
        site.run_for(60)
        assert 'S2 may have intact copies' in site.report()['problem']
    else:
        site.until(lambda: 'S3' in site.table.storages())
    assert site.table.letters('S2') == 'OOOOOO'
    site.swap('S2', back=True)
    site.run_for(60)
    site.assert_is_as_before()
    assert content(site.sim, 'S1') == content(site.sim, 'S2') == expected


def test_a_replaced_database_is_not_erased_and_can_take_its_place_back() -> None:
    site = Site(2)
    expected = content(site.sim, 'S2')
    site.swap('S2')
    site.assert_is_as_before(S2='S3')
    site.swap('S2', back=True)
    disk(site.sim, 'S1').break_record(site.tids[1], 2)
    site.run_for(PERIOD / 2)
    assert content(site.sim, 'S2') == expected
    site.run_for(120)
    site.assert_is_as_before()
    assert content(site.sim, 'S1') == expected


def returned(site: Site) -> Site:
    """Have the database of S2 replaced, and mount it again after a commit."""
    site.swap('S2')
    site.until(lambda: site.table.storages() == ('S1', 'S3'))
    site.tids.append(site.commit())
    site.swap('S2', back=True)
    return site


def test_a_replaced_database_keeps_a_record_that_the_source_has_lost() -> None:
    site = Site(2, partitions=1)
    expected = content(site.sim, 'S2')
    plant(site.sim, 'S1', 2, site.tids[1], partitions=1)
    returned(site).lose('S2')
    site.sim.restart('S2')
    site.until(lambda: site.table.letters('S2') == 'U', 3 * PERIOD)
    site.run_for(10)
    assert set(content(site.sim, 'S2')) == {*expected, *content(site.sim, 'S1')}
    assert site.table.disputes


@pytest.mark.parametrize('packed, truncated', [(0, None), (3, None), (None, 0), (0, 1)])
def test_a_replaced_database_catches_up_with_packs_and_truncations(
        packed: int | None, truncated: int | None) -> None:
    site = returned(Site(2, partitions=1))
    if packed is not None:
        site.sim.wait(pack(site.sim, site.tids[packed]))
    if truncated is not None:
        site.ask(Truncate(site.tids[truncated]))
        site.run_for(3)
    site.commit()
    site.until(lambda: site.table.rows == site.placement, 3 * PERIOD)
    assert content(site.sim, 'S2') == content(site.sim, 'S1') and not site.sim.judge()


def test_a_storage_that_had_only_rebuilt_copies_is_replaced_too() -> None:
    site = Site(partitions=1)
    site.lose('S2')
    site.until_redundant()
    site.swap('S3')
    site.run_for(PERIOD / 2)
    site.sim.restart('S2')
    site.assert_is_as_before()
    assert site.sim.primary().members.added() == ['S1', 'S2', 'S4']


def test_old_and_new_database_both_run() -> None:
    site = Site(autostart=2, labels='a b b', is_alone=False)
    machines = site.sim.world.machines
    site.lose('S2', 'S3')
    node = machines['S3'].make_node
    machines['S3'].make_node = lambda machine, rnd: named(node(machine, rnd), 'S2')
    site.sim.restart('S3')
    site.until(lambda: 'S3' in site.table.storages())
    site.sim.restart('S2')
    site.until(lambda: site.table.rows == site.placement)
    site.run_for(1)
    assert site.sim.world.exits[-1] == ('S3', 0, 'it was dropped from the cluster')


def named(node: Any, name: str) -> Any:
    node.name = name
    return node


@pytest.mark.parametrize('names, labels', [
    ('one two other', 'a b b'), ('one two two', 'a b c'), ('one  ', 'a b b'),
    ('one two two two', 'a b b b')])
def test_no_replacement_without_a_unique_match(names: str, labels: str) -> None:
    site = Site(len(labels.split()), labels=labels, autostart=2)
    for machine, name in zip([site.sim.world.machines[it] for it in site.sim.storage_names],
                             names.split(' ')):
        machine.make_node = lambda machine, rnd, make=machine.make_node, name=name: named(
            make(machine, rnd), name)
        site.lose(machine.name)
        site.sim.restart(machine.name)
        site.run_for(5)
    site.lose('S2')
    site.run_for(2 * PERIOD)
    assert site.table.storages() == ('S1', 'S2')
    assert 'S3 waits for `neoctl add S3`' in site.report()['status']


def test_a_newcomer_that_was_dropped_stays_out() -> None:
    site = Site(2, is_alone=False)
    site.swap('S2')
    site.until(lambda: 'S3' in site.table.storages())
    site.ask(DropStorage('S3'))
    site.run_for(1)
    site.sim.restart('S2')
    site.run_for(2 * PERIOD)
    assert site.table.storages() == ('S1', 'S2') and 'S3' in site.sim.primary().members.storages


def test_a_storage_that_a_forced_start_left_out_is_replaced() -> None:
    site = Site(2)
    site.sim.kill('M1', 'S1', 'S2')
    site.sim.restart('M1', 'S1')
    site.run_for(5)
    site.ask(ForceStart())
    site.swap('S2')
    site.assert_is_as_before(S2='S3')


def test_three_copies_return_at_once_after_a_forced_start() -> None:
    site = Site(3, replicas=2)
    site.sim.kill('M1', 'S1', 'S2', 'S3')
    site.sim.restart('M1', 'S1')
    site.run_for(2)
    site.ask(ForceStart())
    site.swap('S2')
    site.swap('S3')
    site.until(lambda: all(len(ids) == 3 for ids in site.table.readable), PERIOD / 4)


# -- maintenance --------------------------------------------------------------------------------
def test_maintenance_holds_back_rebuilds_and_warnings_until_it_expires() -> None:
    site = Site(**MASTERS)
    site.lose('S2')
    assert site.ask(SetMaintenance('s2', 100)).message.startswith(
        'S2 is in maintenance for 100 seconds')
    site.sim.kill()
    site.sim.restart(*set(site.sim.world.permanent()) - {'S2'})
    site.run_for(3 * PERIOD)
    assert site.health() == (health.OK, 'storages running: 2; in maintenance: S2')
    (entry,) = summary.maintenance(site.ask(DescribeCluster()))
    assert entry['id'] == 'S2' and 40 <= entry['seconds'] < 50
    assert 'is in maintenance; 4 partitions will be rebuilt' in site.report()['status']
    site.run_for(30)
    assert not site.table.rebuild.stand_ins
    site.until_redundant()
    assert site.health() == (health.WARNING, 'S2 is down')


def test_maintenance_ends_by_command_and_holds_back_a_replacement() -> None:
    site = Site(2)
    site.ask(SetMaintenance('S2', 3600))
    site.swap('S2')
    site.run_for(2 * PERIOD)
    assert site.table.storages() == ('S1', 'S2')
    assert site.ask(SetMaintenance('S2', 0)).message == 'S2 is no longer in maintenance'
    assert site.ask(SetMaintenance('S1', 0)).message.startswith('there is nothing to change')
    site.assert_is_as_before(S2='S3')


def test_maintenance_does_not_hide_that_commits_fail() -> None:
    site = Site(2)
    for id in 'S1', 'S2':
        site.ask(SetMaintenance(id, 3600))
    site.lose('S2')
    assert site.health()[0] == health.OK
    disk(site.sim, 'S1').engine.capacity = 0
    done = site.sim.commit('C1', o1=1)
    site.run_for(10)
    assert not done.done or done.error
    assert 'S1: disk full' in site.health()[1] and 'S2' not in site.health()[1]


def test_what_maintenance_can_name() -> None:
    site = Site(labels='east/one east/two eastern/three', **MASTERS)
    site.ask(SetPolicy('rebuild-after', None))
    site.lose('S2', 'M3')
    for target, ids in ('east', 'S1 S2'), ('east/two', 'S2'), ('three', 'S3'), ('m3', 'M3'), (
            'M3', 'M3'):
        site.ask(SetMaintenance(target, 60))
        assert [it.node for it in site.table.maintenance] == ids.split()
        site.ask(SetMaintenance(target, 0))
    assert 'no storage, master, machine or zone A1' in site.neoctl.refused(SetMaintenance('A1', 9))
    assert '30 days at most' in site.neoctl.refused(SetMaintenance('S1', 1 << 40))


def test_a_replaced_storage_is_not_reported_as_down_after_a_failover() -> None:
    """The admin node joins the successor while that still has a table from before."""
    site = Site(**MASTERS)
    site.sim.kill()
    site.sim.restart()
    site.until_redundant()
    site.swap('S2')
    site.until(lambda: 'S2' not in site.table.storages() and not any(site.table.rebuild))
    site.lose(site.sim.primary().name)
    site.until_redundant()
    site.run_for(5)
    assert 'S2' not in [node.id for node in site.ask(DescribeCluster()).nodes]

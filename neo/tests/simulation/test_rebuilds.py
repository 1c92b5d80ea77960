"""`rebuild-after`, `neoctl maintenance`, and the replacement of absent storages."""
from contextlib import closing
from random import Random
from typing import Any

import pytest

from neo.cluster import health, summary
from neo.cluster.disks import low_space
from neo.protocol.packets import (AddStorages, DescribeCluster, DropStorage, ForceStart, Retire,
                                  SetMaintenance, SetPolicy, SetReplicas, Truncate, Tweak)
from neo.protocol.types import Member
from neo.protocol.versions import NEO_2_0, NEO_2_1
from neo.simulation.rebuilds import Rebuilds
from neo.simulation.simulation import Simulation
from neo.simulation.two_sites import START, TwoSites

from .clusters import FEW, Neoctl, content, cut_off, disk, plant
from .test_check_every import pack
from .test_following import write
from .test_reachability import CLIENTS, cut

PERIOD = 20
MASTERS: dict[str, Any] = {'masters': 3, 'stateful': ('M1', 'M2', 'M3')}


class Site:
    """A cluster with some history, which the oracle of random runs watches."""

    def __init__(self, storages: int = 3, replicas: int = 1, labels: str = '',
                 is_alone: bool = True, **options: Any) -> None:
        sim = self.sim = Simulation(storages=storages, replicas=replicas, amounts=FEW,
                                    **{'partitions': 6} | options)
        self.swaps = Rebuilds(sim, Random(1), PERIOD, is_alone).swaps
        for name, label in zip(sim.storage_names, labels.split()):
            sim.world.machines[name].topology = label
        self.neoctl = Neoctl(sim.start())
        self.ask, self.run_for = self.neoctl.ask, sim.run_for
        self.tids = [self.commit() for _ in range(3)]
        sim.run_for(2)
        self.placement = self.table.rows

    @property
    def table(self) -> Any:
        return self.sim.primary().tables.in_force

    def commit(self) -> int:
        done = self.sim.commit('C1', **{'o%d' % oid: 1 for oid in range(6)})
        self.sim.wait(done)
        return int(done.tid)

    def until(self, condition: Any, seconds: float = PERIOD + 15) -> None:
        assert self.run_for(seconds, lambda: self.sim.running() and condition()), self.table

    def until_redundant(self) -> None:
        self.until(lambda: not self.sim.primary().tables.pending and all(
            sum(id in self.sim.primary().members.storages for id in ids) > self.table.replicas
            for ids in self.table.readable))

    def lose(self, *names: str) -> None:
        self.sim.kill(*names)
        self.run_for(1)

    def swap(self, name: str, back: bool = False) -> None:
        self.lose(name)
        self.swaps.swap(name, back)
        self.sim.restart(name)
        self.run_for(1)

    def report(self) -> Any:
        return summary.policies(self.ask(DescribeCluster()))['rebuild-after']

    def health(self) -> tuple[int, str]:
        return health.check(self.ask(DescribeCluster()))

    def assert_is_as_before(self, **names: str) -> None:
        """The placement is the first one, except that storages have other `names`."""
        rows = [{names.get(id, id): state for id, state in row.items()} for row in self.placement]
        self.until(lambda: self.table.rows == rows and not any(self.table.rebuild))
        self.run_for(70)
        assert self.health()[0] == health.OK and not self.report()['status']
        assert not self.sim.judge()

    def limit_space(self, name: str, free: int) -> None:
        """Restart a storage on a disk with room for so many bytes above the warning level."""
        disk(self.sim, name).engine.capacity = low_space(0) + free
        self.lose(name)
        self.sim.restart(name)
        self.run_for(5)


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
    site.ask(AddStorages(('S4',)))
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
def rebuilt(storages: int = 3, **options: Any) -> Site:
    site = Site(storages, is_alone=False, **options)
    site.lose('S2')
    site.until_redundant()
    return site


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


# -- replacement --------------------------------------------------------------------------------
@pytest.mark.parametrize('storages', [2, 3])
def test_an_empty_disk_takes_the_place_again_and_again(storages: int) -> None:
    site = Site(storages)
    for new in 'S%d' % (storages + 1), 'S%d' % (storages + 2):
        site.swap('S2')
        assert '%s, which has the same name and machine, will take its place at' % new in (
            site.report()['status'])
        assert not any('neoctl add' in it for it in health.advice(site.ask(DescribeCluster())))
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


# -- maintenance --------------------------------------------------------------------------------
def test_maintenance_holds_back_rebuilds_and_warnings_until_it_expires() -> None:
    site = Site(**MASTERS)
    site.lose('S2')
    assert site.ask(SetMaintenance('s2', 100)).message.startswith('S2 is in maintenance for 100s')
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
    assert '30d at most' in site.neoctl.refused(SetMaintenance('S1', 1 << 40))


def test_maintenance_prevents_a_downgrade_until_it_ends() -> None:
    site = Site(**MASTERS)
    site.ask(SetPolicy('rebuild-after', None))
    for seconds, fields in (60, len(Member._fields)), (0, 5):
        site.ask(SetMaintenance('S2', seconds))
        site.run_for(2)
        assert ('maintenance' in site.sim.world.node('S1').state.going_back) == bool(seconds)
        stored = [*disk(site.sim, 'S1').engine.get('members'),
                  *site.sim.world.machines['M2'].store.load()['members']]
        assert set(map(len, stored)) == {fields}


def test_an_older_release_may_return_during_maintenance_but_prevents_another() -> None:
    site = Site()
    site.ask(SetPolicy('rebuild-after', None))
    site.ask(SetMaintenance('S2', 60))
    site.lose('S2')
    while (process := site.sim.world.machines['S2'].process) is None or (
            process.machine.versions[-1] != NEO_2_1):       # a start may upgrade it
        site.sim.kill('S2')
        site.sim.world.machines['S2'].versions = NEO_2_0, NEO_2_1
        site.sim.restart('S2')
    site.until_redundant()
    assert 'upgrade S2 first' in site.neoctl.refused(SetMaintenance('S1', 60))
    site.ask(SetMaintenance('S2', 0))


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

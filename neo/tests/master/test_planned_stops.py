"""Planned work that needs a bypassed storage comes before its bypass
(docs/design/slow-machines.md, "Planned stops")."""
import pytest

from neo.master.serving.reachability.planned_stops import ANNOUNCED_FOR, RETURNS_WITHIN
from neo.protocol import packets
from neo.protocol.packets import AskBeforeStop, PrepareStop, SetMaintenance
from neo.protocol.types import CellState, Maintenance
from neo.protocol.versions import NEO_2_6

from .conversation import Party
from .machines import Machines


def work_beside_s1(site: Machines) -> str:
    return site.serving.planned_stops.work_beside(['S1'])


def place(site: Machines, *partitions: str) -> None:
    """Keep two copies of each partition, on the storages that its argument names."""
    site.order(packets.SetReplicas(1))
    rows = [dict.fromkeys(ids.split(), CellState.UP_TO_DATE) for ids in partitions]
    site.tables.write(site.table.next(rows=rows))
    site.talk.act()
    site.answer_all()


def obstacle(site: Machines, *ids: str) -> str:
    return site.order(PrepareStop(ids)).obstacle


# -- what ends a bypass ---------------------------------------------------------------------------
def test_maintenance_of_another_machine_ends_a_bypass_and_says_so() -> None:
    site = Machines()
    site.bypass_s1()
    assert 'The bypass of S1 ends' in site.order(SetMaintenance('db2', 60)).message
    site.run(2)
    assert not site.bypassed and site.table.letters('S1') == 'UU'


def test_maintenance_of_the_sick_machine_ends_nothing() -> None:
    site = Machines('db1', 'db1')
    site.bypass_s1()
    assert 'bypass' not in site.order(SetMaintenance('db1', 60)).message
    site.run(1)
    assert site.bypassed == {'S1'}


@pytest.mark.parametrize('machine', ['db1', 'db3'])
def test_work_counts_only_if_it_takes_the_other_copy_of_a_partition(machine: str) -> None:
    site = Machines('db1', 'db2', machine)
    place(site, 'S1 S3', 'S2 S3')
    site.order(SetMaintenance('S3', 60))
    assert work_beside_s1(site) == 'S3 is in maintenance'
    place(site, 'S1 S2', 'S2 S3')
    assert not work_beside_s1(site)


def test_maintenance_of_a_zone_includes_other_machines_than_the_sick_one() -> None:
    site = Machines('east/db1', 'east/db2')
    site.bypass_s1()
    assert 'The bypass of S1' in site.order(SetMaintenance('east', 60)).message


def test_maintenance_does_not_warn_of_a_bypass_in_other_partitions() -> None:
    site = Machines('db1', 'db2', 'db3')
    place(site, 'S1 S2', 'S2 S3')
    site.make_slow('S1')
    site.run(1)
    site.reconnect(0)
    site.run(1)
    assert 'bypass' not in site.order(SetMaintenance('db3', 60)).message
    assert site.bypassed == {'S1'}


def test_a_bypass_lasts_through_maintenance_that_leaves_a_readable_copy() -> None:
    site = Machines('db1', 'db2', 'db3')
    site.bypass_s1()
    assert 'S1 is still bypassed, so' in site.order(SetMaintenance('db2', 60)).message
    site.run(2)
    assert site.bypassed == {'S1'}
    site.restart_behind(1)
    site.run(2)
    assert site.bypassed == {'S1'} and site.table.letters('S2') == 'OO'
    site.order(SetMaintenance('db2', 0))        # its copies are not expected to be missing any more
    site.run(2)
    assert not site.bypassed


@pytest.mark.parametrize('machines, target', [('db1 db2 db3 db4', 'db2'), ('db1 db2 db3', 'db1')])
def test_maintenance_that_leaves_two_readable_copies_warns_of_nothing(machines: str,
                                                                      target: str) -> None:
    site = Machines(*machines.split())
    site.bypass_s1()
    assert 'bypass' not in site.order(SetMaintenance(target, 60)).message


def test_a_bypass_begins_during_maintenance_that_leaves_a_readable_copy() -> None:
    site = Machines('db1', 'db2', 'db3')
    site.order(SetMaintenance('db2', 60))
    site.bypass_s1()
    assert 'S1 is still bypassed, so' in site.order(SetMaintenance('db2', 60)).message


def test_no_bypass_begins_until_a_copy_that_was_stopped_for_maintenance_has_caught_up() -> None:
    site = Machines('db1', 'db2', 'db3')
    site.order(SetMaintenance('db2', 60))
    site.restart_behind(1)
    site.make_slow('S1')
    site.run(2)
    assert not site.bypassed
    site.resume()
    site.run(2)
    assert site.bypassed == {'S1'}


def test_a_bypass_begins_while_a_storage_of_other_partitions_is_stopped_for_maintenance() -> None:
    site = Machines('db1', 'db2', 'db3')
    place(site, 'S1 S2', 'S2 S3')
    site.order(SetMaintenance('db3', 60))
    site.restart_behind(2)
    site.make_slow('S1')
    site.run(2)
    assert site.bypassed == {'S1'}


@pytest.mark.parametrize('has_stopped', [False, True])
def test_further_maintenance_ends_the_bypass_if_no_copy_would_remain(has_stopped: bool) -> None:
    site = Machines('db1', 'db2', 'db3')
    site.bypass_s1()
    site.order(SetMaintenance('db2', 60))
    if has_stopped:
        site.storages[1].leave()
        site.answer_all()
    assert 'The bypass of S1 ends' in site.order(SetMaintenance('db3', 60)).message
    site.run(2)
    assert not site.bypassed


@pytest.mark.parametrize('other', ['S2', 'S3'])
def test_a_damaged_copy_ends_the_bypass_unless_it_is_in_maintenance(other: str) -> None:
    site = Machines('db1', 'db2', 'db3')
    site.bypass_s1()
    site.order(SetMaintenance(other, 60))
    site.storages[2].say(packets.ConditionChanged('files are missing', lacks_files=True))
    site.run(1)
    assert bool(site.bypassed) == (other == 'S3')


def test_a_copy_in_maintenance_does_not_make_up_for_one_that_fails() -> None:
    site = Machines('db1', 'db2', 'db3', 'db4')
    site.bypass_s1()
    site.order(SetMaintenance('db2', 60))
    site.run(2)
    assert site.bypassed == {'S1'}
    site.storages[2].leave()
    site.run(2)
    assert not site.bypassed


def test_the_last_readable_copy_must_be_intact_even_in_maintenance() -> None:
    site = Machines('db1', 'db1')
    site.bypass_s1()
    site.order(SetMaintenance('db1', 60))
    site.storages[1].say(packets.ConditionChanged('files are missing', lacks_files=True))
    site.run(2)
    assert not site.bypassed


def test_an_announced_stop_that_leaves_a_readable_copy_is_no_work() -> None:
    site = Machines('db1', 'db2', 'db3')
    obstacle(site, 'S2')
    assert not work_beside_s1(site)
    obstacle(site, 'S3')
    assert work_beside_s1(site) == 'S2 is about to stop'


def test_a_drain_is_work_only_if_it_shares_a_partition() -> None:
    site = Machines('db1', 'db2', 'db3')
    site.tables.write(site.table.next(leaving=['S3']))
    assert work_beside_s1(site) == 'S3 is being drained'
    site = Machines('db1', 'db2', 'db3')
    place(site, 'S1 S2', 'S2 S3')
    site.tables.write(site.table.next(leaving=['S3']))
    assert not work_beside_s1(site)


@pytest.mark.parametrize('voters, is_needed', [([], False), (['M1'], True)])
def test_work_on_a_master_counts_only_if_the_election_needs_the_vote(voters: list[str],
                                                                     is_needed: bool) -> None:
    site = Machines()
    site.tables.write(site.table.with_masters(voters))
    site.tables.write(site.tables.newest.with_maintenance([Maintenance('M1', 1, 60)]))
    assert bool(work_beside_s1(site)) == is_needed


def test_maintenance_of_a_node_that_has_left_the_cluster_is_no_work() -> None:
    site = Machines()
    site.tables.write(site.table.with_maintenance([Maintenance('S9', 1, 60)]))
    assert not work_beside_s1(site)


def test_work_on_a_node_that_is_already_down_does_not_count() -> None:
    site = Machines('db1', 'db2', 'db3')
    site.order(SetMaintenance('S3', 60))
    site.storages[2].leave()
    assert not work_beside_s1(site)
    site.tables.write(site.tables.newest.next(leaving=['S3']))
    assert not work_beside_s1(site)


def test_maintenance_of_the_sick_machine_is_no_work_while_the_sick_storage_is_away() -> None:
    site = Machines('db1', 'db1')
    site.order(SetMaintenance('db1', 60))
    site.storages[0].leave()
    assert not work_beside_s1(site)


def test_a_drain_is_work_only_while_the_storage_has_cells() -> None:
    site = Machines()
    site.add_spare()
    site.tables.write(site.table.next(leaving=['S3']))
    assert not work_beside_s1(site)
    site.tables.write(site.tables.newest.next(leaving=['S2']))
    assert work_beside_s1(site) == 'S2 is being drained'


def test_an_announced_stop_is_expected_only_for_a_while() -> None:
    site = Machines()
    assert not obstacle(site, 'S2')
    site.jump(ANNOUNCED_FOR - 1)
    assert work_beside_s1(site) == 'S2 is about to stop'
    site.jump(1)
    assert not work_beside_s1(site)


def test_an_announced_stop_is_over_once_the_storage_has_restarted() -> None:
    site = Machines()
    obstacle(site, 'S2')
    site.storages[1].say(packets.StorageStops())
    assert work_beside_s1(site) == 'S2 is about to stop'        # it is still connected
    site.restart_behind(1)
    assert not work_beside_s1(site)


def test_a_storage_that_was_away_when_its_stop_was_announced_is_not_about_to_stop() -> None:
    site = Machines()
    site.storages[1].leave()
    obstacle(site, 'S2')
    site.reconnect(1)
    assert not work_beside_s1(site)


# -- what a stop waits for ------------------------------------------------------------------------
def test_a_stop_waits_until_a_committed_table_makes_the_bypassed_copy_readable() -> None:
    site = Machines()
    site.bypass_s1()
    assert obstacle(site, 'S2').endswith('was bypassed, and has not caught up on partitions 0-1')
    site.delay(packets.WriteTable)
    site.run(2)
    assert site.tables.newest.letters('S1') == 'UU' and obstacle(site, 'S2')
    site.resume()
    assert not obstacle(site, 'S2')


def test_a_stop_waits_only_if_no_readable_copy_would_remain() -> None:
    site = Machines('db1', 'db2', 'db3')
    site.bypass_s1()
    assert not obstacle(site, 'S2')
    assert obstacle(site, 'S2', 'S3')


def test_the_second_of_two_simultaneous_stops_waits_for_the_bypassed_copy() -> None:
    site = Machines('db1', 'db2', 'db3')
    site.bypass_s1()
    site.hold_replication(0)
    site.order(SetMaintenance('S2', 60))
    assert not site.ask(site.storages[1], PrepareStop(('S2',))).obstacle
    assert site.ask(site.storages[2], PrepareStop(('S3',))).obstacle
    site.storages[1].say(packets.StorageStops())
    assert site.ask(site.storages[2], PrepareStop(('S3',))).obstacle
    assert not obstacle(site, 'S9')


def test_a_stop_that_includes_the_bypassed_storage_does_not_wait_for_it() -> None:
    site = Machines()
    site.bypass_s1()
    assert not obstacle(site, 'S1', 'S2')


def test_a_stop_waits_for_a_connected_storage_however_old_the_term_is() -> None:
    site = Machines()
    site.bypass_s1()
    site.hold_replication(0)
    site.jump(RETURNS_WITHIN)
    assert obstacle(site, 'S2')


def test_a_stop_waits_only_briefly_for_a_storage_that_is_away() -> None:
    site = Machines()
    site.bypass_s1()
    site.jump(0)                # S1 is heard for the last time
    site.storages[0].leave()
    site.jump(RETURNS_WITHIN - 1)
    assert obstacle(site, 'S2')
    site.jump(1)
    assert not obstacle(site, 'S2')


def test_no_stop_waits_for_a_storage_that_was_stopped_on_purpose() -> None:
    site = Machines()
    site.bypass_s1()
    site.storages[0].say(packets.StorageStops())
    assert not obstacle(site, 'S2')
    site.storages[0].leave()
    assert not obstacle(site, 'S2')
    assert 'bypass' not in site.order(SetMaintenance('S2', 60)).message


def test_an_earlier_stop_on_purpose_does_not_count_once_the_storage_has_returned() -> None:
    site = Machines()
    site.bypass_s1()
    site.storages[0].say(packets.StorageStops())
    site.restart_behind(0)
    assert obstacle(site, 'S2')
    site.jump(1)
    site.storages[0].leave()
    assert obstacle(site, 'S2')


# -- which storages ask before they stop ----------------------------------------------------------
def warnings(storage: Party) -> list[bool]:
    """Take the AskBeforeStop that this storage has received since the last call."""
    found = []
    while storage.hears(AskBeforeStop):
        found.append(storage.take(AskBeforeStop)[0].is_needed)
    return found


def listening(*machines: str) -> Machines:
    site = Machines(*machines)
    site.delay(AskBeforeStop)
    return site


def test_the_other_storages_are_warned_of_a_suspect_and_only_once() -> None:
    site = listening('db1', 'db2', 'db1')
    site.stall('S1')
    site.run(2)
    assert list(map(warnings, site.storages)) == [[], [True], [True]]


def test_a_storage_that_shares_no_partition_with_a_suspect_is_not_warned() -> None:
    site = listening('db1', 'db2', 'db3')
    place(site, 'S1 S2', 'S2 S3')
    site.stall('S1')
    site.run(2)
    assert list(map(warnings, site.storages)) == [[], [True], []]


def test_the_warning_ends_with_the_suspicion() -> None:
    site = listening()
    site.stall('S1')
    site.run(1)
    site.jump(30)
    assert warnings(site.storages[1]) == [True, False]


def test_a_suspect_is_not_warned_of_another_since_neither_would_be_bypassed() -> None:
    site = listening('db1', 'db2', 'db3')
    site.stall('S1')
    site.stall('S2')
    site.run(1)
    assert list(map(warnings, site.storages)) == [[], [], [True]]


def test_a_suspect_is_warned_of_a_storage_that_is_set_aside() -> None:
    site = listening()
    site.bypass_s1()
    site.stall('S2')
    site.run(1)
    assert warnings(site.storages[1]) == [True]


def test_without_the_policy_nobody_is_warned_of_a_suspect() -> None:
    site = listening()
    site.order(packets.SetBypassSlow(False))
    site.stall('S1')
    site.run(1)
    assert not warnings(site.storages[1])


@pytest.mark.parametrize('is_older', [False, True])
def test_a_storage_is_warned_once_it_has_joined_if_it_knows_the_packet(is_older: bool) -> None:
    site = Machines('db1', 'db2', 'db3')
    site.stall('S1')
    site.storages[1].leave()
    storage = site.reconnect(1, version=NEO_2_6) if is_older else site.reconnect(1)
    site.delay(AskBeforeStop, storage)
    site.delay(packets.WriteTable, storage)
    site.run(1)
    assert not warnings(storage)
    site.withheld.remove((storage, packets.WriteTable))
    site.run(1)
    assert warnings(storage) == ([] if is_older else [True])

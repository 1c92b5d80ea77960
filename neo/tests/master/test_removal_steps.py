"""Edge cases of maintenance windows, drops and replacements."""
from neo.master.serving.checks.departing_cells import Departures
from neo.master.serving.copies.replication import REVIEW
from neo.protocol import packets
from neo.protocol.limits import FILL_STUCK
from neo.protocol.limits import LONGEST_MAINTENANCE, MAX_NODES
from neo.protocol.packets import Retire, SetMaintenance
from neo.protocol.types import CellState, Maintenance

from .conversation import Desk, write_all
from .interruptions import RESUME_SECONDS
from .test_interrupted_removals import Replacement
from .test_retiring import CANCEL, DROP, Spare
from .timed import Timed


def test_maintenance_windows_are_logged_and_listed_by_node() -> None:
    site = Timed()
    assert 'nothing to change' in site.order(SetMaintenance('S1', 0)).message
    for id in 'S2', 'S1':
        assert site.has_logged_order(site.order(SetMaintenance(id, LONGEST_MAINTENANCE)).message)
    assert [window.node for window in site.table.maintenance] == ['S1', 'S2']


def test_maintenance_needs_a_known_target_and_a_limited_time() -> None:
    site = Timed()
    assert 'the cluster has no' in site.refusal(site.admin, SetMaintenance('S9', 60))
    assert 'at most' in site.refusal(site.admin, SetMaintenance('S1', LONGEST_MAINTENANCE + 1))


def test_maintenance_can_be_ended_for_a_node_that_is_no_longer_known() -> None:
    site = Timed()
    site.next_term(maintenance=(Maintenance('S1', 1, 60), Maintenance('S9', 1, 60)))
    assert 'no longer in maintenance' in site.order(SetMaintenance('S9', 0)).message
    assert [window.node for window in site.table.maintenance] == ['S1']


def test_the_number_of_maintenance_windows_is_limited() -> None:
    site = Timed()
    site.next_term(maintenance=tuple(Maintenance('S%d' % (number + 3), 1, 60)
                                     for number in range(MAX_NODES - 1)))
    site.order(SetMaintenance('S1', 60))
    assert 'at most' in site.refusal(site.admin, SetMaintenance('S2', 60))


def test_an_absent_storage_is_dropped_at_once() -> None:
    desk = Desk(replicas=1)
    desk.storages.pop().leave()
    write_all(*desk.storages)
    desk.order(Retire(('S2',), False))
    assert desk.admin.last(packets.NodesChanged)[0].removed == ('S2',)
    assert not desk.talk.node.storages.belongs('S2')


def test_a_replacement_ends_when_the_operator_drops_the_old_storage() -> None:
    site = Replacement()
    site.admin.say(packets.DropStorage('S1'))
    site.answer_all()
    site.talk.wait(2)
    assert not site.tables.newest.rebuild.replacements


def test_a_replaced_storage_stays_until_each_partition_has_all_its_copies() -> None:
    site = Replacement()
    site.withheld.add((site.storages[1], packets.Fill))
    table = site.tables.newest
    site.tables.write(table.next([table.rows[0], table.rows[1] | {'S2': CellState.OUT_OF_DATE}]))
    site.talk.act()
    assert not site.decides_within(site.seconds)
    assert site.tables.newest.letters('S4') == 'UU'
    site.withheld.clear()
    assert site.decides_within(RESUME_SECONDS)


def test_a_cancelled_drop_removes_the_new_copies_once_they_are_not_needed() -> None:
    """The next primary cannot know that they were never readable, so it compares them too."""
    desk = Spare()
    desk.order(DROP)
    desk.change_primary()
    desk.order(CANCEL)
    assert 'S3' in desk.table.storages()
    desk.fill(desk.storages[2])
    assert desk.letters() == ['S1 UUUU', 'S2 UUUU']


def test_a_departing_cell_that_does_not_catch_up_goes_uncompared() -> None:
    desk = Spare()
    desk.order(DROP)
    desk.change_primary()
    desk.order(CANCEL)
    desk.compare()
    assert 'S3' in desk.table.storages()
    desk.talk.now += FILL_STUCK
    desk.talk.fire(REVIEW)
    assert 'S3' not in desk.talk.node.tables.newest.storages()


def test_the_next_primary_knows_of_a_replacement_from_the_start() -> None:
    site = Replacement()
    site.answer_all(packets.WriteTable)
    assert Departures(site.tables).by_policy == {0, 1}


def test_comparisons_add_up_only_if_they_share_a_copy() -> None:
    desk = Spare()
    desk.order(DROP)
    departures = desk.talk.node.serving.departures
    departures.compared(0, {'S1'})
    departures.compared(0, {'S2', 'S3'})
    assert not departures.was_compared(0, 'S1')
    departures.compared(0, {'S1', 'S2'})
    assert all(departures.was_compared(0, id) for id in ('S1', 'S2', 'S3'))


def test_a_new_copy_may_come_from_a_storage_that_was_lost_since() -> None:
    desk = Spare()
    desk.order(DROP)
    desk.storages.pop(1).leave()
    write_all(*desk.storages)
    departures = desk.talk.node.serving.departures
    departures.filled([(0, 'S3')])
    assert not departures.was_compared(0, 'S1')

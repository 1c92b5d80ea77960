"""When the primary begins and ends a bypass, and for which storages clients wait afterwards."""
import pytest

from neo.master.serving.reachability.delays import Delays, Excuses
from neo.master.serving.reachability.slow_storages import (DRAINED, FEW_COPIES, IN_DOUBT,
                                                           IN_MAINTENANCE, TURNED_OFF,
                                                           UNHEALTHY_COPIES)
from neo.protocol import packets
from neo.protocol.limits import DELAY_INTERVAL_SHORT
from neo.protocol.packets import ConditionChanged, SetBypassSlow, SetMaintenance
from neo.protocol.types import ClusterState

from .conversation import begin, finish
from .machines import PROMPT, Machines

LACKS_FILES = ConditionChanged('files are missing', lacks_files=True)
STOP = packets.SetClusterState(ClusterState.STOPPING)


def test_probes_follow_each_other_while_an_upload_excuses_their_delays() -> None:
    """Otherwise most of the delay would go unmeasured, and use up none of the credit."""
    site = Machines()
    delays = site.talk.node.delays.of('S1')
    delays.answered(site.talk.now, .3, Excuses(worked=3))
    site.run(1)
    site.delay(packets.MeasureDelay)
    for _ in range(5):
        site.run(2 * DELAY_INTERVAL_SHORT)
        _, request_id = site.storages[0].take(packets.MeasureDelay)
        site.storages[0].say(PROMPT, request_id)
    assert not delays.charge(site.talk.now)


def test_a_bypassed_storage_is_disconnected_only_once() -> None:
    site = Machines()
    site.bypass_s1()
    site.run(2)
    assert site.storages[0].open and site.bypassed == {'S1'}


def test_a_bypass_waits_for_a_pending_table() -> None:
    site = Machines()
    site.delay(packets.WriteTable)
    site.admin.say(packets.SetPackGc(False))
    site.make_slow('S1')
    site.run(1)
    assert not site.bypassed
    site.resume()
    site.run(1)
    assert site.bypassed == {'S1'}


def test_no_bypass_begins_while_the_cluster_stops() -> None:
    site = Machines()
    site.admin.say(STOP)
    site.make_slow('S1')
    site.run(1)
    assert not site.bypassed


def test_no_bypass_ends_while_the_cluster_stops() -> None:
    site = Machines()
    site.bypass_s1()
    site.admin.say(STOP)
    site.storages[1].say(LACKS_FILES)
    site.run(1)
    assert site.bypassed == {'S1'}


def test_no_bypass_begins_while_the_primary_suspects_itself() -> None:
    site = Machines()
    site.stall('M1')
    site.make_slow('S1')
    site.run(1)
    assert not site.bypassed and site.has_logged(IN_DOUBT)


def test_a_lasting_obstacle_is_named_rather_than_the_doubt() -> None:
    site = Machines()
    site.order(SetBypassSlow(False))
    site.stall('M1')
    site.make_slow('S1')
    site.run(1)
    assert site.has_logged('It is not bypassed, because ' + TURNED_OFF)


def test_no_bypass_begins_while_another_storage_keeps_a_probe_waiting() -> None:
    site = Machines()
    site.delay(packets.MeasureDelay, site.storages[1])
    site.run(2)
    site.make_slow('S1')
    site.run(1)
    assert not site.bypassed and site.has_logged(IN_DOUBT)


def test_a_storage_that_is_prompt_again_is_neither_bypassed_nor_awaited_for_its_past() -> None:
    site = Machines()
    site.restart_behind(0)
    site.order(SetBypassSlow(False))
    site.stall('S1', 4)
    site.run(5)
    site.order(SetBypassSlow(True))
    site.run(1)
    assert site.talk.node.delays.of('S1').is_slow(site.talk.now)
    assert not site.bypassed and not site.awaited


def test_a_storage_is_not_bypassed_for_its_past_together_with_its_neighbor() -> None:
    site = Machines('db1', 'db1', 'db2', 'db3')
    site.order(SetBypassSlow(False))
    site.stall('S1', 4)
    site.run(5)
    site.order(SetBypassSlow(True))
    site.make_slow('S2')
    site.run(1)
    assert 'S1' not in site.bypassed


def test_a_flapping_storage_is_bypassed_while_it_is_away_and_counts_as_slow() -> None:
    site = Machines()
    site.storages[0].leave()
    delays = site.talk.node.delays.of('S1')
    for _ in range(2):
        delays.lost(site.talk.now, waited=1, is_planned=False)
    assert not delays.is_slow(site.talk.now)
    site.run(1)
    assert site.bypassed == {'S1'} and delays.is_slow(site.talk.now)


def test_a_bypass_ends_when_the_copy_is_needed_and_clients_wait_until_it_has_caught_up() -> None:
    site = Machines()
    site.bypass_s1()
    assert not site.awaited
    site.hold_replication(0)
    site.storages[1].say(LACKS_FILES)
    site.run(1)
    assert not site.bypassed and site.has_logged('is no longer bypassed: ' + UNHEALTHY_COPIES)
    assert site.awaited == {'S1'}
    site.resume()
    site.run(1)
    assert site.table.letters('S1') == 'UU' and not site.awaited


@pytest.mark.parametrize('stalls, waits, letters', [
    (0, [], 'UU'), (4, [], 'OO'), (0, [1, 1], 'UU'), (0, [0, 0, 0], 'UU')],
    ids=['cured', 'slow', 'falls silent', 'crashes'])
def test_after_a_bypass_only_a_slow_storage_waits_for_a_second_without_missed_commits(
        stalls: int, waits: list[float], letters: str) -> None:
    site = Machines()
    site.bypass_s1()
    site.slow.clear()
    delays = site.talk.node.delays.others['S1'] = Delays()      # its sickness is forgotten
    site.stall('S1', stalls)
    for waited in waits:
        delays.lost(site.talk.now, waited, is_planned=False)
    assert delays.is_slow(site.talk.now) == bool(stalls)
    site.commit()
    site.order(SetBypassSlow(False))
    site.run(.9)
    assert not site.bypassed and site.table.letters('S1') == letters
    site.run(.5)
    assert site.table.letters('S1') == 'UU'


def test_the_wait_after_a_bypass_does_not_resume_if_the_cured_storage_relapses() -> None:
    site = Machines()
    site.bypass_s1()
    site.slow.clear()
    site.talk.node.delays.others['S1'] = Delays()
    site.commit()
    site.hold_replication(0)
    site.order(SetBypassSlow(False))
    site.run(.5)
    site.storages[0].take(packets.Fill)
    site.make_slow('S1')
    finish(site.client, begin(site.client), site.storages[1:], oids=(0, 1))
    site.answer_all()
    assert site.storages[0].hears(packets.Fill)


def test_clients_wait_only_for_the_slow_one_among_the_storages_that_catch_up() -> None:
    site = Machines()
    site.restart_behind(0)
    site.restart_behind(1)
    site.make_slow('S1')
    site.run(1)
    assert site.awaited == {'S1'}


def test_clients_do_not_wait_for_a_bypassed_storage_when_another_cannot_be_bypassed() -> None:
    site = Machines()
    site.add_spare()
    site.bypass_s1()
    site.hold_replication(3)
    site.order(packets.Tweak(('S1',), False))
    site.make_slow('S4')
    site.run(1)
    assert site.bypassed == {'S1'} and site.awaited == {'S4'}


@pytest.mark.parametrize('commit_seconds, is_awaited', [(7, False), (.5, True)])
def test_without_the_policy_clients_wait_for_a_slow_storage_unless_it_keeps_hanging(
        commit_seconds: float, is_awaited: bool) -> None:
    site = Machines()
    site.order(SetBypassSlow(False))
    site.restart_behind(0)
    site.make_slow('S1')
    site.run(1)
    assert site.awaited == {'S1'}
    delays, now = site.talk.node.delays.of('S1'), site.talk.now
    for _ in range(2):
        delays.committed(now, commit_seconds)
        delays.lost(now, 5, is_planned=False)
    site.delay(packets.MeasureDelay, site.storages[0])
    site.run(1)
    assert ('S1' in site.awaited) == is_awaited
    site.withheld.clear()
    site.hold_replication(0)
    site.run(3)
    assert site.awaited == {'S1'}       # a durable probe has shown that it writes again


def test_with_the_policy_clients_wait_even_for_a_storage_that_keeps_hanging() -> None:
    site = Machines()
    site.bypass_s1()
    site.hold_replication(0)
    site.order(packets.SetMaintenance('db2', 60))
    delays, now = site.talk.node.delays.of('S1'), site.talk.now
    for _ in range(2):
        delays.lost(now, 5, is_planned=False)
    site.delay(packets.MeasureDelay, site.storages[0])
    site.run(1)
    assert delays.keeps_hanging(site.talk.now) and site.awaited == {'S1'}


def test_without_the_policy_only_the_disks_of_up_to_date_storages_are_spared() -> None:
    site = Machines()
    site.add_spare()
    site.order(SetBypassSlow(False))
    site.restart_behind(0)
    site.run(1)                         # a review decides which disks are spared
    for id in 'S1', 'S2', 'S4':
        site.talk.node.delays.of(id).usual = None       # which only a durable probe would learn
    site.run(10)
    assert site.talk.node.delays.of('S1').usual is not None
    assert site.talk.node.delays.of('S2').usual is None
    assert site.talk.node.delays.of('S4').usual is not None


def test_clients_stop_waiting_for_a_storage_as_soon_as_it_has_caught_up() -> None:
    site = Machines()
    site.bypass_s1()
    site.hold_replication(0)
    site.order(SetBypassSlow(False))
    site.run(1)
    assert site.awaited == {'S1'}
    site.withheld.clear()
    site.delay(packets.WriteTable)      # the table that makes it readable stays pending
    site.run(1)
    assert (site.table.letters('S1'), site.tables.newest.letters('S1')) == ('OO', 'UU')
    assert not site.awaited


def test_with_two_copies_a_slow_storage_is_named_and_awaited() -> None:
    site = Machines('db1', 'db2')
    site.make_slow('S1')
    site.run(2)
    assert not site.bypassed and site.table.letters('S1') == 'UU'
    assert site.has_logged('It is not bypassed, because ' + FEW_COPIES)
    site.restart_behind(0)
    site.run(1)
    assert site.awaited == {'S1'}


def test_the_status_has_the_total_time_of_a_bypass() -> None:
    site = Machines()
    site.bypass_s1()
    site.run(11)
    node, = [node for node in site.talk.node.announcements.describe_daemons() if node.id == 'S1']
    problem, = [problem for problem in node.problems if problem.kind == 'bypassed']
    seconds, = [figure.value for figure in problem.figures if figure.name == 'total_seconds']
    assert seconds >= 10 and problem.text.endswith('Total time bypassed: %d s' % seconds)


# -- planned work ---------------------------------------------------------------------------------
def test_maintenance_of_another_machine_ends_a_bypass_and_says_so() -> None:
    site = Machines()
    site.bypass_s1()
    message = site.order(SetMaintenance('db2', 60)).message
    assert 'If this needs S1, its bypass ends' in message and '`neoctl may-stop S2`' in message
    site.run(2)
    assert not site.bypassed and site.table.letters('S1') == 'UU'
    assert site.has_logged('is no longer bypassed: ' + IN_MAINTENANCE)
    site.order(SetMaintenance('db2', 0))
    site.run(1)
    assert site.bypassed == {'S1'}


def test_maintenance_of_the_sick_machine_ends_nothing() -> None:
    site = Machines()
    site.bypass_s1()
    assert 'bypass' not in site.order(SetMaintenance('db1', 60)).message
    site.run(1)
    assert site.bypassed == {'S1'}


def test_a_bypass_lasts_through_maintenance_while_two_other_copies_remain() -> None:
    site = Machines('db1', 'db2', 'db3', 'db4')
    site.bypass_s1()
    site.order(SetMaintenance('db2', 60))
    site.run(2)
    assert site.bypassed == {'S1'}
    site.storages[2].leave()
    site.run(2)
    assert not site.bypassed


def test_the_drain_of_another_storage_ends_a_bypass() -> None:
    site = Machines()
    site.add_spare()
    site.bypass_s1()
    site.hold_replication(3)
    site.order(packets.Retire(('S2',), False))
    site.run(2)
    assert site.has_logged('is no longer bypassed: ' + DRAINED)
    assert not site.bypassed and site.table.letters('S1') == 'UU'

"""What out-of-date copies hold back, and what becomes of a bypassed one."""
import pytest

from neo.cluster.table.collecting import WORKER
from neo.master.serving.history.lagging_copies import BRIEF
from neo.master.serving.history.packing import CLAIM
from neo.protocol import packets
from neo.protocol.packets import OrderPack, SetPolicy
from neo.protocol.types import Pack

from .interruptions import SHORT_WAITS
from .machines import Machines
from .timed import DAY

PACK_ALL = SetPolicy('keep-history', 0)
ABSENCE = SHORT_WAITS.holds.storage             # for which an absent storage holds the history


# -- packs and collections ------------------------------------------------------------------------
def collection_waits_for(site: Machines, deletions: int) -> str:
    """Order the last step of a collection.  Return the refusal, or '' if it is accepted."""
    worker = site.talk.client(name=WORKER)
    worker.say(OrderPack(0, deletions))
    return worker.take(packets.Error)[0].message if worker.hears(packets.Error) else ''


def test_an_absent_storage_holds_what_was_committed_after_it_left() -> None:
    site = Machines()
    site.order(SetPolicy('keep-history', DAY))
    site.run(2)
    site.storages[0].leave()
    site.answer_all()
    assert 'the absent storage S1' in collection_waits_for(site, site.commit())
    assert not collection_waits_for(site, site.last)


def test_the_end_of_a_copy_is_estimated_when_its_table_is_committed_and_not_before() -> None:
    site = Machines()
    site.order(SetPolicy('keep-history', DAY))
    site.run(2)
    site.tables.outdate(site.table.cells_of(['S1']))
    assert not site.serving.limited_holds.without_snapshots(DAY)
    site.storages[0].leave()
    site.answer_all()
    assert [hold.tid for hold in site.serving.limited_holds.without_snapshots(DAY)] == [site.last]


def test_a_collection_waits_for_an_absent_storage_only_briefly() -> None:
    site = Machines()
    site.storages[0].leave()
    deletions = site.commit()
    site.jump(BRIEF - 1)
    assert collection_waits_for(site, deletions)
    site.jump(1)
    assert not collection_waits_for(site, deletions)


def test_the_time_in_which_a_storage_was_catching_up_does_not_count_as_absence() -> None:
    site = Machines()
    site.order(SetPolicy('keep-history', DAY))
    site.restart_behind(0)
    deletions = site.commit()
    site.jump(BRIEF)
    site.storages[0].leave()
    assert 'the absent storage S1' in collection_waits_for(site, deletions)


def test_the_time_in_which_a_storage_was_unreachable_counts_as_absence() -> None:
    site = Machines()
    site.restart_behind(0)
    deletions = site.commit()
    site.talk.node.members.storages['S1'].data.unreachable = True
    site.jump(BRIEF)
    site.storages[0].leave()
    assert not collection_waits_for(site, deletions)


def test_an_absent_storage_holds_everything_for_a_primary_that_has_not_seen_it_leave() -> None:
    site = Machines()
    site.storages.pop().leave()
    site.answer_all()
    site.next_term()
    assert 'the absent storage S3' in collection_waits_for(site, site.first)


@pytest.mark.parametrize('is_unreachable', [False, True])
def test_a_connected_storage_holds_only_if_it_cannot_catch_up(is_unreachable: bool) -> None:
    site = Machines()
    site.restart_behind(0)
    deletions = site.commit()
    site.talk.node.members.storages['S1'].data.unreachable = is_unreachable
    assert collection_waits_for(site, deletions) == (
        'waiting for the unreachable storage S1 to copy the deletions' if is_unreachable else '')


def test_each_absence_gets_its_own_warning_before_the_limit() -> None:
    site = Machines()
    site.order(PACK_ALL)
    for absences in 1, 2:
        site.storages[0].leave()
        site.answer_all()
        site.jump(.8 * ABSENCE)
        assert sum('S1 is close to the limit' in line for line in site.talk.logged) == absences
        site.reconnect(0)
        site.run(2)


def test_a_hold_that_a_manual_pack_has_passed_expires_without_notice() -> None:
    site = Machines()
    site.storages[0].leave()
    site.ask(site.client, OrderPack(site.commit(), 0))
    site.jump(ABSENCE / 2)
    site.order(PACK_ALL)
    site.run(3)
    site.storages[1].leave()
    site.answer_all()
    site.jump(.8 * ABSENCE)
    holds = site.serving.limited_holds.without_snapshots(0)
    assert [hold.holder for hold in holds] == ['the absent storage S2']


def test_the_hold_of_an_absent_storage_has_a_limit() -> None:
    site = Machines()
    site.order(SetPolicy('keep-history', DAY))
    site.run(2)
    site.storages[0].leave()
    site.answer_all()
    hold, = site.serving.limited_holds.without_snapshots(DAY)
    assert hold.until == pytest.approx(site.talk.now + DAY + ABSENCE, abs=1)


def test_a_copy_that_its_partitions_can_spare_holds_nothing() -> None:
    site = Machines()
    site.order(packets.SetReplicas(1))
    site.storages[0].leave()
    assert not collection_waits_for(site, site.commit())


def test_a_bypassed_storage_holds_nothing_back_while_it_is_connected() -> None:
    site = Machines()
    site.bypass_s1()
    site.hold_replication(0)
    deletions = site.commit()
    site.order(PACK_ALL)
    site.run(SHORT_WAITS.packs.shortest + 2)
    assert site.table.packed == deletions and site.table.letters('S1') == 'OO'


def test_a_pack_names_a_storage_that_is_catching_up() -> None:
    site = Machines()
    site.restart_behind(0)
    site.client.say(OrderPack(site.last, 0))
    site.answer_all()
    assert site.order(packets.DescribeIds()).pack_awaits == 'S1 to catch up'


def test_the_pack_of_a_standby_does_not_wait_for_a_storage_that_is_absent() -> None:
    site = Machines()
    site.follow()
    site.run(CLAIM)
    site.storages[0].leave()
    site.answer_all()
    assert not site.serving.limited_holds.without_snapshots(0)
    site.ask(site.client, site.upstream_pack(Pack(site.last, 0, 0)))
    assert site.table.last_pack.tid == site.last


# -- changes of the table -------------------------------------------------------------------------
def test_an_out_of_date_copy_stays_until_the_remaining_ones_are_verified() -> None:
    site = Machines()
    site.order(packets.SetReplicas(1))
    site.storages[0].leave()
    site.delay(packets.Digest)
    site.delay(packets.DigestRows)
    site.order(packets.Tweak(('S1',), False))
    assert site.table.letters('S1') == 'OO'


def test_the_copies_are_rebuilt_when_the_bypasses_add_up_and_stay_until_a_healthy_day() -> None:
    site = Machines()
    site.add_spare()
    site.order(SetPolicy('rebuild-after', 10))
    site.bypass_s1()
    site.run(5)
    site.order(packets.SetBypassSlow(False))
    site.run(2)
    assert site.table.letters('S1') == 'UU' and not site.table.rows_of('S4')

    site.order(packets.SetBypassSlow(True))
    site.bypass_s1()
    site.run(4)
    assert site.table.letters('S4') == 'UU'

    site.slow.clear()
    site.order(packets.SetBypassSlow(False))
    site.run(2)
    site.jump(100)
    site.jump(DAY - 200)
    site.run(3)
    assert site.table.letters('S1') == site.table.letters('S4') == 'UU'
    site.jump(200)
    site.run(3)
    assert not site.table.rows_of('S4')


def test_the_bypassed_storage_counts_among_those_that_remain_after_a_drop() -> None:
    site = Machines()
    site.add_spare()
    site.bypass_s1()
    assert site.order(packets.Retire(('S2',), False)).leaving == ('S2',)


def test_the_bypassed_storage_does_not_count_if_it_is_dropped_itself() -> None:
    site = Machines()
    site.bypass_s1()
    refusal = site.refusal(site.admin, packets.Retire(('S1',), False))
    assert 'other storages cannot take the partitions of S1' in refusal

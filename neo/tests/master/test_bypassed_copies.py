"""Nothing automatic makes a bypassed copy unusable
(docs/design/slow-machines.md, "The copy stays usable")."""
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from neo.cluster.ids import time_of
from neo.cluster.table.collecting import WORKER
from neo.history.facts import ClusterFacts
from neo.master.serving.history.hold_limits import NOTICE
from neo.master.serving.history.lagging_copies import MAY_FLAP
from neo.master.serving.history.packing import CLAIM
from neo.master.serving.reachability.planned_stops import RETURNS_WITHIN
from neo.protocol import packets
from neo.protocol.packets import OrderPack, SetPolicy
from neo.protocol.types import NO_PACK, CellState, DiskShortage, Pack
from neo.protocol.versions import NEO_2_6

from .branching import PARIS
from .interruptions import SHORT_WAITS
from .machines import Machines
from .timed import DAY

PACK_ALL = SetPolicy('keep-history', 0)
NEXT_PACK = SHORT_WAITS.packs.shortest + 2      # seconds, with the confirmations before it
ABSENCE = SHORT_WAITS.holds.storage             # for which an absent storage holds the history


def bypassed_after_first() -> Machines:
    """S1 is bypassed, has the transaction `first`, and lacks `last`."""
    site = Machines()
    site.ends['S1'] = site.first
    site.bypass_s1()
    return site


def packed_soon(site: Machines) -> int:
    site.run(NEXT_PACK)
    return site.table.packed


# -- automatic packs ------------------------------------------------------------------------------
def test_packs_follow_the_bypassed_copy() -> None:
    site = bypassed_after_first()
    site.order(PACK_ALL)
    assert packed_soon(site) == site.first
    site.ends.clear()
    assert packed_soon(site) == site.last


def test_a_bypassed_storage_that_confirms_nothing_stops_packs() -> None:
    site = Machines()
    site.make_slow('S1')
    site.run(1)
    site.reconnect(0, version=NEO_2_6)
    site.order(PACK_ALL)
    assert packed_soon(site) == 0
    assert 'the bypassed storage S1' in site.serving.automatic_packs.status().text


def test_a_bypassed_copy_that_its_partitions_can_spare_stops_no_pack() -> None:
    site = Machines('db1', 'db2', 'db3')
    site.ends['S1'] = site.first
    site.bypass_s1()
    site.order(packets.SetReplicas(1))
    site.order(PACK_ALL)
    assert packed_soon(site) == site.last


def test_packs_stay_below_what_each_readable_storage_has_confirmed() -> None:
    site = Machines()
    site.ends['S2'] = site.first
    site.order(PACK_ALL)
    assert packed_soon(site) == site.first


def test_packs_wait_for_the_first_confirmation() -> None:
    site = Machines()
    site.delay(packets.ConfirmComplete, site.storages[1])
    site.order(SetPolicy('keep-history', DAY))
    site.run(1)
    site.order(PACK_ALL)
    assert packed_soon(site) == 0


def test_a_full_storage_need_not_confirm_before_a_pack() -> None:
    site = Machines()
    site.ends['S2'] = site.first
    site.order(SetPolicy('keep-history', DAY))
    for is_full, packed in (False, site.first), (True, site.last):
        site.storages[1].say(packets.ConditionChanged('disk', disk=DiskShortage(is_full, 'disk')))
        site.order(PACK_ALL)
        assert packed_soon(site) == packed


def test_a_manual_pack_does_not_wait_for_the_bypassed_copy() -> None:
    site = bypassed_after_first()
    site.ask(site.client, OrderPack(site.last, 0))
    assert site.table.last_pack.tid == site.last


def test_a_manual_pack_passes_the_bypassed_copy_however_long_it_has_waited_for_a_client() -> None:
    site = bypassed_after_first()
    site.delay(packets.TableChanged, site.talk.client())
    site.client.say(OrderPack(site.last, 0))
    site.run(CLAIM + 1)
    assert not site.table.last_pack.tid
    site.resume()
    assert site.bypassed == {'S1'} and site.table.last_pack.tid == site.last


def test_a_pack_that_the_next_primary_finds_waits_until_its_client_repeats_the_order() -> None:
    site = bypassed_after_first()
    site.next_term(packed=site.last)
    site.run(1)
    assert not site.table.last_pack.tid
    site.ask(site.client, OrderPack(site.last, 0))
    assert site.table.last_pack.tid == site.last


@pytest.mark.parametrize('name, packs', [(WORKER, False), ('neoctl pack', True)])
def test_a_waiting_pack_proceeds_when_a_person_wants_to_pack(name: str, packs: bool) -> None:
    site = bypassed_after_first()
    site.next_term(packed=site.last)
    client = site.talk.client(name=name)
    assert 'an earlier pack' in site.refusal(client, packets.TakeTurn(1, None))
    site.run(1)
    assert bool(site.table.last_pack.tid) == packs


def problem_after(site: Machines, seconds: float) -> str:
    """Return the problem of keep-history so long after the transaction `first`."""
    site.jump(time_of(site.first) + seconds - site.talk.now)
    return site.serving.limited_holds.problem(0)


def test_a_bypassed_copy_that_has_stopped_packs_for_an_hour_is_a_problem() -> None:
    site = bypassed_after_first()
    site.hold_replication(0)
    site.order(PACK_ALL)
    assert packed_soon(site) == site.first
    assert not problem_after(site, NOTICE - 1)
    assert 'S1 keeps packs from removing history' in problem_after(site, NOTICE + 1)
    site.storages[0].leave()        # now the hold has a limit, with a warning of its own
    assert not problem_after(site, NOTICE + 2)


@pytest.mark.parametrize('has_packed', [False, True])
def test_a_bypassed_copy_is_no_problem_before_packs_have_reached_it(has_packed: bool) -> None:
    site = Machines()
    site.ask(site.client, OrderPack(site.first if has_packed else 0, 0))
    site.ends['S1'] = site.last if has_packed else 0
    site.bypass_s1()
    site.hold_replication(0)
    assert not problem_after(site, 2 * NOTICE)


# -- collections ----------------------------------------------------------------------------------
def collection_waits_for(site: Machines, deletions: int) -> str:
    """Order the last step of a collection.  Return the refusal, or '' if it is accepted."""
    worker = site.talk.client(name=WORKER)
    worker.say(OrderPack(0, deletions))
    return worker.take(packets.Error)[0].message if worker.hears(packets.Error) else ''


def test_a_collection_waits_until_the_bypassed_copy_has_its_deletions() -> None:
    site = bypassed_after_first()
    assert collection_waits_for(site, site.last) == (
        'waiting for the bypassed storage S1 to copy the deletions')
    site.ends.clear()
    site.run(1)
    assert not collection_waits_for(site, site.last)


def test_a_collection_does_not_wait_for_what_a_manual_pack_has_already_passed() -> None:
    site = bypassed_after_first()
    site.ask(site.client, OrderPack(site.last, 0))
    assert not collection_waits_for(site, site.last)


def test_a_collection_waits_until_the_readable_storages_have_confirmed_its_deletions() -> None:
    site = Machines()
    site.order(SetPolicy('keep-history', DAY))
    site.run(1)
    deletions = site.commit()
    assert 'waiting for the storages' in collection_waits_for(site, deletions)
    site.run(1)
    assert not collection_waits_for(site, deletions)


def test_a_worker_does_not_push_an_abandoned_pack_past_the_bypassed_copy() -> None:
    site = bypassed_after_first()
    site.next_term(packed=site.last)
    site.talk.client(name=WORKER).say(OrderPack(0, 0))
    site.run(2)
    assert not site.table.last_pack.tid


def test_a_new_primary_waits_for_the_confirmations_from_its_first_moment() -> None:
    site = Machines()
    site.ends['S1'] = site.first
    site.order(SetPolicy('keep-history', DAY))
    site.run(2)
    site.next_term()
    assert 'waiting for the storages' in collection_waits_for(site, site.last)


def test_the_hold_of_a_bypassed_storage_has_no_limit_while_it_is_connected() -> None:
    site = bypassed_after_first()
    site.hold_replication(0)
    site.jump(2 * ABSENCE)
    assert 'the bypassed storage S1' in collection_waits_for(site, site.last)


def test_a_bypassed_storage_that_is_away_holds_its_end_no_longer_than_any_other() -> None:
    site = bypassed_after_first()
    site.order(SetPolicy('keep-history', DAY))
    site.hold_replication(0)
    site.jump(ABSENCE)          # the time while it is connected does not count
    site.storages[0].leave()
    left = site.talk.now
    site.jump(MAY_FLAP - 1)
    assert 'the absent storage S1' in collection_waits_for(site, site.last)
    site.jump(1)
    assert not collection_waits_for(site, site.last)
    hold, = site.serving.limited_holds.without_snapshots(DAY)
    assert hold.tid == site.first and hold.until == pytest.approx(left + DAY + ABSENCE, abs=1)


def test_a_bypassed_storage_that_is_away_holds_nothing_that_it_has_confirmed() -> None:
    site = Machines()
    site.bypass_s1()
    deletions = site.commit()
    site.run(1)
    site.storages[0].leave()
    assert not collection_waits_for(site, deletions)


# -- other copies that are out of date ------------------------------------------------------------
def test_an_absent_storage_holds_what_was_committed_after_it_left() -> None:
    site = Machines()
    site.order(packets.SetBypassSlow(False))
    site.order(SetPolicy('keep-history', DAY))
    site.run(2)
    site.storages[0].leave()
    site.answer_all()
    assert 'the absent storage S1' in collection_waits_for(site, site.commit())
    assert not collection_waits_for(site, site.last)


def test_the_end_of_a_copy_is_estimated_when_its_table_is_committed_and_not_before() -> None:
    site = Machines()
    site.order(packets.SetBypassSlow(False))
    site.order(SetPolicy('keep-history', DAY))
    site.run(2)
    site.tables.outdate(site.table.cells_of(['S1']))
    assert not site.serving.limited_holds.without_snapshots(DAY)
    site.storages[0].leave()
    site.answer_all()
    assert [hold.tid for hold in site.serving.limited_holds.without_snapshots(DAY)] == [site.last]


def test_a_collection_waits_for_an_absent_storage_only_while_it_may_be_flapping() -> None:
    site = Machines()
    site.storages[0].leave()
    deletions = site.commit()
    site.jump(MAY_FLAP - 1)
    assert collection_waits_for(site, deletions)
    site.jump(1)
    assert not collection_waits_for(site, deletions)


def test_the_time_in_which_a_storage_was_catching_up_does_not_count_as_absence() -> None:
    site = Machines()
    site.order(packets.SetBypassSlow(False))
    site.order(SetPolicy('keep-history', DAY))
    site.restart_behind(0)
    deletions = site.commit()
    site.jump(MAY_FLAP)
    site.storages[0].leave()
    assert 'the absent storage S1' in collection_waits_for(site, deletions)


def test_the_time_in_which_a_storage_was_unreachable_counts_as_absence() -> None:
    site = Machines()
    site.restart_behind(0)
    deletions = site.commit()
    site.talk.node.members.storages['S1'].data.unreachable = True
    site.jump(MAY_FLAP)
    site.storages[0].leave()
    assert not collection_waits_for(site, deletions)


def test_a_collection_waits_from_the_first_instant_of_a_bypass() -> None:
    site = Machines()
    site.delay(packets.WriteTable)
    site.make_slow('S1')
    site.run(1)
    assert site.bypassed == {'S1'} and site.table.letters('S1') == 'UU'
    assert 'storage S1' in collection_waits_for(site, site.last)


def test_an_absent_storage_holds_everything_for_a_primary_that_has_not_seen_it_leave() -> None:
    site = Machines('db1', 'db2', 'db3')
    site.storages.pop().leave()
    site.answer_all()
    site.next_term()
    assert 'the absent storage S3' in collection_waits_for(site, site.first)


def test_an_absent_copy_that_its_partitions_can_spare_holds_nothing() -> None:
    site = Machines('db1', 'db2', 'db3')
    site.order(packets.SetReplicas(1))
    site.storages[0].leave()
    site.answer_all()
    assert not collection_waits_for(site, site.commit())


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
    site = Machines('db1', 'db2', 'db3')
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


# -- a standby ------------------------------------------------------------------------------------
def standby_bypassed_after_first() -> Machines:
    site = bypassed_after_first()
    site.follow()
    site.run(CLAIM)             # until then, that command counts as waiting for a pack
    return site


@pytest.mark.parametrize('collects', [False, True])
def test_a_standby_packs_once_the_bypassed_copy_has_reached_the_pack(collects: bool) -> None:
    site = standby_bypassed_after_first()
    pack = Pack(site.first, 0, site.last) if collects else Pack(site.last, 0, 0)
    site.ask(site.client, site.upstream_pack(pack))
    site.run(2)
    assert not site.table.last_pack.tid
    site.ends.clear()
    site.run(2)
    assert site.table.last_pack.tid == pack.tid


def test_a_standby_runs_an_earlier_pack_that_the_bypassed_copy_has_reached() -> None:
    site = standby_bypassed_after_first()
    site.ends['S1'] = site.first - 1
    site.run(2)
    for tid in site.first, site.last:
        site.ask(site.client, site.upstream_pack(Pack(tid, 0, 0)))
        site.run(2)
    assert not site.table.last_pack.tid
    site.ends['S1'] = site.first
    site.run(3)
    assert site.table.last_pack.tid == site.first < site.table.packed
    site.ends.clear()
    site.run(3)
    assert site.table.last_pack.tid == site.last


@pytest.mark.parametrize('truncates', [False, True])
def test_a_standby_packs_anyway_if_it_has_to_repeat_a_truncation(truncates: bool) -> None:
    site = standby_bypassed_after_first()
    site.ask(site.client, site.upstream_pack(Pack(site.first, 0, site.last)))
    request = site.upstream_pack(Pack(site.first, 0, 0), keep=site.first if truncates else None)
    assert 'a pack is running here' in site.refusal(site.client, request)
    site.run(1)
    assert bool(site.table.last_pack.tid) == truncates


def test_the_pack_of_a_standby_also_waits_while_the_bypassed_storage_reconnects() -> None:
    site = standby_bypassed_after_first()
    site.ask(site.client, site.upstream_pack(Pack(site.last, 0, 0)))
    site.storages[0].leave()
    site.run(2)
    assert not site.table.last_pack.tid
    assert not site.serving.limited_holds.without_snapshots(0)      # it has no automatic packs


def test_a_standby_counts_the_absence_of_a_bypassed_storage_from_when_it_left() -> None:
    site = standby_bypassed_after_first()
    site.restart_behind(0)
    site.jump(2 * ABSENCE)
    assert site.table.letters('S1') == 'OO'
    site.storages[0].leave()
    site.ask(site.client, site.upstream_pack(Pack(site.last, 0, 0)))
    site.jump(RETURNS_WITHIN - 1)
    assert not site.table.last_pack.tid
    site.jump(2)
    assert site.table.last_pack.tid == site.last


def test_a_dead_bypassed_storage_does_not_make_a_standby_wait_for_another_absent_one() -> None:
    site = Machines('db1', 'db2', 'db3')
    site.bypass_s1()
    site.follow()
    site.storages[0].leave()
    site.jump(RETURNS_WITHIN)
    site.storages[1].leave()
    site.answer_all()
    site.ask(site.client, site.upstream_pack(Pack(site.last, 0, 0)))
    assert site.table.last_pack.tid == site.last


def test_the_next_primary_of_a_standby_waits_only_briefly_for_a_dead_bypassed_storage() -> None:
    site = Machines('db1', 'db2', 'db3')
    site.ends['S1'] = site.first
    site.bypass_s1()
    site.follow()
    site.run(CLAIM)
    site.ask(site.client, site.upstream_pack(Pack(site.last, 0, 0)))
    site.storages.pop(0).leave()
    site.next_term()
    site.run(2)
    assert not site.table.last_pack.tid
    site.jump(RETURNS_WITHIN)
    assert site.table.last_pack.tid == site.last


def test_a_pack_names_the_bypassed_storage_that_it_waits_for() -> None:
    site = standby_bypassed_after_first()
    site.ask(site.client, site.upstream_pack(Pack(site.last, 0, 0)))
    assert site.order(packets.DescribeIds()).pack_awaits == (
        'the bypassed storage S1 to copy that history')
    site.ends.clear()
    site.run(2)
    assert not site.order(packets.DescribeIds()).pack_awaits


def test_a_pack_names_a_storage_that_is_catching_up() -> None:
    site = Machines()
    site.restart_behind(0)
    site.client.say(OrderPack(site.last, 0))
    site.answer_all()
    assert site.order(packets.DescribeIds()).pack_awaits == 'S1 to catch up'


def holds_backup(site: Machines) -> bool:
    storage: Any = SimpleNamespace(internals=SimpleNamespace(ask=partial(site.ask, site.client)))
    facts = ClusterFacts(storage)
    assert facts.is_packing()       # the pin of a standby must not be confirmed yet
    return facts.holds_full_backup()


def test_a_waiting_pack_holds_a_full_backup_only_while_an_earlier_one_runs() -> None:
    site = standby_bypassed_after_first()
    site.ends['S1'] = site.first - 1
    site.run(2)
    for tid in site.first, site.last:
        site.ask(site.client, site.upstream_pack(Pack(tid, 0, 0)))
    assert not holds_backup(site)
    site.delay(packets.TableInForce, site.storages[1])
    site.ends['S1'] = site.first
    site.run(3)
    assert site.tables.newest.last_pack.tid == site.first and holds_backup(site)
    site.resume()
    assert site.table.last_pack.tid == site.first and not holds_backup(site)


def test_a_waiting_pack_holds_no_full_backup_after_a_gap() -> None:
    site = standby_bypassed_after_first()
    site.ask(site.client, site.upstream_pack(Pack(site.last, 0, 0)))
    pruned = packets.SetUpstream(PARIS, site.last, None, NO_PACK, '', pruned=site.last)
    site.ask(site.client, pruned)
    assert not holds_backup(site)


def test_the_pack_of_a_standby_does_not_wait_for_a_storage_that_is_only_absent() -> None:
    site = Machines()
    site.follow()
    site.run(CLAIM)
    site.storages[0].leave()
    site.answer_all()
    site.ask(site.client, site.upstream_pack(Pack(site.last, 0, 0)))
    assert site.table.last_pack.tid == site.last


# -- changes of the table -------------------------------------------------------------------------
def test_a_tweak_keeps_the_bypassed_copy_until_enough_others_are_readable() -> None:
    """S3 replicates from S2 alone, which verifies both.  So the second tweak has no other reason
    to keep S1."""
    site = Machines()
    site.add_spare()
    site.add_spare()
    site.bypass_s1()
    site.hold_replication(3)
    site.order(packets.SetReplicas(2))
    for _ in range(2):
        site.order(packets.Tweak(('S1',), False))
        assert [site.table.letters(id) for id in ('S1', 'S3', 'S4')] == ['OO', 'UU', 'OO']
    site.resume()
    site.run(3)
    assert site.table.letters('S4') == 'UU' and not site.table.rows_of('S1')


def test_an_out_of_date_copy_stays_until_the_remaining_ones_are_verified() -> None:
    site = Machines('db1', 'db2', 'db3')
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
    assert site.table.letters('S1') == 'UU' and not site.table.rows_of('S3')

    site.order(packets.SetBypassSlow(True))
    site.bypass_s1()
    site.run(4)
    assert site.table.letters('S3') == 'UU'

    site.slow.clear()
    site.order(packets.SetBypassSlow(False))
    site.run(2)
    site.jump(100)
    site.jump(DAY - 200)
    site.run(3)
    assert site.table.letters('S1') == site.table.letters('S3') == 'UU'
    site.jump(200)
    site.run(3)
    assert not site.table.rows_of('S3')


# -- commands that need the bypassed copy ---------------------------------------------------------
@pytest.mark.parametrize('is_connected', [False, True])
def test_maintenance_is_advised_only_if_the_bypassed_storage_is_there(is_connected: bool) -> None:
    site = Machines()
    site.bypass_s1()
    if not is_connected:
        site.storages[0].leave()
    refusal = site.refusal(site.admin, packets.DropStorage('S2'))
    assert 'there is no other readable copy' in refusal
    assert ('neoctl maintenance S2' in refusal) == is_connected


def test_maintenance_is_not_advised_for_partitions_that_the_bypassed_storage_lacks() -> None:
    site = Machines('db1', 'db2', 'db3')
    site.bypass_s1()
    site.tables.write(site.table.next([{'S1': CellState.OUT_OF_DATE, 'S2': CellState.UP_TO_DATE},
                                       {'S3': CellState.UP_TO_DATE}]))
    site.talk.act()
    site.answer_all()
    assert 'neoctl maintenance S2' in site.refusal(site.admin, packets.DropStorage('S2'))
    assert 'To make copies elsewhere' in site.refusal(site.admin, packets.DropStorage('S3'))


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

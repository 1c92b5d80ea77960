"""When exactly the primary packs and prunes, and for how long each hold counts."""
from typing import Any

import pytest

from neo.cluster.notes.declared import SCHEDULED_PACK, WAITING_PACK, ScheduledPack, WaitingPack
from neo.cluster.table.collecting import WORKER
from neo.master.serving.history.holds import AWAY
from neo.master.serving.history.packing import CLAIM
from neo.master.serving.history.pruning import RETRY
from neo.master.serving.history.standby_waits import STALLED
from neo.protocol import packets
from neo.protocol.limits import PEER_TIMEOUT, PRUNED_AT_ONCE
from neo.protocol.packets import (FindRecorded, HoldHistory, ListEmptied, MeasureGrowth,
                                  OldestSnapshot, OrderPack, SetPolicy, SurveyPruning)
from neo.protocol.types import MAX_TID, NO_PACK, Cut, HoldKind, Pack

from .branching import PARIS, Branching
from .conversation import Conversation, begin, finish
from .interruptions import SHORT_WAITS
from .machines import Machines
from .timed import DAY, Timed, figure


@pytest.mark.parametrize('command', [
    packets.PlanHistory(0), packets.ReleaseHold('backup'), packets.SetPackGc(False),
    packets.PlanFollowing(), packets.Takeover(False), packets.SetMaintenance('S1', 1),
    packets.Retire(('S1',), False)], ids=lambda command: type(command).__name__)
def test_a_command_needs_a_running_cluster(command: Any) -> None:
    admin = Conversation().admin()
    admin.say(command)
    assert 'must be RUNNING' in admin.take(packets.Error)[0].message


# -- commands -------------------------------------------------------------------------------------
def test_a_truncation_can_go_back_exactly_to_the_pack() -> None:
    site = Timed()
    site.ask(site.client, OrderPack(site.first, 0))
    site.admin.say(packets.Truncate(site.first))
    site.answer_all(packets.FindLast)
    assert site.tables.newest.cuts[-1].tid == site.first


def test_no_truncation_is_needed_if_no_later_tid_was_ever_used() -> None:
    site = Timed()
    history = site.talk.node.cluster.history
    site.next_term(cuts=(Cut(b'f' * 16, history, site.first, site.last, (), 0, 0),))
    assert 'nothing to remove' in site.order(packets.Truncate(site.last)).message


def test_commands_wait_for_an_automatic_pack() -> None:
    site = keeping(0)
    site.delay(packets.TableInForce)
    site.run(1)
    for peer, command in ((site.admin, packets.Truncate(site.last)),
                          (site.client, OrderPack(site.commit(), 0))):
        assert 'an automatic pack is running' in site.refusal(peer, command)


def test_a_command_does_not_wait_for_an_automatic_pack_that_is_over() -> None:
    site = keeping(0)
    site.run(1)
    assert site.table.last_pack.tid == site.last
    tid = site.commit()
    site.ask(site.client, OrderPack(tid, 0))
    assert site.table.last_pack.tid == tid


@pytest.mark.parametrize('has_policy, refusal', [
    (False, 'a pack up to'), (True, 'an automatic pack is running')])
def test_the_next_primary_takes_a_pack_for_automatic_if_history_is_limited(
        has_policy: bool, refusal: str) -> None:
    site = Timed()
    if has_policy:
        site.order(SetPolicy('keep-history', DAY))
    site.delay(packets.TableInForce)
    site.next_term(packed=site.first)
    assert refusal in site.refusal(site.talk.client(database='worker'), OrderPack(site.last, 0))


def test_commands_wait_for_the_pack_of_an_automatic_collection() -> None:
    site = Timed()
    site.delay(packets.TableInForce)
    site.talk.client(name=WORKER).say(OrderPack(0, site.last))
    assert 'an automatic pack is running' in site.refusal(site.client, OrderPack(site.last, 0))


def test_a_manual_pack_does_not_become_automatic_when_a_collection_waits_for_it() -> None:
    site = Timed()
    site.delay(packets.TableInForce)
    site.client.say(OrderPack(site.first, 0))
    site.talk.client(name=WORKER).say(OrderPack(0, 0))
    assert 'a pack up to' in site.refusal(site.client, OrderPack(site.last, 0))


@pytest.mark.parametrize('name, pause', [(WORKER, 0), ('neoctl pack', CLAIM)])
def test_automatic_packs_pause_only_for_the_next_step_of_a_manual_pack(
        name: str, pause: float) -> None:
    site = keeping(0)
    site.ask(site.talk.client(name=name), OrderPack(0, 0))
    site.run(CLAIM + 1)
    assert site.seconds_of(MeasureGrowth) == [max(1, pause)]


def test_a_pack_ends_as_soon_as_its_slowest_storage_is_lost() -> None:
    site = Timed()
    site.delay(packets.TableInForce, site.storages[0])
    site.client.say(OrderPack(site.last, 0))
    site.answer_all()
    assert not site.client.hears(OrderPack.Answer)
    site.storages[0].leave()
    assert site.client.hears(OrderPack.Answer)


def test_a_pack_begins_without_any_client() -> None:
    site = Timed()
    site.client.say(OrderPack(site.last, 0))
    site.client.leave()
    site.answer_all()
    assert site.table.last_pack.tid == site.last


def test_a_pack_names_each_thing_that_it_waits_for_and_holds_no_backup_meanwhile() -> None:
    site = Timed()
    packing = site.serving.packing
    assert not packing.only_waits()
    late = site.talk.client()
    site.delay(packets.TableChanged, late)
    site.delay(packets.Lock)
    finish(site.client, begin(site.client), site.storages, oids=(0, 1))
    site.client.say(OrderPack(site.last, 0))
    assert packing.awaited == 'a new partition table'
    site.answer_all()
    assert packing.awaited.startswith('an open transaction of ' + late.id)
    assert packing.only_waits()
    late.leave()
    site.answer_all()
    assert packing.awaited == 'commits to finish'
    site.withheld.clear()
    site.answer_all()
    assert site.table.last_pack.tid == site.last and not packing.awaited


def test_a_client_learns_that_its_pack_waits_for_a_standby_and_the_note_ends_with_that() -> None:
    site = Timed()
    site.ask(site.talk.client(), HoldHistory(HoldKind.STANDBY, site.first, 7))
    site.delay(packets.PackAdvanced, site.client)
    site.client.say(OrderPack(site.last, 0))
    site.answer_all()
    assert site.client.last(packets.PackAdvanced)[0].awaits_standby
    assert site.serving.packing.awaited == 'a standby to copy that history'
    assert site.talk.node.notes.read(WAITING_PACK)
    site.jump(STALLED + 1)
    assert site.table.last_pack.tid == site.last and not site.talk.node.notes.read(WAITING_PACK)


def test_a_repeated_pack_removes_the_metadata_that_the_first_one_has_kept() -> None:
    site = Timed()
    site.ask(site.client, OrderPack(site.last, 0))
    site.order(packets.SetPackMetadata(True))
    assert not site.table.pruned
    site.client.say(OrderPack(site.last, 0))
    site.answer_all()
    assert site.table.pruned == site.last


def test_a_standby_starts_a_pack_only_after_the_previous_one() -> None:
    site = Branching()
    site.follow()
    site.delay(packets.TableInForce, site.storages[0])
    for tid in site.first, site.last:
        site.ask(site.client, site.upstream_pack(Pack(tid, 0, 0)))
    assert (site.table.last_pack.tid, site.table.packed) == (site.first, site.last)
    assert site.serving.packing.awaited == 'the previous pack'
    site.storages[0].say(packets.PackProgress(site.table.last_pack, 1000, 0))
    assert site.tables.newest.last_pack.tid == site.last


def test_the_next_primary_of_an_active_site_does_not_wait_for_reports_on_an_earlier_pack() -> None:
    site = Timed()
    site.ask(site.client, OrderPack(site.first, 0))
    site.delay(packets.TableInForce)
    site.next_term(packed=site.last)
    assert site.table.last_pack.tid == site.last


@pytest.mark.parametrize('is_standby', [False, True])
def test_only_the_next_primary_of_a_standby_runs_an_adopted_pack(is_standby: bool) -> None:
    site = Branching()
    if is_standby:
        site.follow()
    site.next_term(packed=site.last, last_pack=Pack(0, site.last, 0))
    site.answer_all()
    assert site.table.last_pack.tid == (site.last if is_standby else 0)


def test_a_stale_note_does_not_make_a_finished_pack_wait_for_a_standby() -> None:
    site = Timed()
    site.ask(site.client, OrderPack(site.last, 0))
    site.talk.node.notes.put(WAITING_PACK, WaitingPack(site.last, int(site.talk.now)))
    site.next_term()
    site.ask(site.client, HoldHistory(HoldKind.STANDBY, site.first, 7))
    assert not site.serving.packing.awaits_standby()


def test_a_standby_is_packing_while_the_table_that_prunes_is_pending() -> None:
    site = Branching()
    site.follow()
    site.ask(site.client, site.upstream_pack(Pack(site.last, 0, 0)))
    assert site.serving.packing.is_over()
    site.client.say(packets.SetUpstream(PARIS, site.last, None, NO_PACK, '', pruned=site.last))
    assert site.tables.pending and not site.serving.packing.is_over()
    site.answer_all()
    assert site.serving.packing.is_over()


@pytest.mark.parametrize('has_packed', [False, True])
def test_missing_partitions_leave_a_pack_unfinished_only_if_there_is_one(has_packed: bool) -> None:
    """S1 is lost, and S2 is readable only in a pending table."""
    site = Machines('db1', 'db2', 'db3')
    if has_packed:
        site.ask(site.client, OrderPack(site.last, 0))
    site.restart_behind(1)
    site.restart_behind(2)
    site.withheld.clear()
    site.delay(packets.WriteTable)
    site.answer_all()
    site.storages[0].leave()
    assert site.serving.packing.is_over() != has_packed


# -- the remaining time ---------------------------------------------------------------------------
def estimate_after(site: Timed, *thousandths: int) -> int | None:
    """S1 reports its progress every 2 s.  Return the seconds that it is expected to need still."""
    for done in thousandths:
        site.run(2)
        site.storages[0].say(packets.PackProgress(site.table.last_pack, done, 0))
    return {report.storage: report.seconds for report in site.serving.packing.progress()}['S1']


def test_a_report_without_progress_raises_the_estimate() -> None:
    site = Timed()
    site.delay(packets.TableInForce, site.storages[0])
    site.client.say(OrderPack(site.last, 0))
    assert estimate_after(site, 200, 300) == 14
    assert estimate_after(site, 300) == 28


def test_the_estimate_ignores_an_earlier_pack_that_the_storage_has_not_finished() -> None:
    site = Machines()
    site.bypass_s1()            # so the first pack ends without it
    site.delay(packets.TableInForce, site.storages[0])
    site.ask(site.client, OrderPack(site.first, 0))
    site.storages[0].say(packets.PackProgress(site.table.last_pack, 10, 0))
    site.ask(site.client, OrderPack(site.last, 0))
    site.order(packets.SetBypassSlow(False))
    assert estimate_after(site, 200, 300) == 14


# -- a collection that a standby has scheduled ----------------------------------------------------
def scheduling(collects: bool = True) -> Branching:
    """A standby whose pack up to `first` waits for a client.  It collects up to `last`."""
    site = Branching()
    site.follow()
    site.delay(packets.TableChanged, site.talk.client())
    pack = Pack(site.first, 0, site.last if collects else 0)
    site.client.say(site.upstream_pack(pack))
    site.answer_all()
    assert (site.table.packed, site.table.last_pack) == (site.first, NO_PACK)
    return site


def has_forgotten_the_collection(site: Branching) -> bool:
    return not site.table.last_pack.collected and not site.talk.node.notes.read(SCHEDULED_PACK)


@pytest.mark.parametrize('collects', [False, True])
def test_a_pack_is_noted_only_if_it_collects(collects: bool) -> None:
    assert bool(scheduling(collects).talk.node.notes.read(SCHEDULED_PACK)) == collects


def test_the_next_primary_runs_a_collection_up_to_the_last_visible_transaction() -> None:
    site = scheduling()
    site.next_term(upstream=PARIS._replace(whole=site.last))
    assert site.table.last_pack.collected == site.last


def test_the_next_primary_forgets_a_collection_whose_deletions_are_hidden() -> None:
    site = scheduling()
    site.next_term(upstream=PARIS._replace(whole=site.last - 1))
    assert has_forgotten_the_collection(site)


def test_the_next_primary_forgets_a_collection_whose_deletions_it_lacks() -> None:
    site = scheduling()
    site.talk.node.notes.put(SCHEDULED_PACK, ScheduledPack(site.first, site.last + 1))
    site.next_term()
    assert has_forgotten_the_collection(site)


def test_the_next_primary_forgets_the_collection_of_another_pack() -> None:
    site = scheduling()
    site.next_term(packed=site.last)
    assert has_forgotten_the_collection(site)


def test_the_next_primary_forgets_a_collection_if_no_pack_is_due() -> None:
    site = scheduling()
    site.next_term(last_pack=Pack(site.first, site.last, 0))
    assert has_forgotten_the_collection(site)


# -- automatic packs ------------------------------------------------------------------------------
def keeping(seconds: int) -> Timed:
    """`first` and `last` have expired.  Unless `seconds` is 0, more expires all the time."""
    site = Timed()
    if seconds:
        site.jump(2 * seconds)
        site.commit()
    site.began = site.talk.now
    site.order(SetPolicy('keep-history', seconds))
    return site


def is_held(site: Timed) -> bool:
    return bool(figure(site.serving.automatic_packs, 'history_held'))


@pytest.mark.parametrize('finds_nothing', [False, True])
def test_a_pack_is_due_after_a_tenth_of_the_kept_time(finds_nothing: bool) -> None:
    site = keeping(110)
    if finds_nothing:
        site.answers[MeasureGrowth] = MeasureGrowth.Answer(0, 0, 0)
    site.run(24)
    assert site.seconds_of(MeasureGrowth) == [1, 12, 23]


def test_a_snapshot_at_the_pack_time_does_not_hasten_the_next_pack() -> None:
    site = keeping(110)
    site.answers[MeasureGrowth] = MeasureGrowth.Answer(site.last, 0, 0)
    site.snapshots[site.client] = site.last
    site.run(12)
    assert site.seconds_of(MeasureGrowth) == [1, 12]


def test_an_idle_cluster_is_not_measured_again() -> None:
    site = keeping(0)
    site.run(9)
    assert site.seconds_of(MeasureGrowth) == [1]
    assert figure(site.serving.automatic_packs, 'history_seconds') == 9


@pytest.mark.parametrize('missing, packs', [(1, 1), (0, 2)])
def test_growth_makes_a_pack_due_early(missing: int, packs: int) -> None:
    site = keeping(0)
    site.run(0)
    tid = site.commit()
    site.run(1)
    site.answers[MeasureGrowth] = MeasureGrowth.Answer(tid, SHORT_WAITS.packs.least - missing, 0)
    site.run(1)
    assert figure(site.serving.automatic_packs, 'automatic_packs') == packs


def test_a_snapshot_is_polled_less_and_less_often() -> None:
    site = keeping(0)
    site.snapshots[site.client] = 0
    site.run(6)
    assert site.seconds_of(OldestSnapshot) == [1, 2, 4, 6]


@pytest.mark.parametrize('end', ['release', 'policy', 'pack'])
def test_a_hold_is_shown_only_while_it_prevents_packs(end: str) -> None:
    site = keeping(110)
    site.ask(site.client, HoldHistory(HoldKind.STANDBY, 0, 7))
    site.run(2)
    assert is_held(site) and not site.seconds_of(MeasureGrowth)
    if end == 'release':
        assert site.has_logged_order(site.order(packets.ReleaseHold('00000007')).message)
        site.run(1)
    elif end == 'policy':
        site.order(SetPolicy('keep-history', DAY))
    else:
        site.ask(site.talk.client(database='worker'), OrderPack(site.commit(), 0))
        site.run(1)
    assert not is_held(site)


def test_a_hold_with_no_transaction_below_it_is_shown() -> None:
    site = keeping(0)
    site.ask(site.client, HoldHistory(HoldKind.STANDBY, site.first - 1, 7))
    site.answers[MeasureGrowth] = MeasureGrowth.Answer(0, 0, 0)
    site.run(1)
    assert is_held(site)


def test_storages_look_for_the_last_transaction_below_a_hold() -> None:
    site = keeping(0)
    site.ask(site.client, HoldHistory(HoldKind.STANDBY, site.first, 7))
    site.delay(MeasureGrowth)
    site.run(1)
    assert site.storages[0].take(MeasureGrowth)[0].upto == site.first


def test_the_plan_says_which_copies_are_behind() -> None:
    site = Timed()
    for key, tid in enumerate([site.first, site.last]):
        site.ask(site.client, HoldHistory(HoldKind.STANDBY, tid, key))
    behind, complete = site.order(packets.PlanHistory(0)).copies
    assert 'and holds packs back' in behind and 'and can hold packs back' in complete


def test_a_slow_clock_is_no_problem_if_no_history_is_kept() -> None:
    site = Timed()
    site.next_term(clock=2 * DAY)
    assert 'clock is behind' in site.serving.limited_holds.problem(DAY)
    assert not site.serving.limited_holds.problem(0)


def test_a_slow_clock_is_noted_even_if_no_pack_is_due() -> None:
    site = Timed()
    site.ask(site.client, OrderPack(site.last, 0))
    site.order(SetPolicy('keep-history', DAY))
    site.next_term(clock=2 * DAY)
    site.commit()
    site.run(2)
    site.talk.now += 2 * DAY
    site.next_term()
    site.jump(20)
    site.run(3)
    hold, = site.serving.limited_holds.without_snapshots(DAY)
    assert 'whose clock was behind' in hold.holder


# -- the holds of clients -------------------------------------------------------------------------
def with_silent_client() -> tuple[Timed, Any]:
    """The client has joined after `last`, so a pack up to there runs after the poll's timeout."""
    site = keeping(0)
    silent = site.talk.client()
    site.delay(OldestSnapshot, silent)
    site.run(1 + PEER_TIMEOUT / 4)
    assert site.table.last_pack.tid == site.last
    return site, silent


def test_a_late_answer_starts_no_second_pack() -> None:
    site, silent = with_silent_client()
    silent.reply(OldestSnapshot, MAX_TID, 0)
    assert not site.tables.pending


def test_a_silent_client_is_asked_only_once() -> None:
    site, silent = with_silent_client()
    silent.take(OldestSnapshot)
    site.commit()
    site.run(3)
    assert is_held(site) and not silent.hears(OldestSnapshot)


def test_a_returning_client_is_asked_at_once() -> None:
    talk = keeping(0).talk
    assert talk.client(cluster_id=talk.node.cluster.id).hears(OldestSnapshot)


def test_the_hold_of_a_lost_importer_expires() -> None:
    site = keeping(0)
    site.ask(site.client, HoldHistory(HoldKind.IMPORT, 0, 0))
    site.client.leave()
    site.run(SHORT_WAITS.holds.reconnect - 1)
    assert not site.table.packed
    site.run(3)
    assert site.table.packed == site.last


@pytest.mark.parametrize('earlier, later', [([1] * AWAY, 2), (range(AWAY), None)])
def test_a_leaving_client_prolongs_no_other_hold_needlessly(earlier: Any, later: Any) -> None:
    site = Timed()
    for tids in earlier, [later]:
        for tid in tids:
            client = site.talk.client()
            client.say(HoldHistory(HoldKind.SNAPSHOT, tid, 0))
            client.leave()
        site.run(SHORT_WAITS.holds.reconnect - 1)
    held = [hold.tid for hold in site.serving.holds.snapshots() if 'disconnected' in hold.holder]
    assert held == ([later] if later else [])


# -- pruning --------------------------------------------------------------------------------------
def surveying() -> Timed:
    site = Timed()
    site.order(packets.SetPackMetadata(True))
    site.client.say(OrderPack(site.last, 0))
    site.answer_all()
    return site


def all_reply(site: Timed, kind: type, *fields: Any) -> Any:
    return [storage.reply(kind, *fields) for storage in site.storages][0]


def proposing() -> Timed:
    """The candidates begin at tid 5, and no storage has missed a step."""
    site = surveying()
    all_reply(site, SurveyPruning, site.last, 5, MAX_TID, 0, 0)
    return site


def test_an_order_that_only_waits_prunes_nothing() -> None:
    site = Timed()
    site.ask(site.client, OrderPack(site.last, 0))
    site.order(packets.SetPackMetadata(True))
    site.ask(site.client, OrderPack(0, 0))
    assert not site.table.pruned


def test_a_round_is_confirmed_and_a_storage_can_ask_for_the_next() -> None:
    site = proposing()
    assert all_reply(site, ListEmptied, (), site.last) == ListEmptied(5, site.last, MAX_TID)
    assert all(storage.take(packets.PrunedUpTo)[0].stop == site.last for storage in site.storages)
    site.storages[0].say(packets.PruningWanted())
    assert all(storage.hears(SurveyPruning) for storage in site.storages)


def test_a_step_ends_before_the_first_tid_that_a_storage_has_not_listed() -> None:
    site = proposing()
    for storage, answer in zip(site.storages, [((5,), 6), ((6,), 9), ((), 9)]):
        storage.reply(ListEmptied, *answer)
    assert all_reply(site, FindRecorded, ()).tids == (5,)


def test_a_step_can_be_exactly_full() -> None:
    site, tids = proposing(), tuple(range(5, 5 + PRUNED_AT_ONCE))
    all_reply(site, ListEmptied, tids, site.last)
    assert all_reply(site, FindRecorded, ()).tids == tids


def test_a_round_without_progress_is_repeated_after_a_pause() -> None:
    site = proposing()
    all_reply(site, ListEmptied, (), 5)
    assert not site.storages[0].heard
    site.run(RETRY)
    assert site.storages[0].hears(SurveyPruning)


def test_a_round_that_lacks_a_storage_begins_after_a_pause() -> None:
    site = proposing()
    all_reply(site, ListEmptied, (), site.last)
    site.storages.pop().leave()
    site.storages[0].say(packets.PruningWanted())
    site.answer_all()
    assert not site.storages[0].hears(SurveyPruning)
    site.run(RETRY)
    assert site.storages[0].hears(SurveyPruning)


def test_nothing_is_pruned_after_the_end_of_the_term() -> None:
    site = proposing()
    all_reply(site, ListEmptied, (5,), site.last)
    site.talk.node.begin_again('a test')
    all_reply(site, FindRecorded, ())
    assert not any(storage.hears(packets.Prune) for storage in site.storages)

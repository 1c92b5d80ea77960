"""How truncations, packs and holds depend on the marks and the role of the cluster."""
from typing import Any

import pytest

from neo.cluster.table.policies import LONGEST
from neo.protocol import packets
from neo.protocol.limits import RESTART_IDLE
from neo.protocol.packets import HoldHistory, IsPacking, OrderPack, SetPackGc, Truncate
from neo.protocol.types import NO_SITE, ClusterState, HoldKind, Offer

from .branching import PARIS, Branching
from .conversation import begin, finish


def test_a_site_that_has_handed_over_is_not_truncated() -> None:
    site = Branching()
    offer = Offer(b'a' * 16, PARIS.cluster_id, site.talk.node.cluster.history, site.last)
    site.next_term(site=NO_SITE._replace(fenced=True, offer=offer))
    assert 'read-only' in site.refusal(site.admin, Truncate(0))
    assert not site.tables.newest.cuts


@pytest.mark.parametrize('mark', [packets.AdoptFacts(0, 0, 0, True), packets.MarkPlaceholders()],
                         ids=['restore', 'placeholders'])
def test_emptying_removes_a_mark_even_without_transactions(mark: Any) -> None:
    site = Branching()
    site.order(Truncate(0))
    site.ask(site.client, mark)
    site.order(Truncate(0))
    assert not site.table.restoring
    assert not site.table.policies.placeholders


def test_a_truncation_that_keeps_transactions_leaves_a_restore_unfinished() -> None:
    site = Branching()
    site.mark_restore(True)
    assert 'nothing to remove' in site.order(Truncate(site.last)).message
    assert 'were removed' in site.order(Truncate(site.first)).message
    assert site.table.restoring


def test_a_cut_is_clean_only_if_it_keeps_the_last_collection() -> None:
    site = Branching()
    site.write()
    site.ask(site.client, OrderPack(site.first, site.last))
    site.order(Truncate(site.last))
    site.order(Truncate(site.first))
    clean, _ = site.table.cuts
    assert site.ask(site.client, IsPacking()).clean_cuts == (clean.history,)


def test_a_cut_of_unpacked_history_takes_no_place_among_the_clean_ones() -> None:
    site = Branching()
    site.order(Truncate(site.first))
    assert not site.ask(site.client, IsPacking()).clean_cuts


def test_an_invalid_period_of_history_has_no_preview() -> None:
    site = Branching()
    assert 'keep-history' in site.refusal(site.admin, packets.PlanHistory(LONGEST + 1))


def test_late_reports_are_ignored_during_a_recovery() -> None:
    site = Branching()
    site.admin.say(Truncate(0))
    site.answer_all()
    assert site.talk.node.phase == ClusterState.RECOVERING
    site.admin.say(packets.CollectProgress(1, 'reading', 5))
    site.storages[0].say(packets.PruningWanted())
    assert site.admin.open
    assert site.storages[0].open


def test_a_pack_waits_for_a_standby_that_is_copying_that_history() -> None:
    site = Branching()
    follower = site.talk.client()
    site.ask(follower, HoldHistory(HoldKind.STANDBY, site.first, 7))
    site.client.say(OrderPack(site.last, 0))
    site.run(2)
    assert not site.table.last_pack.tid
    site.ask(follower, HoldHistory(HoldKind.STANDBY, site.last, 7))
    site.run(2)
    assert site.table.last_pack.tid == site.last


def test_after_an_outage_only_the_hold_of_the_standby_releases_commits() -> None:
    site = Branching()
    of_standby = HoldHistory(HoldKind.STANDBY, site.last, 7)
    site.ask(site.client, of_standby)
    site.jump(RESTART_IDLE)
    site.next_term()
    finish(site.client, begin(site.client), site.storages)
    site.ask(site.talk.client(), HoldHistory(HoldKind.BACKUP, site.last, 8))
    assert not site.client.hears(packets.Finish.Answer)
    site.ask(site.talk.client(), of_standby)
    assert site.client.hears(packets.Finish.Answer)


def test_only_an_operator_is_told_that_pack_gc_does_not_reach_the_upstream() -> None:
    site = Branching()
    site.follow()
    assert 'does not change cluster paris' in site.order(SetPackGc(False)).message
    assert 'paris' not in site.ask(site.client, SetPackGc(False)).message

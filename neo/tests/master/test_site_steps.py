"""The timeouts and refusals of switchovers, takeovers and promotions."""
from typing import Any

import pytest

from neo.cluster.ids import standby_key
from neo.cluster.notes.declared import COLLECTION, STANDBYS
from neo.cluster.table.timeline_ids import Event, start_of
from neo.protocol import packets
from neo.protocol.limits import (MAX_EPOCH_STEP, RESTART_IDLE, SWITCH_LAG, SWITCH_PAUSE,
                                 SWITCH_PREPARE)
from neo.protocol.packets import HoldHistory, SetClusterState, SetPolicy, Switchover, Takeover
from neo.protocol.types import NO_PACK, NO_SITE, Claim, ClusterState, HoldKind, Site, Upstream

from .conversation import begin, finish
from .interruptions import OTHER_SITE, other_site_takes_over
from .test_interrupted_switchover import IN_STEP, OTHER_TIMELINE, UNRELATED, Grant, Promotion
from .timed import DAY, Timed

START = SetClusterState(ClusterState.STARTING_BACKUP)
STOP = SetClusterState(ClusterState.STOPPING_BACKUP)
SWITCH = Switchover(False, None)
UPSTREAM = Upstream('other', OTHER_SITE, OTHER_TIMELINE, None, None)


class Active(Timed, Grant):
    pass


class Standby(Timed, Promotion):
    pass


def switch(site: Active | Standby, /, **differences: Any) -> None:
    site.differences = differences
    site.relay()
    assert site.has_logged_order(site.order(SWITCH).message)


def attempt(site: Timed) -> Any:
    return site.serving.switching.report().attempt


def failure_after(site: Active | Standby, seconds: float) -> str:
    site.run(seconds - 1)
    site.relay()
    assert site.watcher.last(packets.RelaySite.Answer)[0].urgent and not attempt(site).failed
    site.run(1)
    assert attempt(site).failed
    return attempt(site).text


def test_writes_pause_at_once_if_the_lag_is_just_acceptable() -> None:
    site = Active()
    site.differences = {'lag': IN_STEP._replace(milliseconds=int(1000 * SWITCH_LAG))}
    site.relay()
    site.admin.say(SWITCH)
    assert site.tables.newest.site.fenced and attempt(site).text == 'pausing writes'


def test_a_switchover_gives_up_on_a_lagging_standby() -> None:
    site = Active()
    switch(site, lag=None)
    assert attempt(site).text == 'waiting for cluster other to catch up'
    assert 'to catch up' in failure_after(site, SWITCH_PREPARE)


def test_writes_resume_if_the_standby_does_not_see_the_offer() -> None:
    site = Active()
    switch(site, saw_offer=None)
    assert 'to answer' in failure_after(site, SWITCH_PAUSE) and not site.table.read_only


def test_a_standby_gives_up_later_than_its_upstream_would() -> None:
    site = Standby()
    switch(site, site=NO_SITE)
    assert 'in time' in failure_after(site, SWITCH_PREPARE + 4 * SWITCH_PAUSE)


def test_no_automatic_pack_begins_during_a_switchover() -> None:
    site = Active()
    site.order(SetPolicy('keep-history', 0))
    switch(site, lag=None)
    site.run(3)
    assert not site.table.packed


@pytest.mark.parametrize('command', [START, SWITCH, Takeover(False)])
def test_no_command_is_decided_while_the_upstream_changes(command: Any) -> None:
    site = Standby()
    site.follow(history=UNRELATED)
    assert 'another change is in progress' in site.refusal(site.admin, command)


def test_the_follower_waits_while_the_upstream_changes() -> None:
    site = Standby()
    site.follow(history=UNRELATED)
    for request in (packets.Follow(IN_STEP),
                    packets.SetUpstream(UPSTREAM, site.last, None, NO_PACK, '')):
        assert 'another change is in progress' in site.refusal(site.client, request)


def test_a_request_for_the_standby_role_ends_with_the_term() -> None:
    site = Timed()
    site.admin.say(START)
    site.next_term()
    assert 'repeat the command' in site.admin.take(packets.Error)[0].message


@pytest.mark.parametrize('command, text', [(STOP, 'accepts writes'), (Takeover(False), 'epoch 1')])
def test_a_promotion_notes_a_hold_for_the_previous_upstream(command: Any, text: str) -> None:
    site, key = Standby(), standby_key(OTHER_SITE)
    site.ask(site.watcher, HoldHistory(HoldKind.STANDBY, site.first, key))
    site.admin.say(command)
    assert site.has_logged_order(text)
    assert site.talk.node.notes.first(STANDBYS)[:2] == (key, site.last if command is STOP else 0)


def test_a_standby_notes_that_a_collection_may_be_unfinished() -> None:
    site = Standby()
    site.ask(site.client, packets.AdoptPolicies(site.table.policies._replace(keep_history=DAY)))
    *_, is_unfinished = site.talk.node.notes.first(COLLECTION)
    assert is_unfinished


def test_a_fenced_site_follows_the_epoch_that_fenced_it() -> None:
    site = Timed()
    next(other_site_takes_over(site))
    site.answer_all()
    site.ask(site.client, packets.SetUpstream(
        UPSTREAM, site.last, None, NO_PACK, '', site=site.table.site._replace(fenced=False),
        automatic=True))
    assert site.table.follows


@pytest.mark.parametrize('epoch, fences', [(MAX_EPOCH_STEP, True), (MAX_EPOCH_STEP + 1, False)])
def test_only_a_plausible_epoch_fences(epoch: int, fences: bool) -> None:
    site = Timed()
    site.client.say(packets.ReportTakeover(Claim(
        'other', OTHER_SITE, site.talk.node.cluster.id, Site(epoch, UNRELATED, False, 1, None))))
    assert site.tables.newest.site.fenced == fences


@pytest.mark.parametrize('is_relayed', [False, True])
def test_commits_after_an_outage_wait_only_until_the_standby_reports(is_relayed: bool) -> None:
    site = Active()
    hold = HoldHistory(HoldKind.STANDBY, site.last, 7)
    site.ask(site.watcher, hold)
    site.jump(RESTART_IDLE)
    site.next_term()
    site.watcher = site.talk.client()
    finish(site.client, begin(site.client), site.storages, oids=(0,))
    assert not site.storages[0].hears(packets.Lock)
    if is_relayed:
        site.relay()
    else:
        site.watcher.say(hold)
    assert site.storages[0].hears(packets.Lock)


def test_a_site_that_a_report_has_fenced_can_take_over_again() -> None:
    site = Active()
    assert not site.order(Takeover(False)).changes
    cluster = site.talk.node.cluster
    site.differences = {
        'site': Site(1, OTHER_TIMELINE, False, 1, None),
        'upstream': Upstream(cluster.name, cluster.id, cluster.history, site.last, OTHER_TIMELINE)}
    site.relay()
    site.answer_all()
    site.relay()
    assert site.watcher.last(packets.RelaySite.Answer)[0].follow
    assert site.order(Takeover(True)).changes and site.table.read_only
    assert site.order(Takeover(False)).changes and not site.table.read_only


def test_a_takeover_between_equal_versions_does_not_warn_of_them() -> None:
    site = Standby()
    site.relay()
    assert 'finalized' not in site.order(Takeover(True)).message


def test_the_timeline_of_a_switchover_says_that_nothing_was_lost() -> None:
    site = Promotion()
    assert site.decides_within(10)
    start = start_of(site.tables.newest.cuts[-1].history)
    assert start and start.event is Event.SWITCHOVER

"""Neither site hands over or takes the right to write while there is an obstacle, before whichever
step it arises."""
from typing import Any

import pytest

from neo.protocol import packets
from neo.protocol.types import NO_PACK, NO_SITE, Attempt, ClusterState, Lag, Offer, Upstream

from .conversation import begin, finish
from .interruptions import (FOREVER, OTHER_SITE, Event, Procedure, Steps, cluster_stops,
                            import_begins, interrupt_each_step,
                            other_site_takes_over, restore_begins, table_is_pending, term_ends)

IN_STEP = Lag(0, 0, False, '')
OTHER_TIMELINE, UNRELATED = b't' * 16, b'u' * 16


class TwoSites(Procedure):
    """The other site reports the same as this one, except for its role and the `differences`."""

    def __init__(self) -> None:
        super().__init__()
        self.watcher = self.talk.client()
        self.differences: dict[str, Any] = {}

    def other_role(self, here: Any) -> dict[str, Any]:
        raise NotImplementedError

    def relay(self) -> None:
        self.watcher.say(packets.DescribeSite())
        if self.watcher.hears(packets.DescribeSite.Answer):
            here = self.watcher.take(packets.DescribeSite.Answer)[0].report
            there = here._replace(cluster='other', cluster_id=OTHER_SITE, history=OTHER_TIMELINE,
                                  watches=here.cluster_id, site=NO_SITE, attempt=None, obstacle='')
            there = there._replace(**self.other_role(here) | self.differences)
            self.watcher.say(packets.RelaySite(there, ''))

    def reports(self, **differences: Any) -> Steps:
        self.differences = differences
        self.relay()
        yield None
        self.differences = {}

    def script(self) -> Steps:
        while True:
            self.relay()
            yield None
            self.tick()
            yield None


# -- the active site ------------------------------------------------------------------------------
class Grant(TwoSites):
    """The operator repeats the command until it succeeds."""

    def other_role(self, here: Any) -> dict[str, Any]:
        return {'upstream': Upstream(here.cluster, here.cluster_id, here.history, None, None),
                'lag': IN_STEP, 'saw_offer': here.site.offer and here.site.offer.id}

    def script(self) -> Steps:
        for _ in super().script():
            yield None
            if self.tables.newest.site.offer is None:
                self.admin.say(packets.Switchover(False, None))
                yield None

    def is_decided(self) -> bool:
        offer = self.tables.newest.site.offer
        return offer is not None and offer.last is not None

    def client_may_commit(self) -> bool:
        return self.has_old_table(self.client, lambda table: table.site.fenced)


class RequestedGrant(Grant):
    """The operator has sent the command to the standby."""

    def other_role(self, here: Any) -> dict[str, Any]:
        return super().other_role(here) | {'attempt': Attempt(b'a' * 16, False, '')}

    def script(self) -> Steps:
        return TwoSites.script(self)


def transaction_stays_open(grant: Grant) -> Steps:
    if grant.client_may_commit():
        yield from grant.withhold(packets.TableChanged, grant.client)


def commit_is_finishing(grant: Grant) -> Steps:
    if grant.client_may_commit():
        finish(grant.client, begin(grant.client), grant.storages, oids=(0,))
        yield from grant.withhold(packets.Lock, grant.storages[0])


def client_leaves_while_finishing(grant: Grant) -> Steps:
    if grant.client_may_commit() and not grant.tables.pending:
        finish(grant.client, begin(grant.client), grant.storages, oids=(0,))
        grant.client.leave()
        yield from grant.withhold(packets.Lock, grant.storages[0])


def standby_misses_a_commit(grant: Grant) -> Steps:
    if grant.client_may_commit():
        finish(grant.client, begin(grant.client), grant.storages, oids=(0,))
        yield from grant.reports(last_tid=grant.last)


def pack_is_running(grant: Grant) -> Steps:
    grant.client.say(packets.OrderPack(grant.last, 0))
    if not grant.client.hears(packets.Error):
        yield from grant.withhold(packets.TableInForce, grant.storages[0])


def standby_misses_a_pack(grant: Grant) -> Steps:
    grant.client.say(packets.OrderPack(grant.last, 0))
    if not grant.client.hears(packets.Error):
        yield from grant.reports(pack=NO_PACK)


def standby_misses_a_policy(grant: Grant) -> Steps:
    previous = grant.tables.in_force.policies
    grant.admin.say(packets.SetPolicy('keep-history', 86400))
    return grant.reports(policies=previous)


def standby_would_collect(grant: Grant) -> Steps:
    grant.admin.say(packets.SetPackGc(False))
    return grant.reports(collects=True)


@pytest.mark.long
@pytest.mark.parametrize('event', [
    transaction_stays_open, commit_is_finishing, client_leaves_while_finishing,
    standby_misses_a_commit, pack_is_running, standby_misses_a_pack, standby_misses_a_policy,
    standby_would_collect, import_begins, restore_begins, table_is_pending,
    other_site_takes_over, cluster_stops, term_ends])
def test_the_active_site_does_not_hand_over(event: Event) -> None:
    interrupt_each_step(Grant, event)


@pytest.mark.long
@pytest.mark.parametrize('field, value', [
    ('lag', IN_STEP._replace(milliseconds=1501)), ('lag', IN_STEP._replace(transactions=None)),
    ('lag', IN_STEP._replace(trouble='a record is corrupt')), ('obstacle', 'a disk is full'),
    ('saw_offer', UNRELATED), ('watches', None), ('watches', UNRELATED),
    ('site', NO_SITE._replace(epoch=1))])
def test_a_standby_that_is_not_ready_gets_no_grant(field: str, value: Any) -> None:
    interrupt_each_step(Grant, lambda grant: grant.reports(**{field: value}))


@pytest.mark.parametrize('field, value', [
    ('cluster_id', UNRELATED), ('history', UNRELATED), ('whole', 1), ('ended', UNRELATED)])
def test_a_standby_that_is_no_true_copy_gets_no_grant(field: str, value: Any) -> None:
    def upstream_changes(grant: Grant) -> Steps:
        cluster = grant.talk.node.cluster
        upstream = Upstream(cluster.name, cluster.id, cluster.history, None, None)
        return grant.reports(upstream=upstream._replace(**{field: value}))
    interrupt_each_step(Grant, upstream_changes)


def test_a_standby_that_withdraws_its_request_gets_no_grant() -> None:
    def request_ends(grant: Grant) -> Steps:
        yield from grant.reports(attempt=Attempt(b'a' * 16, True, 'it took too long'))
        grant.differences = {'attempt': Attempt(b'b' * 16, False, '')}
    interrupt_each_step(RequestedGrant, request_ends)


# -- the standby ----------------------------------------------------------------------------------
class Promotion(TwoSites):
    """The other site makes its offer, and grants it once this standby has seen it."""

    def __init__(self) -> None:
        super().__init__()
        self.offer = Offer(b'a' * 16, self.talk.node.cluster.id, OTHER_TIMELINE, self.last)
        self.admin.say(packets.SetClusterState(ClusterState.STARTING_BACKUP))
        self.client.say(packets.Follow(IN_STEP))
        self.follow()
        self.answer_all()

    def follow(self, **changes: Any) -> None:
        upstream = Upstream('other', OTHER_SITE, OTHER_TIMELINE, None, None)._replace(**changes)
        self.client.say(packets.SetUpstream(upstream, self.last, None, NO_PACK, ''))

    def other_role(self, here: Any) -> dict[str, Any]:
        offer = self.offer if here.saw_offer else self.offer._replace(last=None)
        return {'upstream': None, 'lag': None, 'site': NO_SITE._replace(fenced=True, offer=offer)}

    def is_decided(self) -> bool:
        return self.tables.newest.site.epoch > 0


def offer_is_withdrawn(promotion: Promotion) -> Steps:
    return promotion.reports(site=NO_SITE)


def another_cluster_reports(promotion: Promotion) -> Steps:
    return promotion.reports(cluster_id=UNRELATED)


def another_standby_is_chosen(promotion: Promotion) -> Steps:
    promotion.offer = promotion.offer._replace(to=UNRELATED)
    yield FOREVER


def last_commit_is_missing(promotion: Promotion) -> Steps:
    promotion.offer = promotion.offer._replace(last=promotion.last + 1)
    yield FOREVER


def timeline_changes(promotion: Promotion) -> Steps:
    promotion.follow(history=UNRELATED)
    yield None
    promotion.follow()


def copy_becomes_incomplete(promotion: Promotion) -> Steps:
    promotion.follow(whole=promotion.last)
    yield FOREVER


def change_is_pending(promotion: Promotion) -> Steps:
    promotion.follow(history=UNRELATED)
    yield from promotion.withhold(packets.WriteTable, *promotion.storages)
    promotion.answer_all()
    promotion.follow()


@pytest.mark.parametrize('event', [
    offer_is_withdrawn, another_cluster_reports, another_standby_is_chosen, last_commit_is_missing,
    timeline_changes, copy_becomes_incomplete, change_is_pending,
    cluster_stops, term_ends])
def test_the_standby_does_not_promote_itself(event: Event) -> None:
    interrupt_each_step(Promotion, event)

"""The primary refuses an application's pack of history that keep-history keeps."""
import re

import pytest

from neo.cluster.ids import tid_at
from neo.protocol.limits import CLOCK_TOLERANCE
from neo.protocol.packets import AdoptPolicies, MayPack, OrderPack, SetPolicy
from neo.protocol.versions import NEO_2_9

from .timed import DAY, Timed


def keeping(seconds: int | None) -> Timed:
    """Return a site whose last transaction is new, and whose automatic pack is not due yet."""
    site = Timed()
    site.jump(10 * DAY)
    site.last = site.commit()
    site.order(SetPolicy('keep-history', seconds))
    return site


def pack_of(site: Timed, seconds: float, ahead: float = 0) -> MayPack:
    """Return the request of a client that keeps `seconds` of history, by a clock that is ahead."""
    clock = site.talk.now + ahead
    return MayPack(tid_at(clock - seconds), clock, clock - seconds)


def test_a_client_of_the_previous_release_is_refused_too() -> None:
    site = keeping(7 * DAY)
    refusal = site.refusal(site.talk.client(version=NEO_2_9), OrderPack(site.last, 0))
    assert 'keep-history is 7 days. Pack with days=7 or more' in refusal
    assert site.tables.newest.packed < site.last


@pytest.mark.parametrize('kept, tolerance', [(7 * DAY, CLOCK_TOLERANCE), (100, 1)])
def test_a_clock_may_be_a_little_ahead(kept: int, tolerance: float) -> None:
    site = keeping(kept)
    site.ask(site.client, pack_of(site, kept, ahead=tolerance - .5))
    assert 'keep-history' in site.refusal(site.client, pack_of(site, kept, ahead=tolerance + .5))


@pytest.mark.parametrize('ahead, days', [(0, 7), (-DAY, 7), (290, 7), (3600, 7.0417)])
def test_the_named_days_work_with_the_clock_of_the_client(ahead: float, days: float) -> None:
    site = keeping(7 * DAY)
    refusal = site.refusal(site.client, pack_of(site, 0, ahead))
    assert re.findall(r'days=(\S+)', refusal) == [str(days)]
    site.ask(site.client, pack_of(site, days * DAY, ahead))


@pytest.mark.parametrize('downtime', [0, DAY, 365 * DAY])
def test_a_job_with_the_kept_days_packs_less_after_a_restart(downtime: int) -> None:
    site = keeping(7 * DAY)
    site.jump(400)                      # the restart loses these seconds too
    stopped = site.talk.now
    site.talk.now += downtime
    site.next_term()
    allowed = site.ask(site.client, pack_of(site, 7 * DAY)).time
    assert allowed == pytest.approx(stopped - 400 - 7 * DAY, abs=20)
    site.ask(site.client, MayPack(tid_at(allowed), site.talk.now, allowed))
    assert 'keep-history' in site.refusal(site.client, pack_of(site, 7 * DAY - 400))


def test_a_pack_that_removes_no_kept_history_is_not_shortened() -> None:
    site = keeping(7 * DAY)
    request = pack_of(site, 7 * DAY, ahead=100)
    assert site.ask(site.client, request).time == request.time


def test_neoctl_erases_more_and_an_application_may_repeat_that_pack() -> None:
    site = keeping(7 * DAY)
    site.ask(site.talk.client(database='worker'), OrderPack(site.last, 0))
    assert site.table.packed == site.last
    site.ask(site.client, OrderPack(site.last, 0))
    site.talk.now += 10 * DAY
    site.next_term()
    time = site.talk.now - 7 * DAY
    assert site.ask(site.client, MayPack(site.last, site.talk.now, time)).time == time


def test_the_default_and_zero_promise_nothing() -> None:
    for site in Timed(), keeping(0):
        site.ask(site.client, pack_of(site, 0, ahead=1))
        site.ask(site.client, OrderPack(site.last, 0))
        assert site.table.packed == site.last


def test_a_chosen_all_keeps_everything_until_a_limit_is_set() -> None:
    site = keeping(None)
    site.next_term()
    assert 'keep-history to `all`' in site.refusal(site.client, OrderPack(site.first, 0))
    site.order(SetPolicy('keep-history', 7 * DAY))
    site.ask(site.client, pack_of(site, 7 * DAY))


@pytest.mark.parametrize('kept', [0, 7 * DAY])
def test_a_suspended_policy_keeps_everything(kept: int) -> None:
    site = Timed()
    site.jump(10 * DAY)
    site.ask(site.client, AdoptPolicies(site.table.policies._replace(keep_history=kept)))
    assert 'is suspended' in site.refusal(site.client, OrderPack(site.first, 0))

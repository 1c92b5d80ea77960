"""Switchovers, takeovers and fencing between two simulated sites."""
from contextlib import redirect_stdout
from io import StringIO
from collections.abc import Iterator
from contextlib import closing
from random import Random
from typing import Any

import pytest
from msgpack import packb
from ZODB.POSException import ReadOnlyError

from neo.cluster.monitoring import health, summary
from neo.cluster.table.sites import SiteRole, claim_of, is_paused, without_fence
from neo.commands.base.waiting import Abandoned
from neo.commands.switchover import Switched
from neo.master.serving.sites.switchover import Switching
from neo.protocol.limits import RESTART_CHECK, RESTART_IDLE, SWITCH_PAUSE
from neo.protocol.packets import ForceStart, ReportTakeover, Switchover, Takeover, Truncate
from neo.protocol.types import MAX_ID, NO_SITE, Offer
from neo.runtime.ask import NoAnswer, NotReady
from neo.scripts.neoctl import execute
from neo.simulation.inventory import record_of
from neo.simulation.simulation import Simulation
from neo.simulation.switchovers import SWITCHOVER, TAKEOVER, role, table_of
from neo.simulation.two_sites import START, STOP, SimulatedHost, Site, TwoSites
from neo.standby.follower import Follower

from .test_following import described, write

ACTIVE, TRIAL, STANDBY, FENCED = SiteRole


@pytest.fixture
def sites(request: Any) -> Iterator[TwoSites]:
    shape: Any = dict(storages=1, replicas=0, masters=1, stateful=())
    shape |= getattr(request, 'param', {})
    with closing(TwoSites(1, **shape)) as sites:
        write(sites.a, 1)
        sites.b.order(START)
        sites.run_for(1.5)
        yield sites
        assert not sites.a.world.violations + sites.b.world.violations


def state(sites: TwoSites) -> list[Any]:
    return [it for site in (sites.a, sites.b) for it in (role(site), table_of(site).site.epoch)]


def problem(site: Site) -> str:
    return dict(health.problems(described(site))).get('site', '')


def run(site: Site, thread: Any) -> Any:
    outcome = site.do(thread)
    site.sim.wait(outcome)
    if outcome.error is not None:
        raise outcome.error
    return outcome.result


def vote(site: Site) -> Any:
    client = site.client
    yield client.sync()
    root, content = yield from site._content(client.heard + 1)
    transaction = yield client.begin()
    yield client.store(transaction, record_of(0, root[0], packb(
        [(oid, *it) for oid, it in content.items()])))
    yield client.vote(transaction, (' ', b'', b'', b''))
    return transaction


def finish(site: Site, transaction: Any) -> Any:
    return (yield site.client.finish(transaction))


def until_granted(sites: TwoSites) -> None:
    sites.a.send_command(SWITCHOVER)
    sites.run_for(5, lambda: (offer := sites.a.sim.primary().tables.newest.site.offer)
                  and offer.last is not None)


def test_there_and_back_from_either_site(sites: TwoSites) -> None:
    assert 'would become the active site in epoch 1' in sites.b.order(Switchover(True, None))
    assert state(sites) == [ACTIVE, 0, STANDBY, 0]
    sites.a.writes = sites.b.writes = True
    for wanted in [STANDBY, 1, ACTIVE, 1], [ACTIVE, 2, STANDBY, 2]:
        sites.a.order(SWITCHOVER)
        sites.run_for(4)
        assert state(sites) == wanted
    assert 'changed roles meanwhile' in str(sites.a.ask(Switchover(False, 1))[1])
    assert sites.b.tids and not sites.judge()
    assert not [host.kept for host in sites.a.hosts + sites.b.hosts if host.kept]
    found = summary.site(described(sites.b))
    assert found and (found['role'], found['epoch'], found['other']['role']) == (
        'standby', 2, 'active')


def test_a_second_standby_keeps_replicating(sites: TwoSites) -> None:
    a = sites.a
    with closing(Simulation('1c', beside=a.sim, site='c')) as sim:
        c, host = Site(sim.start(), 'c', Random(1)), SimulatedHost('1c', sim, a.sim, Follower)
        try:
            host.start()
            c.order(START)
            sites.run_for(1.5)
            assert 'do not name this cluster' in str(c.ask(SWITCHOVER)[1])
            for epoch, active in (1, sites.b), (2, a):
                a.order(SWITCHOVER)
                sites.run_for(4)
                write(active, 1)
                assert (role(active), role(c), table_of(c).site.epoch) == (ACTIVE, STANDBY, epoch)
                assert described(c).last_tid == active.tids[-1] and not host.kept
                warns = 'may accept writes' in c.order(Takeover(True))
                assert warns == (active is not a)       # it does not watch the active site
        finally:
            host.kill()


def test_neoctl_outwaits_a_report_that_is_out_of_date(sites: TwoSites) -> None:
    a, b = sites.a, sites.b
    b.order(STOP)
    sites.run_for(1.5)
    sites.cut_line(a)
    b.order(START)
    assert 'is not a standby' in str(a.ask(SWITCHOVER)[1])

    def answers(request: Any) -> Any:
        answer, failure = a.ask(request)
        sites.heal()
        sites.run_for(.5)
        if answer is None:
            raise (NotReady if a._ended.may_repeat else NoAnswer)(failure)
        return answer
    asking: Any = answers
    asking.until = None
    with redirect_stdout(StringIO()) as output:
        assert execute(['switchover', '-y'], lambda *_: asking) == 0
    assert 'is the active site in epoch 1' in output.getvalue()


def test_a_vote_is_kept_and_none_is_given_during_the_pause(sites: TwoSites) -> None:
    a = sites.a
    voted = run(a, vote(a))
    a.order(SWITCHOVER)
    sites.run_for(1.5)
    assert is_paused(table_of(a)) and 'paused' in problem(a)
    with pytest.raises(ReadOnlyError, match='switchover'):
        run(a, vote(a))
    for refused in TAKEOVER, START, Truncate(0):
        assert 'switchover' in str(a.ask(refused)[1])
    tid = run(a, finish(a, voted))
    sites.run_for(3)
    assert state(sites) == [STANDBY, 1, ACTIVE, 1] and table_of(sites.b).upstream.whole == tid


@pytest.mark.parametrize('ordered_on', 'ab')
def test_it_is_given_up_rather_than_break_a_vote(sites: TwoSites, ordered_on: str) -> None:
    a, site = sites.a, getattr(sites, ordered_on)
    voted = run(a, vote(a))
    site.order(SWITCHOVER)
    sites.run_for(2, lambda: is_paused(table_of(a)))
    sites.run_for(SWITCH_PAUSE + .2)
    assert state(sites) == [ACTIVE, 0, STANDBY, 0]
    with pytest.raises(Abandoned, match='waited 3 s for the running commits of C'):
        Switched(0, site is sites.b, float).state(described(site))
    assert run(a, finish(a, voted))
    sites.run_for(3)
    assert state(sites) == [ACTIVE, 0, STANDBY, 0] and table_of(a).site == NO_SITE


@pytest.mark.parametrize('is_late', [False, True])
def test_a_vote_from_before_a_failover_is_waited_for(sites: TwoSites, is_late: bool) -> None:
    a = sites.a
    voted = run(a, vote(a))
    a.sim.kill(a.sim.primary().name)
    a.sim.restart()
    sites.run_for(4)
    assert voted.promise is not None
    a.order(SWITCHOVER)
    sites.run_for(SWITCH_PAUSE + 2 if is_late else 1.5)
    assert role(sites.b) is STANDBY

    def abort() -> Any:
        a.client.abort(voted)
        yield 3.0
    run(a, abort())
    assert role(sites.b) is (STANDBY if is_late else ACTIVE)


def test_a_failover_during_the_pause_ends_the_request_of_the_standby(sites: TwoSites) -> None:
    """Clients that have voted may not be back yet when the next primary would pause again."""
    a = sites.a
    run(a, vote(a))
    sites.b.order(SWITCHOVER)
    sites.run_for(2, lambda: is_paused(table_of(a)))
    a.sim.freeze('C1a')
    a.sim.kill(a.sim.primary().name)
    a.sim.restart()
    sites.run_for(8)
    assert state(sites) == [ACTIVE, 0, STANDBY, 0]
    with pytest.raises(Abandoned, match='primary master of cluster .* has changed'):
        Switched(0, True, float).state(described(sites.b))


def test_a_grant_outlasts_a_cut_link_and_a_restart(sites: TwoSites) -> None:
    until_granted(sites)
    sites.cut_line()
    sites.run_for(1)
    sites.a.sim.kill(sites.a.sim.primary().name)
    sites.a.sim.restart()
    sites.run_for(15)
    assert state(sites) == [FENCED, 0, STANDBY, 0] and 'neoctl takeover' in problem(sites.a)
    assert 'neoctl takeover' in str(sites.a.ask(STOP)[1])
    sites.heal()
    assert sites.switchovers.settle() and state(sites) == [STANDBY, 1, ACTIVE, 1]


@pytest.mark.release
@pytest.mark.parametrize('sites', [dict(storages=2, replicas=1, stateful=('M1a',))], indirect=True)
def test_a_grant_outlasts_a_forced_start_that_loses_commits(sites: TwoSites) -> None:
    a, b = sites.a, sites.b
    a.sim.kill('S1a')
    write(a)
    until_granted(sites)
    sites.cut_line()
    sites.run_for(1)
    a.sim.kill('S2a', 'M1a')
    a.sim.restart('M1a', 'S1a')
    a.world.machines['S2a'].permanent = False
    a.sim.storage_names.remove('S2a')
    sites.run_for(10)
    a.world.in_force = None
    sites.heal()
    sites.run_for(3)
    a.order(ForceStart())
    assert described(a).last_tid < a.tids[-1]
    sites.run_for(15)
    assert state(sites) == [STANDBY, 1, ACTIVE, 1] and not any(host.kept for host in b.hosts)
    # The application of a standby keeps trying to commit, so one attempt may outlast the promotion.
    assert described(a).last_tid == described(b).last_tid == max(a.tids + b.tids)
    assert a.tids[-1] in a.sim.past().transactions


def test_a_takeover_after_the_grant_outranks_the_standby(sites: TwoSites) -> None:
    until_granted(sites)
    sites.cut_line(sites.a)
    sites.run_for(3)
    assert 'epoch 2' in sites.a.order(TAKEOVER)
    sites.run_for(5)
    assert state(sites) == [ACTIVE, 2, STANDBY, 2]


def test_refusals_change_nothing(sites: TwoSites) -> None:
    assert 'already the active site' in sites.a.order(TAKEOVER)
    sites.cut_line(sites.a)
    sites.run_for(7)
    for site in sites.a, sites.b:
        assert 'reaches the other site' in str(site.ask(SWITCHOVER)[1])
    sites.heal()
    sites.run_for(5)
    storage = next(iter(sites.b.sim.primary().members.storages.values()))
    storage.data.full = True
    sites.run_for(1)
    assert 'the disk of S1 is full' in str(sites.a.ask(SWITCHOVER)[1])
    storage.data.full = False
    sites.b.order(STOP)
    sites.run_for(2)
    assert 'is not a standby' in str(sites.a.ask(SWITCHOVER)[1])
    assert state(sites) == [ACTIVE, 0, TRIAL, 0] and table_of(sites.b).site == NO_SITE


def test_own_transactions_wait_for_the_operator(sites: TwoSites) -> None:
    a, b = sites.a, sites.b
    sites.cut_line()
    write(a, 1)
    assert 'epoch 1' in b.order(TAKEOVER)
    voted = run(a, vote(a))
    sites.heal()
    sites.run_for(5)
    assert state(sites) == [FENCED, 1, ACTIVE, 1]
    with pytest.raises(ReadOnlyError, match='has taken over'):
        run(a, finish(a, voted))
    with pytest.raises(ReadOnlyError, match='has taken over'):
        run(a, a.pack(a.tids[-1]))
    assert 'only this cluster has' in problem(a) and 'neoctl standby' in problem(a)
    assert 'saved in a file' in a.order(START)
    sites.swap()
    assert not sites.judge() and state(sites) == [STANDBY, 1, ACTIVE, 1]


def test_the_later_of_two_takeovers_wins(sites: TwoSites) -> None:
    a, b = sites.a, sites.b
    sites.cut_line()
    b.order(TAKEOVER)
    write(b, 6)
    a.order(TAKEOVER)
    assert state(sites) == [ACTIVE, 1, ACTIVE, 1]
    sites.heal()
    sites.run_for(5)
    assert state(sites) == [ACTIVE, 1, FENCED, 1]
    assert 'saved in a file' in b.order(START) and not sites.judge()


def test_the_active_site_does_not_follow_the_one_that_it_has_fenced(sites: TwoSites) -> None:
    a, b = sites.a, sites.b
    sites.cut_line()
    write(a, 1)
    b.order(TAKEOVER)
    sites.heal()
    sites.run_for(5)
    assert 'is fenced' in str(b.ask(START)[1])
    assert state(sites) == [FENCED, 1, ACTIVE, 1]


def test_the_later_takeover_does_not_follow_the_earlier_one(sites: TwoSites) -> None:
    """Applications that have seen the later one would fence the other site as well."""
    a, b = sites.a, sites.b
    sites.cut_line()
    b.order(TAKEOVER)
    sites.run_for(6)
    a.order(TAKEOVER)
    sites.heal()
    sites.cut_line(b)
    sites.run_for(5)
    assert 'run `neoctl takeover` there first' in str(a.ask(START)[1])
    assert state(sites) == [ACTIVE, 1, ACTIVE, 1]


def test_a_cluster_without_another_site_takes_nothing_over() -> None:
    with closing(TwoSites(1, storages=1, replicas=0, masters=1, stateful=())) as sites:
        assert 'knows of no other site' in sites.a.order(TAKEOVER)
        assert table_of(sites.a).site == NO_SITE


@pytest.mark.release
def test_manual_failover_in_a_later_epoch(sites: TwoSites) -> None:
    sites.b.order(TAKEOVER)
    sites.swap()
    sites.run_for(3)
    sites.switch()
    sites.run_for(2)                    # until the next report, it looks like a drill
    assert state(sites) == [TRIAL, 1, STANDBY, 1] and not problem(sites.a)
    sites.a.order(TAKEOVER)
    assert not sites.judge() and state(sites) == [ACTIVE, 2, STANDBY, 2]


def test_an_emptied_trial_cannot_take_over(sites: TwoSites) -> None:
    sites.b.order(STOP)
    sites.b.order(Truncate(0))
    assert 'was emptied' in str(sites.b.ask(Takeover(False, needs_copy=True))[1])


def test_an_application_reports_only_the_related_site(sites: TwoSites) -> None:
    a, b = sites.a, sites.b
    sites.cut_line()
    b.order(TAKEOVER)
    claim: Any = claim_of('b', b.sim.primary().cluster.id, table_of(b))

    def report(claim: Any) -> Any:
        a.client.send(a.client.primary, ReportTakeover(claim))
        yield a.client.sync()
        yield .5
    for wrong in (claim._replace(copy_of=None), claim._replace(cluster_id=claim.copy_of),
                  claim._replace(site=claim.site._replace(epoch=MAX_ID)),
                  claim._replace(site=claim.site._replace(epoch=0))):
        run(a, report(wrong))
        assert role(a) is ACTIVE
    run(a, report(claim))
    assert state(sites) == [FENCED, 1, ACTIVE, 1]
    assert 'epoch 2' in a.order(TAKEOVER)
    sites.heal()
    assert sites.switchovers.settle() and state(sites) == [ACTIVE, 2, STANDBY, 2]


@pytest.mark.parametrize('reaches', [True, False])
def test_a_restarted_site_asks_before_it_commits(sites: TwoSites, reaches: bool) -> None:
    a = sites.a
    a.sim.kill(a.sim.primary().name)
    sites.b.order(TAKEOVER)
    sites.cut_line()
    sites.run_for(RESTART_IDLE)
    a.sim.restart()
    voted = run(a, vote(a))
    if reaches:
        for host in a.hosts:
            host.kill()
        sites.heal()
        with pytest.raises(ReadOnlyError):
            run(a, finish(a, voted))
    else:
        began = a.client.now
        assert run(a, finish(a, voted)) and 1 < a.client.now - began <= RESTART_CHECK + .1


def test_a_standby_that_still_follows_ends_the_delay(sites: TwoSites) -> None:
    a = sites.a
    for host in a.hosts:
        host.kill()
    sites.run_for(RESTART_IDLE)
    a.sim.kill(a.sim.primary().name)
    a.sim.restart()
    voted, began = run(a, vote(a)), a.client.now
    assert run(a, finish(a, voted)) and a.client.now - began < RESTART_CHECK - 1


def test_a_grant_that_meets_a_trial_says_what_to_do(sites: TwoSites) -> None:
    until_granted(sites)
    sites.cut_line()
    sites.b.order(STOP)
    sites.heal()
    sites.run_for(8)
    assert state(sites) == [FENCED, 0, TRIAL, 0] and 'not active either' in problem(sites.a)
    sites.b.order(TAKEOVER)
    assert sites.switchovers.settle() and state(sites) == [STANDBY, 1, ACTIVE, 1]


def test_the_standby_promotes_itself_only_for_its_own_grant(sites: TwoSites) -> None:
    switching, report = sites.b.sim.primary().serving.switching, (
        sites.a.sim.primary().serving.switching.report())
    offer, other = Offer(b'i' * 16, report.watches, report.history, report.last_tid), b'x' * 16

    def is_granted(offer: Offer, epoch: int = 0, **changes: Any) -> Any:
        return switching._is_granted(report._replace(
            site=report.site._replace(fenced=True, epoch=epoch, offer=offer), **changes))
    assert is_granted(offer)
    assert not any([is_granted(offer._replace(last=None)), is_granted(offer._replace(to=other)),
                    is_granted(offer._replace(last=report.last_tid + 1)), is_granted(offer, 1),
                    is_granted(offer._replace(history=other), history=other),
                    is_granted(offer, cluster_id=other)])


# -- planted bugs, which the oracle must find ---------------------------------------------------
class TakesAnOfferForAGrant(Switching):

    def _is_granted(self, other: Any) -> bool:
        return other.site.offer is not None and not self._tables.pending


class WithdrawsAGrant(Switching):

    def advance(self, expired: bool = False) -> None:
        table = self._tables.newest
        if expired and table.site.offer is not None:
            self._tables.write(table.with_site(without_fence(table.site)))
        super().advance(expired)


@pytest.mark.parametrize('wrong', [TakesAnOfferForAGrant, WithdrawsAGrant, Switching])
def test_planted_bugs(sites: TwoSites, wrong: type[Switching]) -> None:
    """The old site stops hearing of the new one, during the pause or just after the grant."""
    a, b = sites.a, sites.b
    for site in a, b:
        site.sim.primary().serving.switching.__class__ = wrong
        site.writes = True
    sites.switchovers.watch()
    if wrong is TakesAnOfferForAGrant:
        a.send_command(SWITCHOVER)
        sites.run_for(5, lambda: is_paused(table_of(a)))
    else:
        until_granted(sites)
    sites.cut_line(a)
    sites.run_for(SWITCH_PAUSE + 2)
    assert any('commits in epoch' in it for it in a.world.violations) == (wrong is not Switching)
    if wrong is not Switching:
        a.world.violations.clear()

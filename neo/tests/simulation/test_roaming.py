"""An application that lists both sites."""
from collections.abc import Iterator
from contextlib import closing
from random import Random
from typing import Any

import pytest
from ZODB.POSException import ReadOnlyError

from neo.client.core.primary_requests import KeepGarbage
from neo.client.core.sites.choice import WhenWritable
from neo.client.exception import (ClusterRefused, ClusterUnavailable, OutcomeUnknown, SiteChanged,
                                  TransactionFailed)
from neo.client.history.scans import TransactionsChunk
from neo.cluster.table.sites import SiteRole, is_paused
from neo.protocol import limits
from neo.protocol.packets import Finish, ListTransactions, SetPackGc
from neo.protocol.types import NO_SITE, Claim, ClusterState
from neo.simulation.inventory import Thread, records_of
from neo.simulation.roaming import Roamer
from neo.simulation.switchovers import SWITCHOVER, TAKEOVER, role, table_of
from neo.simulation.two_sites import START, STOP, Site, TwoSites


@pytest.fixture
def unrelated() -> Iterator[TwoSites]:
    with closing(TwoSites(1, storages=1, replicas=0, masters=1, stateful=())) as sites:
        assert sites.a.sim.partitions != sites.b.sim.partitions
        yield sites
        assert not sites.a.world.violations + sites.b.world.violations


@pytest.fixture
def sites(unrelated: TwoSites) -> TwoSites:
    unrelated.b.order(START)
    unrelated.a.sim.wait(unrelated.a.do(unrelated.a.commit()))
    unrelated.run_for(1)
    return unrelated


def start(sites: TwoSites, name: str = 'R1', **options: Any) -> Roamer:
    return Roamer(sites, Random(name), name=name, **options)


def end(sites: TwoSites, outcome: Any) -> Any:
    """Return the result or the error."""
    sites.a.sim.wait(outcome)
    return outcome.error or outcome.result


def call(sites: TwoSites, roamer: Roamer, method: str, *arguments: Any) -> Any:
    def thread() -> Thread:
        return (yield getattr(roamer.client, method)(*arguments))
    return end(sites, roamer.do(thread()))


def commit(sites: TwoSites, roamer: Roamer, *arguments: Any) -> int:
    end(sites, outcome := roamer.do(roamer.commit(*arguments)))
    assert end(sites, roamer.do(roamer.verify())) is None
    return int(outcome.tid)


def stop(site: Site) -> None:
    site.sim.kill(*site.sim.master_names, *site.sim.storage_names)


def wait_until_at(sites: TwoSites, roamer: Roamer, site: Site, seconds: float = 5) -> None:
    assert sites.run_for(seconds, lambda: roamer.site is site and not roamer.client.missing())


def test_a_switchover_keeps_the_cache_and_open_transactions(sites: TwoSites) -> None:
    roamer = start(sites, listed=[sites.b, sites.a])
    commit(sites, roamer)
    for new in sites.b, sites.a:
        prepared = end(sites, roamer.do(roamer.prepare()))
        new.order(SWITCHOVER)
        wait_until_at(sites, roamer, new, 10)
        assert roamer.client.cached(0, roamer.client.heard + 1)
        assert commit(sites, roamer, prepared) == new.sim.primary().serving.transactions.last_told
        assert sites.switchovers.settle()
    assert roamer.client.outcomes.era == 0


def test_commits_pause_briefly_and_none_fails(sites: TwoSites) -> None:
    roamer, times = start(sites), list[float]()

    def work() -> Thread:
        while roamer.site is not sites.b or len(times) < 20:
            assert (yield from roamer.commit())
            times.append(sites.a.world.now)
    working = roamer.do(work())
    sites.run_for(.5)
    sites.a.order(SWITCHOVER)
    assert end(sites, working) is None
    assert max(later - earlier for earlier, later in zip(times, times[1:])) < 2


def test_a_voted_transaction_that_outlasts_the_pause_commits_where_it_began(
        sites: TwoSites) -> None:
    roamer = start(sites)

    def other_database_votes() -> Thread:
        yield 2 * limits.SWITCH_PAUSE
    outcome = roamer.do(roamer.commit(None, other_database_votes()))
    sites.run_for(1)
    sites.a.order(SWITCHOVER)
    assert sites.run_for(3, lambda: not roamer.client.may_write)
    assert end(sites, outcome) == sites.a.tids[-1]
    commit(sites, roamer)
    assert roamer.site is sites.a and roamer.client.activity.connections == 1


def test_a_voted_transaction_continues_at_the_site_that_took_over(sites: TwoSites) -> None:
    roamer = start(sites)
    commit(sites, roamer)

    def until_fenced() -> Thread:
        while not roamer.client.table.site.fenced:
            yield .001
    roamer.cut_from(sites.b)
    outcome = roamer.do(roamer.commit(None, until_fenced()))
    sites.run_for(1)
    sites.b.order(TAKEOVER)
    sites.run_for(5)
    assert not outcome.done and roamer.site is None
    sites.heal()
    assert end(sites, outcome) == sites.b.tids[-1]


def test_a_new_process_reads_from_a_site_whose_switchover_is_stuck(sites: TwoSites) -> None:
    sites.a.order(SWITCHOVER)
    assert sites.run_for(5, lambda: role(sites.a) is SiteRole.FENCED
                         and not is_paused(table_of(sites.a)))
    stop(sites.b)
    roamer = start(sites, fallback=True)
    assert call(sites, roamer, 'sync') == sites.a.tids[-1]
    assert type(call(sites, roamer, 'attempt', WhenWritable())) is ClusterUnavailable


def test_a_takeover_that_loses_transactions(sites: TwoSites) -> None:
    roamer = start(sites)
    kept = commit(sites, roamer)
    sites.run_for(1)
    sites.cut_line()
    lost = commit(sites, roamer)
    prepared = end(sites, roamer.do(roamer.prepare()))
    sites.b.order(TAKEOVER)
    wait_until_at(sites, roamer, sites.b, 2)
    roamer.client.delivered(lost)       # by a thread that was slow
    assert roamer.client.last_tid == kept and not len(roamer.client.cache)
    assert type(end(sites, roamer.do(roamer.commit(prepared)))) is TransactionFailed
    commit(sites, roamer)
    assert sites.run_for(2, lambda: role(sites.a) is SiteRole.FENCED)   # by the application


@pytest.mark.parametrize('is_replaced', [False, True])
def test_it_never_returns_to_a_lower_epoch(sites: TwoSites, is_replaced: bool) -> None:
    roamer = start(sites, fallback=True)
    commit(sites, roamer)
    sites.cut_line()
    stop(sites.a)
    sites.b.order(TAKEOVER)
    wait_until_at(sites, roamer, sites.b)
    stop(sites.b)
    if is_replaced:
        roamer.application.replace()
    sites.a.sim.restart()
    error = end(sites, roamer.do(roamer.commit()))
    assert type(error) is ClusterUnavailable and roamer.site is sites.b
    assert role(sites.a) is SiteRole.FENCED


def test_the_takeover_of_a_replaced_cluster_fences_no_copy_of_its_successor(
        sites: TwoSites) -> None:
    roamer = start(sites)
    commit(sites, roamer)
    # As after a takeover by an earlier cluster at site a, which the simulation lacks.
    known, epoch = roamer.client.sites, NO_SITE._replace(epoch=3)
    known.highest, known._claim = epoch, Claim('a', bytes(16), sites.b.client.cluster_id, epoch)
    sites.b.order(TAKEOVER)
    sites.run_for(5)
    assert role(sites.b) is SiteRole.ACTIVE


def test_a_superseded_site_that_answers_first_is_not_used(sites: TwoSites) -> None:
    sites.cut_line()
    sites.b.order(TAKEOVER)
    sites.b.sim.freeze('M1b')
    roamer = start(sites, listed=[sites.a, sites.b])
    sites.run_for(1.5)
    assert roamer.client.sites.watches[0].state.role is SiteRole.ACTIVE and roamer.site is None
    sites.b.sim.thaw('M1b')
    commit(sites, roamer)
    assert roamer.site is sites.b


def test_it_starts_while_the_standby_is_down(sites: TwoSites) -> None:
    sites.b.world.kill('M1b', silently=True)
    wait_until_at(sites, start(sites, listed=[sites.b, sites.a]), sites.a, limits.SITE_GRACE + .5)


def test_a_trial_attracts_nobody_until_the_other_site_follows_it(sites: TwoSites) -> None:
    roamer = start(sites, fallback=True)
    commit(sites, roamer)
    sites.run_for(1)
    sites.b.order(STOP)
    commit(sites, roamer)
    stop(sites.a)
    error = call(sites, roamer, 'sync')
    assert type(error) is ClusterUnavailable and roamer.site is sites.a
    sites.a.sim.restart()
    sites.run_for(3)
    sites.a.order(START)
    wait_until_at(sites, roamer, sites.b)
    stop(sites.a)
    sites.run_for(2 * limits.SITE_GRACE)
    commit(sites, roamer)


def test_read_only_fallback(sites: TwoSites) -> None:
    roamer, strict = start(sites, fallback=True), start(sites, 'R2')
    shared = commit(sites, roamer)
    sites.run_for(1)
    sites.cut_line()
    last = commit(sites, roamer)
    stop(sites.a)
    sites.run_for(limits.SITE_GRACE - .5)
    assert roamer.site is sites.a       # a failover within the site gets its chance
    sites.run_for(4)
    for reader in roamer, start(sites, 'R3', fallback=True):
        assert call(sites, reader, 'sync') == shared
        assert end(sites, reader.do(reader.verify())) is None
        assert type(call(sites, reader, 'attempt', WhenWritable())) is ReadOnlyError
    assert roamer.client.last_tid == shared and roamer.client.outcomes.era == 1
    assert type(call(sites, strict, 'sync')) is ClusterUnavailable
    sites.a.sim.restart()
    assert sites.run_for(10, roamer.client.can_begin)
    assert roamer.client.heard == last and roamer.client.outcomes.era == 1
    commit(sites, roamer)


def test_a_fallback_ends_when_the_standby_becomes_a_trial(sites: TwoSites) -> None:
    stop(sites.a)
    roamer = start(sites, fallback=True)
    call(sites, roamer, 'sync')
    sites.b.order(STOP)
    error = call(sites, roamer, 'sync')
    assert type(error) is ClusterUnavailable and 'drill, without `neoctl takeover`' in str(error)


def test_writes_that_were_waiting_fail_when_the_fallback_begins(sites: TwoSites) -> None:
    roamer = start(sites, fallback=True)
    commit(sites, roamer)
    sites.run_for(1)
    stop(sites.a)
    sites.run_for(.5)

    def thread(method: Any) -> Thread:
        while True:
            yield method()
    waiting = [roamer.do(thread(it)) for it in (roamer.client.begin, roamer.client.new_oid)]
    sites.run_for(limits.SITE_SILENCE + limits.SITE_GRACE + 1)
    assert [type(it.error) for it in waiting] == [ReadOnlyError] * 2


def test_a_voted_transaction_outwaits_a_fallback(sites: TwoSites) -> None:
    roamer = start(sites, fallback=True)
    commit(sites, roamer)

    def other_database_votes() -> Thread:
        yield 3
    outcome = roamer.do(roamer.commit(None, other_database_votes()))
    sites.run_for(1)
    stop(sites.a)
    sites.run_for(10)
    assert roamer.site is sites.b and not outcome.done
    sites.a.sim.restart()
    assert end(sites, outcome) == sites.a.tids[-1]


def test_pack_gc_false_is_repeated_at_each_site(sites: TwoSites) -> None:
    stop(sites.a)
    roamer = start(sites, fallback=True)
    assert call(sites, roamer, 'attempt', KeepGarbage(True)) is None
    roamer.application.replace()
    call(sites, roamer, 'sync')
    sites.a.sim.restart()
    wait_until_at(sites, roamer, sites.a, 10)
    assert sites.run_for(1, lambda: not table_of(sites.a).collects)


def test_a_mounted_database_is_named_at_each_site(sites: TwoSites) -> None:
    """Without the name, the request would override an operator's `pack-gc true`."""
    sites.a.order(SetPackGc(True))
    stop(sites.a)
    roamer = start(sites, fallback=True)
    assert call(sites, roamer, 'attempt', KeepGarbage(True, mounted='archive')) is None
    sites.a.sim.restart()
    wait_until_at(sites, roamer, sites.a, 10)
    sites.run_for(1)
    assert table_of(sites.a).collects


def test_an_import_into_a_fenced_site_fails(sites: TwoSites) -> None:
    a = sites.a
    sites.cut_line()
    sites.b.order(TAKEOVER)
    commit(sites, start(sites))
    assert sites.run_for(5, lambda: a.client.table.site.fenced)

    def thread() -> Thread:
        yield a.client.restore((a.client.heard + 1, ' ', b'', b'', b'', []))
    outcome = a.do(thread())
    sites.run_for(5)
    assert type(outcome.error) is ReadOnlyError


def lose_the_answer(sites: TwoSites, roamer: Roamer, prepared: Any = None) -> Any:
    """Commit at site `a`, whose answer to *finish* never arrives."""
    watch = sites.a.world.on_send

    def cut(process: Any, packet: Any) -> None:
        watch(process, packet)
        if type(packet) is Finish.Answer:
            roamer.cut_from(sites.a)
            sites.a.world.on_send = watch
    sites.a.world.on_send = cut
    outcome = roamer.do(roamer.commit(prepared))
    sites.run_for(1.5)
    assert not outcome.done
    return outcome


def changing(sites: TwoSites, roamer: Roamer, creates: bool) -> Any:
    commit(sites, roamer)
    sites.run_for(1)
    root, content = end(sites, roamer.do(roamer._content(roamer.client.heard + 1)))
    new: Any = {call(sites, roamer, 'new_oid'): b'new'} if creates else {}
    return roamer.past, records_of(root, content, new)


@pytest.mark.parametrize('creates', [False, True])
def test_a_commit_that_was_replicated_is_not_repeated(sites: TwoSites, creates: bool) -> None:
    roamer = start(sites)
    outcome = lose_the_answer(sites, roamer, changing(sites, roamer, creates))
    tid = sites.a.sim.primary().serving.transactions.last_told
    sites.b.order(TAKEOVER)
    found = end(sites, outcome)
    assert found == tid if creates else type(found) is OutcomeUnknown and '%#x' % tid in str(found)
    # The site's own application keeps trying to commit, and may succeed after the takeover.
    assert call(sites, roamer, 'sync') in (tid, *sites.b.tids)
    assert roamer.client.activity.retries == 0


def test_a_commit_that_was_not_replicated_is_repeated(sites: TwoSites) -> None:
    roamer = start(sites)
    prepared = changing(sites, roamer, creates=True)
    sites.cut_line()
    outcome = lose_the_answer(sites, roamer, prepared)
    sites.b.order(TAKEOVER)
    assert end(sites, outcome) == sites.b.sim.primary().serving.transactions.last_told
    assert roamer.client.activity.retries == 1


def test_a_commit_in_doubt_does_not_block_the_fallback(sites: TwoSites) -> None:
    roamer = start(sites, fallback=True)
    outcome = lose_the_answer(sites, roamer, changing(sites, roamer, creates=False))
    tid = sites.a.sim.primary().serving.transactions.last_told
    assert sites.run_for(15, lambda: roamer.site is sites.b)
    assert call(sites, roamer, 'sync') == tid and not outcome.done
    sites.heal()
    assert end(sites, outcome) == tid


def test_a_commit_in_doubt_is_not_decided_by_the_table_of_a_standby(sites: TwoSites) -> None:
    roamer = start(sites, fallback=True)
    outcome = lose_the_answer(sites, roamer, changing(sites, roamer, creates=True))
    tid = sites.a.sim.primary().serving.transactions.last_told
    assert sites.run_for(15, lambda: roamer.site is sites.b
                         and roamer.client.phase == ClusterState.RUNNING)
    # The watcher learns of the takeover before the client's own connection is closed.
    network = roamer.world.network
    network.stall(next(it for it in network.ends if it.process.node is roamer.client
                       and it.connection == roamer.client.primary.connection))
    sites.b.order(TAKEOVER)
    assert sites.run_for(3, lambda: roamer.client.may_write)
    sites.b.world.network.mend_all()
    assert end(sites, outcome) == tid


def test_an_iteration_does_not_continue_with_other_partitions(sites: TwoSites) -> None:
    roamer = start(sites)
    last = commit(sites, roamer)
    partitions, = roamer.client.groups()
    corrupt = TransactionsChunk(ListTransactions(1, last + 1, partitions))
    corrupt.tried, corrupt.broken = {'S1'}, {'S1': 'corrupt'}
    half, _ = call(sites, roamer, 'attempt', corrupt).groups
    sites.a.order(SWITCHOVER)
    wait_until_at(sites, roamer, sites.b, 10)
    for stale in partitions, half:
        assert type(call(sites, roamer, 'list_transactions', stale, 1, last + 1)) is SiteChanged
    found, _ = call(sites, roamer, 'list_transactions', *roamer.client.groups(), 1, last + 1)
    assert found[-1].tid == last


def test_ttids_of_the_two_sites_do_not_collide(sites: TwoSites) -> None:
    roamer = start(sites)
    commit(sites, roamer)
    old = call(sites, roamer, 'begin')
    stop(sites.a)
    roamer.cut_from(sites.b)
    sites.b.order(TAKEOVER)
    sites.run_for(3)
    # Independent clusters count alike: give the open transaction the ttid that comes next there.
    del roamer.client.transactions[old.ttid]
    old.ttid, _ = sites.b.sim.primary().serving.transactions.take_ttids(1, 1)
    old.ttid += 20
    roamer.client.transactions[old.ttid] = old
    sites.b.world.network.mend_all()
    assert sites.run_for(10, roamer.client.can_begin)
    assert call(sites, roamer, 'begin').ttid > old.ttid


def test_unrelated_clusters_are_refused(unrelated: TwoSites) -> None:
    error = call(unrelated, start(unrelated), 'when_ready')
    assert type(error) is ClusterRefused and 'is or was a standby of the other' in str(error)


def test_an_empty_replacement_of_the_standby_is_ignored(unrelated: TwoSites) -> None:
    sites = unrelated
    sites.a.sim.wait(sites.a.do(sites.a.commit()))
    for name, listed in ('R1', [sites.a, sites.b]), ('R2', [sites.b, sites.a]):
        commit(sites, roamer := start(sites, name, listed=listed))
        assert roamer.site is sites.a
    sites.b.order(START)
    sites.run_for(3)
    sites.a.order(SWITCHOVER)
    wait_until_at(sites, roamer, sites.b, 10)


@pytest.mark.parametrize('epoch, has_data, starts', [(0, True, False), (1, True, True),
                                                     (1, False, False)])
def test_a_replacement_with_data_yields_only_to_data_in_a_higher_epoch(
        unrelated: TwoSites, epoch: int, has_data: bool, starts: bool) -> None:
    sites = unrelated
    sites.b.sim.wait(sites.b.do(sites.b.commit()))
    if has_data:
        sites.a.sim.wait(sites.a.do(sites.a.commit()))
    if epoch:       # as after a takeover from a third cluster, which the simulation lacks
        tables = sites.a.sim.primary().tables
        tables.write(tables.newest.with_site(tables.newest.site._replace(epoch=epoch)))
        sites.run_for(2)
    roamer = start(sites)
    assert isinstance(call(sites, roamer, 'when_ready'), ClusterRefused) is not starts
    assert roamer.site is (sites.a if starts else None)


def test_a_running_application_ignores_an_unrelated_cluster(unrelated: TwoSites) -> None:
    sites = unrelated
    stop(sites.b)
    roamer = start(sites)
    commit(sites, roamer)
    sites.b.sim.restart()
    sites.run_for(3)
    sites.b.order(TAKEOVER)
    sites.run_for(3)
    commit(sites, roamer)
    assert roamer.site is sites.a and roamer.client.sites.highest.epoch == 0


def test_of_two_takeovers_the_later_one_wins(sites: TwoSites) -> None:
    sites.cut_line()
    sites.b.order(TAKEOVER)
    sites.run_for(limits.SITE_FRESH + 1)
    sites.a.order(TAKEOVER)
    roamer = start(sites)
    commit(sites, roamer)
    assert roamer.site is sites.a
    assert sites.run_for(2, lambda: role(sites.b) is SiteRole.FENCED)


def test_one_site_without_fallback_waits_for_the_promotion(sites: TwoSites) -> None:
    roamer = start(sites, listed=[sites.b])
    outcome = roamer.do(roamer.commit())
    sites.run_for(5)
    assert not outcome.done and roamer.site is None
    sites.b.order(STOP)
    assert end(sites, outcome) == sites.b.tids[-1]


def test_a_watcher_is_no_member_and_gets_no_invalidations(sites: TwoSites) -> None:
    clients = set(sites.b.sim.primary().members.clients)
    roamer = start(sites)
    commit(sites, roamer)
    peer = next(it.primary for it in roamer.client.sites.watches
                if it is not roamer.client.sites.current)
    asked, began = peer.last_request, sites.a.world.now
    for _ in range(10):
        commit(sites, roamer)
    sites.run_for(10)
    assert peer.last_request - asked <= sites.a.world.now - began + 1
    assert set(sites.b.sim.primary().members.clients) == clients

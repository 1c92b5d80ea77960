"""A cluster that follows another one."""
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from neo.cluster.monitoring import health, summary
from neo.protocol.checksum import checksum
from neo.protocol.limits import AMOUNTS, OID_MARGIN, STALE_NAME
from neo.protocol.packets import DescribeCluster, ForceStart, PlanFollowing, SetPackGc, Truncate
from neo.protocol.types import CHUNKS, Encoding, Record
from neo.simulation.two_sites import START, STOP, Site, TwoSites, run_two_sites
from neo.standby.follower import Follower


@pytest.fixture
def sites() -> Iterator[TwoSites]:
    with closing(TwoSites(1, storages=2, replicas=1, masters=1, stateful=())) as sites:
        write(sites.a)
        yield sites
        assert not sites.a.world.violations + sites.b.world.violations


def write(site: Site, seconds: float = 2) -> None:
    site.writes = True
    site.sim.run_for(seconds)
    site.writes = False
    site.sim.run_for(1)


def described(site: Site) -> Any:
    return site.ask(DescribeCluster())[0]


def following(site: Site) -> Any:
    return summary.following(described(site))


@pytest.mark.parametrize('seed', [pytest.param(1, marks=pytest.mark.release),
                                  pytest.param(2, marks=pytest.mark.release), 10])
def test_seeds(seed: int) -> None:
    result = run_two_sites(seed)
    assert result.violations == []
    assert result.counts['states seen in a follower']


def fall_behind_a_pack(sites: TwoSites) -> int:
    """… and begin to copy again; gives the last transaction that was whole."""
    sites.b.order(START)
    sites.run_for(2)
    whole = sites.a.tids[-1]
    sites.cut_line()
    write(sites.a, 5)
    sites.a.sim.wait(sites.a.do(sites.a.pack(sites.a.tids[-1])))
    sites.heal()
    return whole


def stop_half_way(sites: TwoSites) -> None:
    transactions = sites.b.sim.primary().serving.transactions
    before = transactions.last_told
    assert sites.run_for(30, lambda: transactions.last_told > before)
    for host in sites.b.hosts:
        host.kill()
    assert transactions.last_told < sites.a.tids[-1]
    sites.run_for(2)


@pytest.mark.release
def test_it_shows_and_serves_its_last_whole_state() -> None:
    with closing(TwoSites(1, batch=2)) as sites:
        write(sites.a)
        whole = fall_behind_a_pack(sites)
        stop_half_way(sites)
        assert sites.b.client.heard == described(sites.b).last_tid == whole
        assert 'once it is past the upstream' in following(sites.b)['text']
        assert '%#018x' % whole in sites.b.order(STOP)
        write(sites.b)
        assert sites.b.tids and not sites.b.world.violations


class Careless(Follower):
    """A planted bug: it shows at once what it copies."""

    def _fill(self, batch: Any, reading: Any, here: Any, there: Any) -> int | None:
        table = here.table.with_upstream(here.table.upstream._replace(whole=0))
        return super()._fill(batch, reading, here._replace(table=table), there)


@pytest.mark.release
def test_the_oracle_finds_a_state_that_is_not_whole() -> None:
    with closing(TwoSites(1, kind=Careless, batch=2)) as sites:
        write(sites.a)
        fall_behind_a_pack(sites)
        stop_half_way(sites)
        assert 'shows no whole state' in sites.b.world.violations[0]


@pytest.mark.release
def test_what_operators_see(sites: TwoSites) -> None:
    assert following(sites.b) is None
    sites.a.order(SetPackGc(False))
    sites.b.order(START)
    sites.run_for(2)
    found = described(sites.b)
    assert summary.state_of(found) == 'BACKINGUP' and health.check(found)[0] == health.OK
    assert following(sites.b)['text'].endswith('0 s and 0 transactions behind')
    assert not found.table.collects
    sites.cut_line()
    sites.run_for(45)
    assert following(sites.b)['seconds'] >= 45
    level, why = health.check(described(sites.b))
    assert level == health.WARNING and 'replication is stalled' in why
    for host in sites.b.hosts:
        host.kill()
    sites.run_for(10)
    assert 'no admin node' in following(sites.b)['trouble']
    assert sites.judge() == []


def test_transactions_that_are_missing_are_counted() -> None:
    with closing(TwoSites(1, batch=2)) as sites:
        write(sites.a, 5)
        sites.b.order(START)
        serving = sites.b.sim.primary().serving
        assert sites.run_for(5, lambda: serving.standby.lag().transactions)
        assert serving.standby.lag().transactions == len(sites.a.tids) - 2


def test_it_is_behind_while_a_batch_is_on_the_line(sites: TwoSites) -> None:
    """People switch when it is 0 transactions behind."""
    sites.b.order(START)
    sites.run_for(2)
    serving = sites.b.sim.primary().serving
    sent = sites.a.world.counts['CopyHistory']
    sites.a.do(sites.a.commit())
    assert sites.run_for(5, lambda: sites.a.world.counts['CopyHistory'] > sent)
    sites.cut_line()
    sites.run_for(3)
    assert serving.transactions.last_told < sites.a.tids[-1]
    assert following(sites.b)['transactions']


@pytest.mark.release
def test_it_is_behind_until_it_shows_what_it_has(sites: TwoSites) -> None:
    fall_behind_a_pack(sites)
    serving, last = sites.b.sim.primary().serving, sites.a.tids[-1]
    assert sites.run_for(30, lambda: serving.transactions.last_told == last)
    sites.run_for(5, lambda: serving.standby.lag().transactions == 0)
    assert serving.standby.last_shown == last


@pytest.mark.release
def test_an_admin_node_without_a_line_does_not_hold_up_one_with_a_slow_line() -> None:
    with closing(TwoSites(1, batch=1000, storages=1, replicas=0, amounts=AMOUNTS)) as sites:
        assert len(sites.b.hosts) == 2
        sites.b.order(START)
        sites.cut_line()
        write(sites.a)
        sites.run_for(40)
        assert following(sites.b)['trouble']
        network = sites.a.world.network
        slow, cut = [host.machines[1][1] for host in sites.b.hosts]
        sites.heal()
        network.slow[slow] = 10 ** 6
        for name in sites.a.world.permanent():
            network.cut(cut, name)
        transactions = sites.b.sim.primary().serving.transactions
        assert sites.run_for(120, lambda: transactions.last_told == sites.a.tids[-1])


@pytest.mark.release
def test_two_that_are_told_at_once_say_that_they_follow_each_other(sites: TwoSites) -> None:
    a, b = sites.a, sites.b
    b.order(START)
    sites.run_for(2)
    b.order(STOP)
    sites.run_for(2)
    for site in a, b:                   # each has seen the other one serve, and goes on later
        for host in site.hosts:
            host.keeping = 2.0
        write(site)
    a.send_command(START)
    b.send_command(START)
    sites.run_for(10)
    found = [following(site) for site in (a, b)]
    assert None in found or all('is a standby of this one' in (it['trouble'] or '') for it in found)


def test_who_can_not_begin_to_follow(sites: TwoSites) -> None:
    def refusal(site: Site, request: Any = START) -> str:
        return site.ask(request)[1] or ''
    a, b = sites.a, sites.b
    assert 'is empty, and this one is not' in refusal(a)
    write(b)
    assert 'shares no history' in refusal(b)
    b.order(Truncate(0))
    b.order(START)
    assert 'is a standby of this one' in refusal(a)
    assert 'read-only' in refusal(b, Truncate(0))
    b.order(STOP)
    for host in b.hosts:
        host.kill()
    assert 'no admin node' in refusal(b)


def test_what_only_the_former_one_had_is_kept(sites: TwoSites) -> None:
    a, b = sites.a, sites.b
    b.order(START)
    sites.run_for(2)
    shared = len(a.tids)
    b.order(STOP)
    write(a)
    write(b)
    assert 'had %d transactions' % (len(a.tids) - shared) in a.order(START)
    assert [it for host in a.hosts for it in host.kept] == [(a.tids[shared - 1], a.tids[-1])]
    sites.serving, sites.following = b, a
    assert sites.judge() == []


def test_who_has_taken_over_does_not_go_back_by_a_slip(sites: TwoSites) -> None:
    """After a trial it can, by a truncation."""
    a, b = sites.a, sites.b
    b.order(START)
    sites.run_for(2)
    assert 'later transactions' not in b.order(STOP)
    write(b)
    assert '`neoctl drill --end`' in (b.ask(START)[1] or '')
    assert described(b).last_tid == b.tids[-1]
    b.order(Truncate(a.tids[-1]))
    b.order(START)
    assert sites.judge() == []


def test_a_dry_run_changes_nothing(sites: TwoSites) -> None:
    a, b = sites.a, sites.b
    plan = b.ask(PlanFollowing())[0]
    assert 'would become a read-only standby' in plan.message
    assert not plan.removes and following(b) is None
    b.order(START)
    assert 'already' in b.order(PlanFollowing())
    sites.run_for(2)
    shared = len(a.tids)
    b.order(STOP)
    write(a)
    plan = a.ask(PlanFollowing())[0]
    assert plan.removes and 'has %d transactions' % (len(a.tids) - shared) in plan.message
    sites.run_for(10)
    assert following(a) is None and described(a).last_tid == a.tids[-1]
    assert not [it for host in a.hosts for it in host.kept]
    assert 'removed, and saved' in a.order(START)


def test_a_collection_during_a_trial_is_not_undone_by_a_truncation(sites: TwoSites) -> None:
    a, b = sites.a, sites.b
    b.order(START)
    sites.run_for(2)
    b.order(STOP)
    write(b)
    b.collected = b.tids[-1]
    b.sim.wait(b.do(b.pack(a.tids[-1])))
    assert 'If this was a drill: this cluster was packed after' in (b.ask(START)[1] or '')
    b.order(Truncate(a.tids[-1]))
    assert 'this cluster was packed after' in (b.ask(START)[1] or '')
    b.order(Truncate(0))
    b.order(START)
    assert sites.judge() == []


@pytest.mark.parametrize('switches', [False, True])
def test_a_truncation_to_just_after_the_time_of_a_pack(sites: TwoSites, switches: bool) -> None:
    """That time lies between two transactions."""
    a, b = sites.a, sites.b
    a.world.lawless = b.world.lawless = True    # collected chunks do not come back
    b.order(START)
    kept = a.tids[-3]
    a.collected = a.tids[-1]
    a.sim.wait(a.do(a.pack(kept + 1)))
    sites.run_for(3)
    assert described(b).table.packed == kept + 1
    a.order(Truncate(kept + 2))
    sites.run_for(5)
    assert described(b).last_tid == kept and not following(b)['trouble']
    if switches:
        b.order(STOP)
        a.order(START)
        a, b = b, a
    write(a)
    assert described(b).last_tid == a.tids[-1] > kept


def test_a_pack_that_has_to_wait_hides_nothing(sites: TwoSites) -> None:
    a, b = sites.a, sites.b
    b.order(START)
    sites.run_for(2)
    b.sim.freeze('C1b')                 # the first pack waits for this client
    for tid in a.tids[-5], a.tids[-1]:
        a.sim.wait(a.do(a.pack(tid)))
        sites.run_for(1)
    packed = a.tids[-1]
    write(a, 1)
    assert (described(b).table.packed, described(b).last_tid) == (packed, a.tids[-1])
    b.sim.thaw('C1b')
    assert sites.judge() == []


def test_a_takeover_gives_out_no_oid_of_the_upstream(sites: TwoSites) -> None:
    a, b = sites.a, sites.b
    for old, new in (a, b), (b, a):
        sites.heal()
        new.order(START)
        sites.run_for(3)
        sites.cut_line()
        write(old)
        new.order(STOP)
        sites.run_for(1)
        assert described(new).last_oid > described(old).last_oid + OID_MARGIN // 2


def test_who_has_not_heard_from_upstream_does_not_claim_to_have_all(sites: TwoSites) -> None:
    sites.b.order(START)
    sites.run_for(2)
    sites.cut_line()
    write(sites.a)
    assert following(sites.b)['transactions'] is None
    assert 'may have later transactions' in sites.b.order(STOP)


def test_nothing_is_copied_once_it_serves(sites: TwoSites) -> None:
    """The follower is in the middle of a round, and its line comes back."""
    sites.b.order(START)
    sites.run_for(2)
    sites.a.writes = True
    sent = sites.a.world.counts['CopyHistory']
    assert sites.run_for(5, lambda: sites.a.world.counts['CopyHistory'] > sent)
    sites.cut_line()
    sites.b.order(STOP)
    last = described(sites.b).last_tid
    sites.heal()
    sites.run_for(5)
    assert described(sites.b).last_tid == last < sites.a.tids[-1]


def test_the_number_of_a_copied_chunk_is_not_given_again(sites: TwoSites) -> None:
    def store(client: Any) -> Any:
        transaction = yield client.begin()
        yield client.store_chunk(transaction, Record(
            CHUNKS + 10 ** 7, 0, None, Encoding.CHUNK, checksum(b'x'), b'x', None))
        yield client.vote(transaction, (' ', b'', b'', b''))
        return (yield client.finish(transaction))
    sites.a.world.lawless = sites.b.world.lawless = True        # object 0 does not list it
    sites.b.order(START)
    stored = sites.a.do(store(sites.a.client))
    sites.run_for(2)
    assert '%#018x' % stored.tid in sites.b.order(STOP)
    assert described(sites.b).last_oid >= 10 ** 7


@pytest.mark.release
def test_a_forced_start_is_followed_and_what_it_loses_is_kept_once(sites: TwoSites) -> None:
    a, b = sites.a, sites.b
    b.order(START)
    a.sim.kill('S1a')
    write(a)
    a.sim.kill('S2a', 'M1a')
    a.sim.restart('M1a', 'S1a')
    sites.run_for(10)
    a.world.in_force = None             # it does not know the last table
    a.order(ForceStart())
    lost = a.tids[-1]
    a.world.machines['S2a'].permanent = False
    a.sim.storage_names.remove('S2a')
    write(a, 5)
    assert {last for host in b.hosts for _, last in host.kept} == {lost} and a.tids[-1] > lost
    assert all(len(host.kept) <= 1 for host in b.hosts)
    assert sites.judge() == []


@pytest.mark.release
def test_another_cluster_of_the_same_name_is_not_followed(sites: TwoSites) -> None:
    sites.b.order(START)
    sites.run_for(2)
    with closing(TwoSites(2, storages=2, replicas=1, masters=1, stateful=())) as others:
        write(others.a)
        others.a.sim.kill()
    sites.a.sim.kill(*sites.a.world.permanent())
    sites.a.world.lawless = True
    for name in 'S1a', 'S2a':
        sites.a.world.machines[name].disk = others.a.world.machines[name].disk
    sites.a.sim.restart()
    sites.run_for(STALE_NAME + 30)      # at first, the name may just lead to an old address
    assert 'is not the cluster that was replicated' in following(sites.b)['trouble']
    assert described(sites.b).last_tid == sites.a.tids[-1]

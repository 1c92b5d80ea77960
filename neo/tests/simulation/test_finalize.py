"""`neoctl finalize` with several masters, and with two sites."""
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from neo.cluster.notes.declared import FOLLOWED_PROMOTION
from neo.cluster.table.cluster_version import is_finalized
from neo.cluster.ids import standby_key
from neo.cluster.table.sites import SiteRole
from neo.master.serving.settings.versions import POLL, RECONNECTING
from neo.protocol.cluster_versions import CLUSTER_2_9, CLUSTER_OLD, FINALIZED
from neo.protocol.packets import Finalize, PlanFollowing, WriteTable
from neo.protocol.versions import VERSIONS
from neo.simulation.simulation import Simulation
from neo.simulation.switchovers import SWITCHOVER, TAKEOVER, role
from neo.simulation.two_sites import START, TwoSites
from neo.simulation.upgrades import OLDER, Barrier, in_new_format, install

from ..advice import advised
from ..advice.following import Simulated
from .clusters import Neoctl
from .test_following import described, following, write
from .test_switchover import problem

FINALIZE = Finalize(False)


@pytest.fixture
def sim() -> Iterator[Any]:
    """Only the storages vote.  M1 is the primary."""
    sim: Any = Simulation(storages=3, replicas=2, masters=2).start()
    sim.neoctl = Neoctl(sim)
    Barrier(sim)
    sim.run_for(RECONNECTING)
    assert sim.primary().name == 'M1'
    yield sim
    assert not sim.world.violations


def test_a_master_that_is_down_or_older_prevents_it(sim: Any) -> None:
    sim.kill('M2')
    sim.run_for(1)
    assert 'start or drop M2' in sim.neoctl.refused(FINALIZE)
    install(sim, 'M2', OLDER)
    sim.run_for(3)
    assert 'NEO 2.9 still runs on M2' in sim.neoctl.refused(FINALIZE)
    assert not in_new_format(sim)
    install(sim, 'M2', VERSIONS)
    sim.run_for(3)
    assert sim.neoctl.ask(FINALIZE).changes
    assert in_new_format(sim) == sim.storage_names


def check_that_only_m1_can_lead(sim: Any) -> None:
    sim.kill('M1')
    assert not sim.run_for(20, sim.running)
    sim.restart('M1')
    commit = sim.commit('C1', o0=1)
    sim.wait(commit)
    assert commit.tid and sim.primary().name == 'M1'
    assert is_finalized(sim.primary().tables.in_force)


def test_an_older_master_never_leads_afterwards(sim: Any) -> None:
    sim.neoctl.ask(FINALIZE)
    install(sim, 'M2', OLDER)
    sim.run_for(3)
    check_that_only_m1_can_lead(sim)


def send_table(sim: Any, receivers: list[str]) -> None:
    """Let an older M2 join the storages while the table is on its way.  It is never committed."""
    def delay(process: Any, packet: Any) -> None:
        if type(packet) is WriteTable:
            for name in sim.storage_names:
                sim.world.network.cut('M1', name)
            sim.world.on_send = None
    sim.world.on_send, sim.neoctl.request = delay, FINALIZE
    sim.restart('O1')
    assert sim.run_for(1, lambda: sim.primary().tables.pending)
    sim.freeze('M1')
    install(sim, 'M2', OLDER)
    assert sim.run_for(1, lambda: len(sim.world.node('M2').members.storages) == 3)
    for name in receivers:
        sim.world.network.mend('M1', name)
    assert sim.run_for(1, lambda: in_new_format(sim) == receivers)
    for end in sim.world.machines['M1'].process.ends.values():
        end.other.flight.clear()
    sim.kill('M1')
    sim.world.network.mend_all()


@pytest.mark.parametrize('receivers', [['S1', 'S2'], ['S1', 'S2', 'S3']])
def test_nor_once_a_majority_has_written_the_table(sim: Any, receivers: list[str]) -> None:
    send_table(sim, receivers)
    check_that_only_m1_can_lead(sim)


def test_a_table_on_a_minority_is_superseded(sim: Any) -> None:
    send_table(sim, ['S1'])
    assert sim.run_for(60, sim.running) and sim.primary().name == 'M2'
    install(sim, 'M2', VERSIONS)
    assert sim.run_for(60, lambda: sim.running() and not sim.primary().tables.in_force.out_of_date)
    assert not in_new_format(sim)


# -- two sites ------------------------------------------------------------------------------------
@pytest.fixture
def sites() -> Iterator[TwoSites]:
    with closing(TwoSites(1, storages=1, replicas=0, masters=1, stateful=())) as sites:
        write(sites.a)
        yield sites
        assert not sites.judge()


def follow(sites: TwoSites) -> None:
    sites.b.order(START)
    sites.run_for(2)


def change_primary(sites: TwoSites) -> None:
    """The new one cannot ask the standby."""
    sites.cut_line()
    sites.a.sim.kill('M1a')
    sites.a.sim.restart()
    assert sites.run_for(20, sites.a.sim.running)
    sites.run_for(RECONNECTING)


def test_the_upstream_waits_for_its_standby(sites: TwoSites) -> None:
    follow(sites)
    refusal = str(sites.a.ask(FINALIZE)[1])
    assert 'run `neoctl finalize` there first' in refusal
    change_primary(sites)
    assert sites.a.ask(FINALIZE)[1] == refusal
    assert 'Standby %s has' % described(sites.b).cluster in refusal
    sites.heal()
    Simulated(sites.b.sim)(*advised(refusal, 'it is finalized: run `neoctl finalize`'))
    write(sites.a, 4)
    change_primary(sites)
    assert sites.a.ask(FINALIZE)[0].changes


def test_after_a_switchover_the_former_upstream_goes_first(sites: TwoSites) -> None:
    follow(sites)
    sites.a.order(SWITCHOVER)
    sites.run_for(4)
    sites.swap()
    assert 'run `neoctl finalize` there first' in str(sites.b.ask(FINALIZE)[1])
    assert sites.a.ask(FINALIZE)[0].changes


def test_after_a_manual_failover_the_former_upstream_goes_first(sites: TwoSites) -> None:
    follow(sites)
    active = Simulated(sites.b.sim)
    active('set', 'cluster', 'STOPPING_BACKUP')
    sites.run_for(RECONNECTING)
    assert 'finalizing ends' in active('finalize', '-n')     # so far, this is a drill
    sites.a.order(START)
    sites.run_for(2)
    sites.swap()
    assert 'run `neoctl finalize` there first' in str(sites.b.ask(FINALIZE)[1])
    for host in sites.b.hosts:          # the note that the other site follows is lost
        host.kill()
    sites.b.sim.primary().notes.put(FOLLOWED_PROMOTION)
    assert 'run `neoctl finalize` there first' in str(sites.b.ask(FINALIZE)[1])
    for host in sites.b.hosts:
        host.start()


def test_the_active_site_warns_of_a_standby_that_it_has_overtaken(sites: TwoSites) -> None:
    follow(sites)
    active = Simulated(sites.a.sim)
    sites.cut_line()
    active('release', '%08x' % standby_key(described(sites.b).cluster_id))
    active('finalize')
    sites.heal()
    sites.run_for(5)
    Simulated(sites.b.sim)(*advised(active.problems(), 'upgrade it, and run `neoctl finalize`'))
    sites.run_for(3)
    assert not active.problems()


def test_a_switchover_needs_equal_versions(sites: TwoSites) -> None:
    follow(sites)
    sites.b.order(FINALIZE)
    sites.run_for(2)
    for site in sites.a, sites.b:
        command = advised(site.ask(SWITCHOVER)[1], 'upgrade is finalized: run `neoctl finalize`')
        assert site._ended.may_repeat   # neoctl waits for the next report of the other site
    Simulated(sites.a.sim)(*command)
    sites.a.order(SWITCHOVER)
    sites.run_for(4)
    assert (role(sites.a), role(sites.b)) == (SiteRole.STANDBY, SiteRole.ACTIVE)
    sites.swap()


@pytest.mark.release
@pytest.mark.parametrize('is_reported', [True, False])
def test_after_a_takeover_the_old_site_follows_once_it_is_finalized(sites: TwoSites,
                                                                    is_reported: bool) -> None:
    follow(sites)
    if not is_reported:
        sites.cut_line()
    sites.b.order(FINALIZE)
    sites.run_for(2)
    sites.cut_line()
    sites.b.order(TAKEOVER)
    sites.swap()
    sites.run_for(10)
    sites.heal()
    sites.run_for(5)
    assert sites.b.tids and role(sites.a) == SiteRole.FENCED
    assert 'run `neoctl finalize` here' in problem(sites.a)
    sites.a.order(FINALIZE)
    assert sites.run_for(20, lambda: role(sites.a) == SiteRole.STANDBY)


def test_a_new_standby_is_finalized_before_it_copies(sites: TwoSites) -> None:
    sites.a.order(FINALIZE)
    refusal = sites.b.ask(START)[1]
    Simulated(sites.b.sim)(*advised(refusal, 'this one is not: run `neoctl finalize`'))
    follow(sites)


def test_a_retired_standby_stops_copying_until_it_is_finalized(sites: TwoSites) -> None:
    follow(sites)
    sites.cut_line()
    neoctl = Simulated(sites.a.sim)
    refusal = neoctl.refused(*advised(sites.a.ask(FINALIZE)[1], 'first, or `neoctl retire %s`'))
    neoctl(*advised(refusal, 'stopped for good, run `neoctl retire %s --force`'))
    sites.a.order(FINALIZE)
    last = sites.a.tids[-1]
    write(sites.a, 1)
    sites.heal()
    sites.run_for(5)
    assert described(sites.b).last_tid == last < sites.a.tids[-1]
    assert 'run `neoctl finalize` here' in str(following(sites.b))
    sites.b.order(FINALIZE)


class Versioned(TwoSites):

    def __init__(self, **versions: int) -> None:
        self._versions = versions
        super().__init__(1, storages=1, replicas=0, masters=1, stateful=())

    def _configure(self, sim: Simulation, name: str) -> None:
        sim.cluster_version = self._versions[name]

    def versions(self) -> tuple[int, int]:
        return described(self.a).table.version, described(self.b).table.version


@pytest.mark.parametrize('upstream', [CLUSTER_2_9, FINALIZED])
def test_a_new_standby_takes_the_version_of_its_upstream(upstream: int) -> None:
    with closing(Versioned(a=upstream, b=FINALIZED)) as sites:
        write(sites.a)
        follow(sites)
        assert sites.versions() == (upstream, upstream)
        sites.a.order(SWITCHOVER)
        sites.run_for(4)
        assert role(sites.b) == SiteRole.ACTIVE


def test_a_dry_run_leaves_a_new_standby_finalized() -> None:
    with closing(Versioned(a=CLUSTER_2_9, b=FINALIZED)) as sites:
        sites.b.order(PlanFollowing())
        sites.run_for(2)
        assert sites.versions() == (CLUSTER_2_9, FINALIZED)


def test_an_old_version_follows_no_later_one() -> None:
    with closing(Versioned(a=CLUSTER_2_9, b=CLUSTER_OLD)) as sites:
        assert 'has not reached version 2.9' in sites.b.ask(START)[1]
        sites.run_for(RECONNECTING + POLL)
        follow(sites)
        assert role(sites.b) == SiteRole.STANDBY


def test_old_versions_are_raised_by_themselves_with_the_standby_first() -> None:
    with closing(Versioned(a=CLUSTER_OLD, b=CLUSTER_OLD)) as sites:
        follow(sites)
        assert sites.versions() == (CLUSTER_OLD, CLUSTER_OLD)
        sites.cut_line()
        sites.run_for(RECONNECTING + POLL)
        assert sites.versions() == (CLUSTER_OLD, CLUSTER_2_9)
        summary = Simulated(sites.a.sim)('print', 'summary')
        assert 'Standby cluster %s has not reached' % described(sites.b).cluster in summary
        sites.heal()
        write(sites.a)
        sites.run_for(15)
        assert sites.versions() == (CLUSTER_2_9, CLUSTER_2_9)
        assert described(sites.b).last_tid == sites.a.tids[-1] and not sites.judge()

"""Two sites with all policies on; `tools/simulate --policies` runs more seeds."""
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

import pytest

from neo.client.exception import NEOStorageError
from neo.client.importing.ledger import ImportLedger
from neo.protocol.packets import Collect
from neo.protocol.types import Outcome
from neo.simulation.collecting import AtCall, Calls
from neo.simulation.managed_sites import EPISODES, ManagedSites, run_managed_sites
from neo.simulation.site_workers import InventoryJob
from neo.simulation.sites import Site
from neo.simulation.switchovers import SWITCHOVER
from neo.simulation.turns import Wait, in_turns

from .breakpoints import Breakpoint


@pytest.fixture
def sites() -> Iterator[ManagedSites]:
    sites = ManagedSites(1, storages=1, replicas=0, masters=1, stateful=())
    with closing(sites), closing(sites.a.sim), closing(sites.b.sim):
        sites._begin()
        sites._catch_up()
        yield sites


@pytest.mark.parametrize('episodes', [
    EPISODES[:2], pytest.param(EPISODES[2:], marks=pytest.mark.release)], ids='+'.join)
def test_episodes(episodes: tuple[str, ...]) -> None:
    sites = ManagedSites(1, batch=3, storages=2, replicas=1, masters=1, stateful=())
    with closing(sites), closing(sites.a.sim), closing(sites.b.sim):
        assert sites.play(episodes, faults=0) == []
    assert sites.counts['automatic collections: done']


@pytest.mark.release
def test_a_restarted_site_remembers_that_its_former_upstream_has_followed(
        sites: ManagedSites) -> None:
    """That site may take over again, so collections have to wait for it."""
    sites.switchovers.take_over()
    sites._catch_up()
    sites.run_for(3)
    sites.cut_line()
    sim = sites.serving.sim
    sim.kill(*sim.master_names, *sim.storage_names)
    sim.restart()
    assert sim.run_for(10, sim.running)
    sim.run_for(3)
    assert 'has not reported' in sim.primary().serving.collecting.status().text


def call(site: Site, function: Callable[[Any], Any], at_call: AtCall = lambda wait: None) -> Any:
    """Start a blocking function in the site's application."""
    def run(wait: Wait) -> Any:
        return function(Calls(site.application, wait, at_call))
    return site.do(in_turns(run))


def test_a_collection_fails_if_its_site_becomes_read_only(sites: ManagedSites) -> None:
    site, pause, order = sites.a, Breakpoint(3), Collect(1, True, False, 0, False)
    assert sites.run_for(10, lambda: site.client.table.packed)
    job = call(site, lambda calls: InventoryJob(calls, site.sim.collectors, order).carry_out(),
               pause.reach)
    assert sites.run_for(1, lambda: pause.holds)
    site.order(SWITCHOVER)
    assert sites.switchovers.settle()
    pause.holds = False
    site.sim.wait(job)
    assert job.result.outcome == Outcome.FAILED and 'read-only' in job.result.message


def test_a_restore_that_meets_a_read_only_site_does_not_block_reads(sites: ManagedSites) -> None:
    def restore(calls: Any) -> ImportLedger:
        restoring = ImportLedger(calls)
        restoring.restore((calls.core.last_tid + (1 << 32), ' ', b'', b'', b'', []))
        restoring.settle()
        return restoring
    sites.b.sim.wait(thread := call(sites.b, restore))
    with pytest.raises(NEOStorageError, match='were not committed.*read-only'):
        thread.result.close()


@pytest.mark.release
def test_episodes_among_faults() -> None:
    assert run_managed_sites(2).violations == []

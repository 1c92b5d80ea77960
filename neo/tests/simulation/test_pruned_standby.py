"""Standbys of a cluster whose packs remove transaction metadata, and their policies."""
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from neo.protocol.packets import SetBlobStore, SetPolicy, Takeover
from neo.protocol.types import Bucket
from neo.simulation.two_sites import START, STOP, Site, TwoSites
from neo.standby.follower import Follower

from .test_following import described, following, stop_half_way, write


def two_sites(pruning: float = 0, **options: Any) -> TwoSites:
    sites = TwoSites(1, batch=2, pruning=pruning, storages=2, replicas=1, masters=1, stateful=(),
                     **options)
    write(sites.a, 4)
    return sites


@pytest.fixture
def sites() -> Iterator[TwoSites]:
    with closing(two_sites()) as sites:
        yield sites
        assert not sites.a.world.violations + sites.b.world.violations


def pack(site: Site) -> None:
    site.sim.wait(site.do(site.pack(site.tids[-1])))
    assert described(site).table.pruned == site.tids[-1] and site.sim.past().pruned


def fall_behind_a_pack(sites: TwoSites) -> int:
    """Cut the line until objects have been deleted, and their deletions emptied.  Return the
    standby's last tid."""
    sites.b.order(START)
    sites.run_for(2)
    last = sites.a.tids[-1]
    sites.cut_line()
    write(sites.a, 10)
    sites.a.sim.wait(sites.a.do(sites.a.pack(sites.a.tids[-1])))
    sites.heal()
    return last


def test_the_first_copy_compares_nothing(sites: TwoSites) -> None:
    pack(sites.a)
    sites.b.order(START)
    assert sites.judge() == [] and not sites.counts['gaps closed']
    assert described(sites.b).table.pruned == sites.a.tids[-1]


def test_a_standby_that_is_held_for_misses_nothing() -> None:
    with closing(two_sites(3600)) as sites:
        whole = fall_behind_a_pack(sites)
        assert described(sites.a).table.pruned <= whole
        assert sites.judge() == [] and not sites.counts['gaps closed']


def test_an_overtaken_standby_deletes_what_the_upstream_no_longer_has(sites: TwoSites) -> None:
    whole = fall_behind_a_pack(sites)
    stop_half_way(sites)
    assert sites.b.client.heard == whole < described(sites.a).table.pruned
    assert sites.judge() == [] and sites.counts['gaps closed']
    assert not described(sites.b).table.cuts            # it was never emptied
    assert described(sites.b).table.pruned == described(sites.a).table.pruned
    ours, theirs = [{oid for oid, _ in site.sim.past().chunks} for site in (sites.b, sites.a)]
    assert ours <= theirs


class Trusting(Follower):
    """A planted bug: it copies what remains, and nothing else."""

    def _close_gap(self, here: Any, there: Any) -> bool:
        return True


@pytest.mark.release
def test_the_oracle_finds_an_object_whose_deletion_was_pruned() -> None:
    with closing(two_sites(kind=Trusting)) as sites:
        fall_behind_a_pack(sites)
        assert 'records differ' in sites.judge()


@pytest.mark.release
def test_a_promotion_in_the_gap_keeps_the_last_consistent_state(sites: TwoSites) -> None:
    whole = fall_behind_a_pack(sites)
    stop_half_way(sites)
    assert '%#018x' % whole in sites.b.order(STOP)
    write(sites.b)
    assert sites.b.tids and not described(sites.b).table.pruned


@pytest.mark.release
def test_switching_back_after_the_last_shared_transaction_was_pruned(sites: TwoSites) -> None:
    sites.b.order(START)
    sites.run_for(3)
    shared = sites.a.tids[-1]
    sites.cut_line()
    write(sites.a, 1)
    sites.b.order(STOP)
    for _ in range(5):                  # until all of its objects have been replaced
        write(sites.b, 6)
        pack(sites.b)
        if shared in sites.b.sim.past().pruned:
            break
    assert shared in sites.b.sim.past().pruned
    sites.heal()
    assert 'Only this cluster had' in sites.a.order(START)
    assert [after for host in sites.a.hosts for after, _ in host.kept] == [shared]
    sites.serving, sites.following = sites.b, sites.a
    assert sites.judge() == []


@pytest.mark.release
def test_an_upstream_restored_from_an_old_copy_is_noticed_behind_pruning() -> None:
    with closing(TwoSites(1, pruning=0, storages=1, replicas=0, masters=1, stateful=())) as sites:
        a, b = sites.a, sites.b
        write(a, 4)
        disk = a.world.machines['S1a'].disk
        disk.wants_copy = True
        b.order(START)
        write(a, 4)
        sites.cut_line()
        a.sim.kill('M1a', 'S1a', 'C1a')
        disk.put_back()
        a.world.promises.clear()
        a.sim.restart('M1a', 'S1a', 'C1a')
        a.do(a.work())
        lost = a.tids[-1]
        a.writes = True
        assert a.sim.run_for(10, lambda: a.tids[-1] > lost)
        write(a, 1)
        pack(a)
        sites.heal()
        sites.run_for(40)
        assert 'has another revision of object' in following(b)['trouble']
        assert not b.world.violations


@pytest.mark.release
def test_policies_follow_the_upstream_and_apply_after_a_promotion(sites: TwoSites) -> None:
    sites.b.order(SetPolicy('check-every', 3600))
    sites.b.order(START)
    sites.a.order(SetPolicy('keep-history', 7200))
    sites.run_for(2)
    assert described(sites.b).table.policies == described(sites.a).table.policies
    assert 'set this in cluster' in str(sites.b.ask(SetPolicy('keep-history', None))[1])
    sites.cut_line()
    sites.run_for(45)
    assert 'returns to the policies of' in sites.b.order(SetPolicy('keep-history', 9000))
    sites.b.order(STOP)
    policies = described(sites.b).table.policies
    assert (policies.keep_history, policies.check_every, policies.suspended) == (9000, None, ())


def test_a_standby_starts_no_worker_until_it_is_promoted(sites: TwoSites) -> None:
    jobs: list[Any] = []
    admin = sites.b.world.machines['A1b'].process
    admin.node.worker.is_available, admin.on_worker = True, jobs.append
    sites.b.order(START)
    sites.a.sim.wait(sites.a.do(sites.a.pack(sites.a.tids[-1])))
    sites.a.order(SetPolicy('keep-history', 7200))
    sites.a.order(SetPolicy('collect-every', 1))
    sites.run_for(10)
    assert described(sites.b).table.packed and not jobs
    status = sites.b.sim.primary().serving.collecting.status()
    assert status.text.endswith('this cluster is a standby') and not status.problem
    sites.b.order(Takeover(False))
    sites.run_for(1)
    assert [(job.objects, job.candidates) for job in jobs] == [(True, 0)]


def test_a_promoted_standby_completes_the_collection_of_its_upstream(sites: TwoSites) -> None:
    """It may have copied the deletion of an object that was linked again, but not its return."""
    jobs: list[Any] = []
    admin = sites.b.world.machines['A1b'].process
    admin.node.worker.is_available, admin.on_worker = True, jobs.append
    sites.b.order(START)
    sites.a.sim.wait(sites.a.do(sites.a.pack(sites.a.tids[-1])))
    sites.a.order(SetPolicy('keep-history', 7200))
    sites.run_for(10)
    sites.b.order(STOP)
    sites.run_for(1)
    assert [(job.objects, job.resumes) for job in jobs] == [(False, True)]


def test_a_standby_adopts_the_bucket_of_its_upstream() -> None:
    with closing(TwoSites(1, storages=1, replicas=0, masters=1, stateful=())) as sites:
        sites.b.order(START)
        bucket = Bucket(bytes(8), 'media', 'main', '')
        sites.a.order(SetBlobStore(bucket, None, False))
        write(sites.a)
        assert 'is a standby' in str(sites.b.ask(SetBlobStore(None, None, False))[1])
        assert described(sites.b).last_tid == sites.a.tids[-1]
        assert described(sites.b).table.policies.blobs.buckets == (bucket,)

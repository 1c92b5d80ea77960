"""Delays that are nobody's sickness: no storage is named or bypassed for them."""
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from .sick_sites import Site

pytestmark = pytest.mark.release

SECONDS = 40                    # several times as long as a verdict takes
KIB = bytes(1024)
Thread = Iterator[Any]


def again_and_again(site: Site, transact: Callable[[Any], Thread], client: str = 'C3') -> None:
    def repeat() -> Thread:
        while True:
            yield from transact(site.sim.work(client))
    site.sim.do(client, repeat())


def slow_client(site: Site) -> None:
    site.sickness.stutter('C1')
    site.sickness.lose_packets(['C2'])


def locks_of_another_transaction(site: Site) -> None:
    def hold(work: Any) -> Thread:
        yield from work.change(100, 1)
        work.pause_after_vote = 3
        yield from site.attempt(work)
    again_and_again(site, hold)
    again_and_again(site, hold, 'C4')


def distant_zone(site: Site) -> None:
    far = 'M2', 'S2'
    site.sim.world.network.detours.append(
        lambda source, target: .08 * ((source in far) != (target in far)))


def hard_disk(site: Site) -> None:
    site.sickness.slow_disk('S2', .04)


def hot_partition(site: Site) -> None:
    def write(work: Any) -> Thread:
        yield from work.new(0)
        yield from work.change(100, 1)
        yield from site.attempt(work)
    site.sickness.slow_disk('S2', .03)
    for client in 'C3', 'C4':
        again_and_again(site, write, client)


def large_commits(site: Site) -> None:
    def write(work: Any) -> Thread:
        for _ in range(6):
            yield from work.new(0, 256 * KIB)
        yield from site.attempt(work)
    site.sickness.slow_disk('S2', .4)   # for about 1 MiB
    again_and_again(site, write)


@pytest.mark.parametrize('burden', [slow_client, locks_of_another_transaction, hard_disk,
                                    hot_partition, large_commits])
def test_nobody_is_blamed(burden: Callable[[Site], None]) -> None:
    site = Site(clients=4).start(is_loaded=burden is not large_commits)
    burden(site)
    site.sim.run_for(SECONDS / 2 if burden in (hot_partition, large_commits) else SECONDS)
    assert site.done > 5 or burden in (slow_client, hard_disk)
    assert not site.logged('slow on')
    # Depending on the moment, the check rightly names the transaction that holds the lock.
    assert site.check().startswith('OK') or burden is locks_of_another_transaction


def test_a_distant_zone_is_not_slow() -> None:
    site = Site()
    distant_zone(site)
    assert site.start().rate(SECONDS) > .3
    assert site.check().startswith('OK') and not site.logged('slow on')


@pytest.mark.parametrize('fault', ['swapping', 'packet loss'])
def test_no_storage_is_blamed_for_a_slow_primary(fault: str) -> None:
    site = Site(masters=1).start()
    if fault == 'swapping':
        site.sickness.stutter('M1')
    else:
        site.sickness.lose_packets(['M1', 'S1'])
    site.sim.run_for(3 * SECONDS)
    assert site.check().startswith('WARNING: M1: slow on m1') and 'S2' not in site.check()
    assert not site.logged('bypassing')

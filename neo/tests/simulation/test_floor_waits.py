"""What shortens the time with too few copies, and where it must not act (docs/design/floor.md)."""
import pytest

from neo.cluster.notes.declared import SLOW_PRIMARIES, Handover
from neo.master.serving.reachability.delays import Excuses
from neo.protocol import limits
from neo.protocol.packets import ForceStart

from . import rebuild_site
from .sick_sites import Site
from .test_whole_copies import at_the_floor

DISK, PROCESS = Excuses(on_disk=2), Excuses(paused=2)


# -- a primary beside a bypassed storage ----------------------------------------------------------
def hands_over(site: Site, id: str, excuses: Excuses) -> bool:
    """Let the probes of this storage wait.  A simulated slow disk would pass for a pause."""
    primary = site.sim.primary()
    for _ in range(12):
        primary.delays.of(id).answered(primary.now, 2, excuses)
        site.sim.run_for(1)
    assert site.logged('bypassing ' + id)
    return bool(site.logged('handing over'))


def idle_site() -> Site:
    return Site(replicas=2).start(is_loaded=False)


def test_the_primary_leaves_a_machine_whose_disk_is_slow() -> None:
    site = idle_site()
    assert hands_over(site, 'S1', DISK) and site.logged('the disk of this machine is slow')
    assert site.sim.primary().id != 'M1'


@pytest.mark.parametrize('id, excuses', [('S2', DISK), ('S1', PROCESS)])
def test_it_stays_for_another_disk_or_another_cause(id: str, excuses: Excuses) -> None:
    assert not hands_over(idle_site(), id, excuses)


def test_it_stays_shortly_after_another_handover() -> None:
    site = idle_site()
    primary = site.sim.primary()
    primary.notes.put(SLOW_PRIMARIES, Handover('M3', int(primary.now)))
    assert not hands_over(site, 'S1', DISK)


# -- at the floor ---------------------------------------------------------------------------------
def test_the_second_copy_is_not_dropped_for_a_silence() -> None:
    sim, (_, second, _) = at_the_floor(3)
    sim.restart(second)
    assert sim.run_for(10, lambda: sim.world.node(second).cells.orders)
    sim.freeze(second)
    sim.run_for(2 * limits.SILENCE_TOLD)
    assert sim.primary().members.storages[second].silent


def test_a_partition_at_the_floor_does_not_keep_others_from_giving_up_a_third_copy() -> None:
    sim, _ = at_the_floor(6)
    table, floor = sim.world.in_force, sim.primary().floor
    first, second, _ = table.readable[1]
    assert floor.allows(table.outdated([(1, first)]))
    assert not floor.allows(table.outdated([(1, first), (1, second)]))


# -- after a forced start -------------------------------------------------------------------------
def forced(*present: str, storages: int = 3, replicas: int = 2) -> rebuild_site.Site:
    site = rebuild_site.Site(storages, replicas, is_alone=False)
    site.sim.kill('M1', *site.sim.storage_names)
    site.sim.restart('M1', *present)
    site.run_for(2)
    site.ask(ForceStart())
    return site


def test_a_storage_that_took_part_is_awaited_as_usual() -> None:
    site = forced('S1', 'S2')
    before = site.table.storages()
    site.swap('S2')
    site.run_for(5)
    assert site.table.storages() == before


def test_so_is_one_that_was_left_out_until_a_new_one_waits_for_its_place() -> None:
    site = forced('S1', 'S2', 'S4', storages=4)
    before = site.table.rows
    site.run_for(5)
    assert site.table.rows == before


def test_so_is_a_later_one_once_there_are_three_copies_again() -> None:
    site = forced('S1', 'S2')
    site.swap('S3')
    site.assert_is_as_before(S3='S4')
    site.swap('S3')
    site.run_for(5)
    assert site.table.storages() == ('S1', 'S2', 'S4')

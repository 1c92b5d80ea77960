"""The advice of a site of neoservers that lacks the room for its third copy."""
from typing import Any

from neo.cluster.balancing.nearly_full import low_space
from neo.master.node import Master

from ..simulation.clusters import disk
from . import advised
from .written import Written


class MasterOfAServer(Master):
    adds_copies = True


def restart(site: Written, name: str) -> None:
    site.sim.kill(name)
    site.sim.restart(name)
    site.sim.run_for(20)


def resize(site: Written, capacity: int | None) -> None:
    disk(site.sim, 'S3').engine.capacity = capacity
    restart(site, 'S3')


def cramped_site() -> Any:
    """Return a site with two copies on three machines, whose master has just been upgraded."""
    site = Written(3, 1, partitions=3)
    with disk(site.sim, 'S3').unobserved() as engine:
        engine.capacity = 1 << 30
        used = engine.used()
    resize(site, low_space(0) + used + 1)
    site.sim.nodes['master'] = MasterOfAServer
    restart(site, 'M1')
    assert site.sim.world.in_force.replicas == 1
    return site


def test_the_copy_is_made_once_the_volume_is_enlarged() -> None:
    site = cramped_site()
    assert 'Enlarge that volume' in site.neoctl.problems()
    resize(site, None)
    site.check_intact('S1', 'S2', 'S3')
    assert site.sim.world.in_force.replicas == 2 and not site.neoctl.problems()


def test_the_site_does_without_it_for_good() -> None:
    site = cramped_site()
    site.neoctl(*advised(site.neoctl.problems(), 'do without it, run `neoctl set replicas %d`'))
    assert 'lacks the free space' not in site.neoctl.problems()
    resize(site, None)
    restart(site, 'M1')
    site.check_intact('S1', 'S2', 'S3')
    assert site.sim.world.in_force.replicas == 1

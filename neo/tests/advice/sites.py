"""Two simulated sites with the real neoctl: `a` in Paris is active, `b` in Lyon its standby."""
from collections.abc import Iterator
from contextlib import closing

import pytest

from neo.cluster.table.sites import SiteRole
from neo.simulation.sites import Site
from neo.simulation.switchovers import role
from neo.simulation.two_sites import TwoSites

from ..simulation.test_following import described, write
from .following import Simulated


class Pair(TwoSites):

    def __init__(self) -> None:
        super().__init__(1, batch=1, storages=1, replicas=0, masters=1, stateful=())
        # An attempt that waits through a takeover would give that site a commit of its own.
        self.a.tries_standby = self.b.tries_standby = False
        self.paris, self.lyon = Simulated(self.a.sim), Simulated(self.b.sim)

    def lose(self, site: Site) -> None:
        site.sim.kill(*site.sim.master_names, *site.sim.storage_names)

    def restart(self, site: Site) -> None:
        self.lose(site)
        site.sim.restart()
        self.run_for(6)

    def rescued(self, site: Site) -> list[tuple[int, int]]:
        return [kept for host in site.hosts for kept in host.kept]

    def check(self, active: Site, last: int | None = None) -> None:
        """Check that this site has the `last` transaction and commits, that the other one
        replicates it, and that neither warns."""
        self.heal()
        self.run_for(5)
        last = max(self.a.tids + self.b.tids) if last is None else last
        assert role(active) is SiteRole.ACTIVE and described(active).last_tid == last
        write(active)                   # the writer may pause for more than a second
        assert active.tids[-1] > last
        if active is not self.serving:
            self.swap()
        assert self.judge() == []
        assert self.paris.problems() == self.lyon.problems() == ''


@pytest.fixture
def apart() -> Iterator[Pair]:
    with closing(Pair()) as pair:
        write(pair.a, 1)
        yield pair


@pytest.fixture
def pair(apart: Pair) -> Pair:
    apart.lyon('standby')
    apart.run_for(3)
    return apart

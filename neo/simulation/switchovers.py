"""`neoctl switchover` and `neoctl takeover` in the two-site simulation, with faults at each step.

Applications write on both sites throughout a switchover.  The oracle demands that each epoch has
one writing site, that no site writes after a later epoch has begun, and that the new site has every
commit that the old one acknowledged.
"""
from collections.abc import Callable
from random import Random
from typing import Any

from ..cluster.table.sites import SiteRole, is_paused, role_of
from ..protocol.limits import SWITCH_PREPARE
from ..protocol.packets import Switchover, Takeover
from .sites import Site, SitePair

SWITCHOVER, TAKEOVER = Switchover(False, None), Takeover(False)


def table_of(site: Site) -> Any:
    """Return the committed table of the site's primary, or None without one."""
    primary = site.sim.primary()
    return primary and primary.tables.in_force


def role(site: Site) -> SiteRole | None:
    table = table_of(site)
    return table and role_of(table)


class Switchovers:

    def __init__(self, sites: SitePair, rnd: Random) -> None:
        self._sites, self._rnd = sites, rnd
        self._writer: tuple[int, Site] | None = None    # during a switchover: the last epoch

    def watch(self) -> None:
        """Begin to check commits.  After a takeover, both sites may write for a while."""
        self._writer = table_of(self._sites.serving).site.epoch, self._sites.serving

    def committing(self, site: Site, table: Any) -> None:
        """Check a commit of an application, for which a primary has just chosen the tid."""
        if self._writer is not None:
            epoch, writer = self._writer
            if table.site.epoch < epoch or (table.site.epoch == epoch) != (site is writer):
                site.world.violation('site %s commits in epoch %d, after site %s in epoch %d' % (
                    site.name, table.site.epoch, writer.name, epoch))
            self._writer = table.site.epoch, site

    def switch_over(self) -> bool:
        """Order a switchover on either site, and disturb it.  Return whether it took place."""
        sites, rnd = self._sites, self._rnd
        old, new = sites.serving, sites.following
        sites.heal()
        sites.run_for(20, lambda: table_of(old) and table_of(new))
        sites.run_for(1.5)
        if not table_of(old):
            return False
        self.watch()
        rescued, begun = self._rescued(), len(old.tids)
        old.writes = new.writes = True
        rnd.choice([old, new]).send_command(SWITCHOVER)
        for step in sorted(rnd.choices(range(4), k=rnd.randint(0, 3))):
            sites.run_for(3, self._reached(step, old, new))
            sites.run_for(rnd.choice([0, .01, .1]) * rnd.random())
            self._disturb(old, new)
        sites.run_for(rnd.choice([1, 8]) * rnd.random() + .5)
        sites.heal()
        if not self.settle():
            old.world.violation('the switchover does not end: %s, %s' % (role(old), role(new)))
        self._writer = None
        switched = role(old) is SiteRole.STANDBY
        if switched:
            last = table_of(new).upstream.whole
            if max(old.tids[begun:], default=0) > last or self._rescued() != rescued:
                old.world.violation('the switchover has lost commits after %#x' % last)
            sites.swap()
        sites.following.writes = False
        old.world.counts['switchovers' + ' given up' * (not switched)] += 1
        return switched

    def _rescued(self) -> list[Any]:
        return [list(host.kept) for host in self._sites.serving.hosts]

    @staticmethod
    def _reached(step: int, old: Site, new: Site) -> Callable[[], bool]:
        """Return a test for: ordered, paused, granted, promoted."""
        def reached() -> bool:
            table = table_of(old)
            fenced = bool(table and table.read_only)
            return (True, fenced, fenced and not is_paused(table),
                    role(new) is not SiteRole.STANDBY)[step]
        return reached

    def _disturb(self, old: Site, new: Site) -> None:
        rnd = self._rnd
        site, kind = rnd.choice([old, new]), rnd.randrange(5)
        if kind == 0:
            self._sites.cut_line()
        elif kind == 1:
            self._sites.cut_line(site)
        elif kind == 2:
            rnd.choice(site.hosts).kill()
        elif kind == 3:
            site.sim.kill(rnd.choice(site.sim.storage_names))
        else:
            site.kill_primary()

    def settle(self) -> bool:
        """Wait until one site writes, the other follows, and no switchover is in progress."""
        sites = self._sites

        def is_settled() -> bool:
            primaries = [site.sim.primary() for site in (sites.a, sites.b)]
            if not all(primaries):
                return False
            tables = map(table_of, (sites.a, sites.b))
            states = sorted((table.follows, table.site.fenced) for table in tables)
            one_follows = states == [(False, False), (True, False)]
            return one_follows and all(
                primary.serving.sites.other and not primary.serving.switching.is_urgent()
                and not primary.tables.pending for primary in primaries)
        sites.run_for(3 * SWITCH_PREPARE, is_settled)
        return is_settled()

    def take_over(self) -> None:
        new = self._sites.following
        new.sim.restart()
        new.order(TAKEOVER)
        self.bring_back()

    def bring_back(self) -> None:
        """After a takeover, the old site must fence itself once it can know.  It then follows."""
        sites, old = self._sites, self._sites.serving
        sites.swap()
        sites.run_for(self._rnd.random())
        sites.heal()
        sites.run_for(60, lambda: role(old) in (SiteRole.FENCED, SiteRole.STANDBY))
        if role(old) not in (SiteRole.FENCED, SiteRole.STANDBY):
            old.world.violation('site %s is not fenced' % old.name)
        old.writes = False
        sites.run_for(3)
        old.world.counts['takeovers' + ' followed at once' * (role(old) is SiteRole.STANDBY)] += 1
        sites.fail_back()

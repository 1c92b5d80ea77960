"""Two sites with all policies on: `tools/simulate --policies`.

Between the faults of two_sites.py, the sites go through episodes.  Each begins with a standby that
has caught up, so that its oracle can demand what the manual promises for that case.
"""
import re
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from random import Random
from typing import Any

from ..cluster.monitoring import health
from ..cluster.table.sites import SiteRole
from ..protocol.packets import DescribeCluster, Drill, ResumePolicies, Takeover
from ..protocol.types import HoldKind
from .inventory import Thread
from .retention import keep_history
from .roaming import Roamer
from .run import Failed, Result
from .simulation import Simulation
from .site_workers import SiteWorkers
from .sites import Site
from .switchovers import role, table_of
from .two_sites import START, TwoSites

DRILL, END_DRILL, TAKEOVER = Drill(False, False), Drill(True, False), Takeover(False, True)
RESUME = ResumePolicies(False, None)
EPISODES = ('drill', 'lose_active_site', 'lag_steadily', 'back_up_standby', 'cut_off_followers',
            'cut_off_applications')
# Virtual seconds:
DEADLINE = 90
HELD = 3600                     # the limit of holds, which no run reaches
RELAYED = 12                    # until a standby has passed a hold on
NOTICED = 12                    # until a primary has decided about an unreachable storage


class ManagedSites(TwoSites):

    def __init__(self, seed: int, show: Any = None, **options: Any) -> None:
        super().__init__(seed, show, **options)
        rnd = Random('roamer %s' % seed)
        self.roamer = Roamer(self, rnd, fallback=rnd.random() < .5)
        self.a.unlinks = self.b.unlinks = self.roamer.unlinks = True

    def _configure(self, sim: Simulation, name: str) -> None:
        rnd = Random('policies %s' % sim.seed)
        keep_history(sim, rnd)
        sim.policies = sim.policies._replace(collect_every=rnd.choice([1, 3]), check_every=30,
                                             prunes=rnd.random() < .5)
        sim.amounts = sim.amounts._replace(
            holds=sim.amounts.holds._replace(standby=HELD, backup=HELD))
        SiteWorkers(sim, name)

    def play(self, episodes: Sequence[str], faults: int = 3) -> list[str]:
        """Run these episodes, each after up to so many faults, and return the violations."""
        with suppress(Failed):
            self.roamer.run_wild()
            self._begin()
            for name in episodes:
                for _ in range(self._rnd.randint(0, faults)):
                    self._disturb()
                self._catch_up()
                self.a.world.trace.note('EPISODE ' + name)
                self.a.world.counts['episode: ' + name] += 1
                getattr(self, name)()
            return self.judge() or self.roamer.judge()
        return [*self.a.world.violations, *self.b.world.violations]

    def _require(self, condition: object, complaint: str) -> None:
        if not condition:
            self.a.world.violation(complaint)
            raise Failed

    def _await(self, condition: Callable[[], object], complaint: str) -> None:
        for _ in range(2 * DEADLINE):
            if condition():
                return
            self.run_for(.5)
        self._require(False, complaint)

    def _begin(self) -> None:
        self.a.writes = True
        self._await(lambda: len(self.a.tids) > 8, 'nothing is committed')
        needed = self.a.tids[-1]
        self.b.order(START)
        self.run_for(self._rnd.choice([0, .3]) * self._rnd.random())
        self.cut_line()
        self.run_for(1)
        if _shown(self.b) < needed:
            self.a.world.counts['takeovers tried during the first copy'] += 1
            self._require(self.b.ask(TAKEOVER)[1], 'a standby takes over during its first copy')
        self.heal()

    def _catch_up(self) -> None:
        """End all faults and suspensions, and wait until the standby shows a new commit."""
        self.heal()
        self.run_for(1)
        site, count = self.serving, len(self.serving.tids)

        def has_caught_up() -> bool:
            tables = table_of(site), table_of(self.following)
            return (all(table and not table.out_of_date for table in tables)
                    and len(site.tids) > count and _shown(self.following) >= site.tids[count])
        self._await(has_caught_up, 'the standby does not catch up')
        site.order(RESUME)

    def _slow_line(self) -> None:
        for host in self.following.hosts:
            self.a.world.network.slow[host.upstream_machine] = self._rnd.choice([20, 60])

    # -- episodes ---------------------------------------------------------------------------------
    def drill(self) -> None:
        """Both sites warn.  Its end needs the upstream, saves its commits, and keeps the copy."""
        rnd, site = self._rnd, self.following
        site.order(DRILL)
        fork, count = table_of(site).upstream.whole, len(site.tids)
        site.writes = rnd.random() < .8
        self.run_for(rnd.choice([1, 8]))
        if rnd.random() < .5:
            rnd.choice([self._kill_node, self._kill_follower, site.kill_primary])()
            self.run_for(rnd.random())
            self.heal()
        self._await(lambda: _warns(self.a) and _warns(self.b), 'a site does not warn of the drill')
        site.writes = False
        if rnd.random() < .3:
            self.cut_line()
            self.run_for(rnd.choice([0, 8]))
            self._require(site.ask(END_DRILL)[1], 'the drill ends without its upstream')
            self.heal()
        self.run_for(1)
        site.order(END_DRILL)
        self._await(lambda: role(site) is SiteRole.STANDBY, 'the drill does not end')
        self._require(_shown(site) >= fork, 'the end of the drill has discarded the copy')
        rescued = [span for host in site.hosts for span in host.kept]
        for tid in site.tids[count:]:
            self._require(any(after < tid <= last for after, last in rescued),
                          'commit %#x of the drill was not saved' % tid)
        self._await(lambda: not (_warns(self.a) or _warns(self.b)), 'the warning stays')

    def lose_active_site(self) -> None:
        """The standby is catching up after a collection.  It must keep all that it has copied."""
        old, new = self.serving, self.following
        self.cut_line()
        self.run_for(self._rnd.choice([2, 7]))
        self.heal()
        self._slow_line()
        before = _copied(new)
        self.run_for(20, lambda: _copied(new) > before)
        self.run_for(self._rnd.random() * .1)
        old.sim.kill(*old.sim.master_names, *old.sim.storage_names)
        self._await(lambda: _advice_for_a_lost_site(new), 'the standby gives no advice')
        command, copied = _advice_for_a_lost_site(new), _copied(new)
        self._require(command == 'neoctl takeover', '`%s` would fence nobody' % command)
        new.order(TAKEOVER)
        kept = table_of(new).upstream.whole
        self._require(kept >= copied, 'the takeover keeps %#x of %#x' % (kept, copied))
        new.world.counts['takeovers of a lagging standby'] += copied < old.tids[-1]
        copies = self.counts['copies made anew']
        self.switchovers.bring_back()
        self._require(self.counts['copies made anew'] == copies, 'the failback needs a full copy')

    def lag_steadily(self) -> None:
        """A standby that never catches up must still show later and later states."""
        self._slow_line()
        for _ in range(3):
            self.run_for(2)
            copied = _copied(self.following)
            advances = self.run_for(20, lambda tid=copied: _shown(self.following) > tid)
            self._require(advances, 'a standby that lags does not advance')

    def back_up_standby(self) -> None:
        """The hold of a backup of the standby keeps the history at both sites, until it ends."""
        site = self.following

        def hold(tid: int | None) -> Thread:
            yield site.client.hold_history(HoldKind.BACKUP, tid, 1)
        site.sim.wait(site.do(hold(_shown(site))))
        self.run_for(RELAYED)
        held = _shown(site)
        site.sim.wait(site.do(hold(held)))
        self._rnd.choice([self._kill_follower, self._reset, self.serving.kill_primary])()
        self._catch_up()
        self.run_for(5)
        packed = max(table_of(self.a).packed, table_of(self.b).packed)
        self._require(packed <= held, 'a pack has passed the backup of the standby')
        site.sim.wait(site.do(hold(None)))
        self._await(lambda: table_of(site).packed > held, 'a backup that has ended holds packs')

    def cut_off_followers(self) -> None:
        """A network problem of the standby or of a worker must not cost the active site a copy."""
        site = self.serving
        for name in site.world.permanent():     # so that the followers can be a majority
            site.world.network.cut(name, self.roamer.name)
        site.world.reset(self.roamer.name)
        followers = [host.upstream_machine for host in self.following.hosts]
        if not self._cut_from_a_storage([*followers, site.sim.collectors.name]):
            return
        for host in self.following.hosts:       # each gets its turn to replicate
            world, name = host.machines[0]
            world.reset(name)
            loses_copy = self.run_for(NOTICED, lambda: table_of(site).out_of_date)
            self._require(not loses_copy, 'followers have taken a copy out of service')

    def cut_off_applications(self) -> None:
        """Followers must not outvote the applications, none of which can commit."""
        site = self.serving
        with self.roamer.undisturbed():
            self.heal()
            self._await(lambda: self.roamer.site is site, 'the application does not move')
            if self._cut_from_a_storage([site.application.process.name, self.roamer.name]):
                count = len(site.tids)
                self._await(lambda: len(site.tids) > count + 10, 'the applications are outvoted')

    def _cut_from_a_storage(self, machines: list[str]) -> bool:
        """Return False if the active site cannot do without one."""
        sim = self.serving.sim
        if not sim.replicas:
            return False
        storage = self._rnd.choice(sim.storage_names)
        for machine in machines:
            sim.world.network.cut(machine, storage)
            sim.world.network.cut(storage, machine)
        return True


def _copied(site: Site) -> int:
    primary = site.sim.primary()
    return int(primary.serving.transactions.last_told) if primary else 0


def _shown(site: Site) -> int:
    primary = site.sim.primary()
    return int(primary.serving.standby.last_shown) if primary else 0


def _warns(site: Site) -> bool:
    description = site.ask(DescribeCluster())[0]
    return description is not None and 'drill' in health.check(description)[1]


def _advice_for_a_lost_site(site: Site) -> str:
    advice = '\n'.join(health.advice(site.ask(DescribeCluster())[0]))
    found = re.search('upstream.*permanently lost.*?`(.*?)`', advice)
    return found[1] if found else ''


def run_managed_sites(seed: int, show: Any = None) -> Result:
    sites = ManagedSites(seed, show, readers=True)
    with closing(sites), closing(sites.a.sim), closing(sites.b.sim):
        episodes = Random('episodes %s' % seed).choices(EPISODES, [3, 3, 1, 1, 1, 1], k=3)
        violations = sites.play(episodes)
    return sites.result(violations)

"""A cluster and its standby, with network partitions, killed nodes, packs, truncations and
switchovers: `tools/simulate --two-sites`.
"""
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from functools import partial
from random import Random
from types import SimpleNamespace
from typing import Any


from ..protocol.limits import AMOUNTS
from ..protocol.packets import ResumePolicies, SetClusterState, Truncate
from ..protocol.types import ClusterState
from ..standby.follower import Follower
from .choices import choose_readers, choose_run
from .rebuilds import Rebuilds
from .retention import SHARE, keep_history
from .roaming import Roamer
from .run import Result
from .simulation import Simulation
from .sites import SimulatedHost, Site
from .switchovers import Switchovers, table_of

START, STOP = (SetClusterState(state) for state in (
    ClusterState.STARTING_BACKUP, ClusterState.STOPPING_BACKUP))


class TwoSites:
    """Initially, site `a` serves and `b` is empty.  `shape` overrides the random shape of both.
    If `pruning` is given, packs remove metadata, and wait so many seconds for a stalled standby."""

    def __init__(self, seed: int, show: Any = None, kind: type[Follower] = Follower,
                 batch: int | None = None, readers: bool = False, retains: bool = False,
                 pruning: float | None = None, **shape: Any) -> None:
        self.seed, rnd = seed, Random('two sites %s' % seed)
        self._rnd = rnd
        sites: list[Site] = []
        for name in 'ab':
            storages, masters = rnd.randint(1, 3), rnd.choice([1, 1, 3])
            replicas = rnd.randrange(min(2, storages))
            if storages == 3 and replicas and not shape:
                replicas = Random('copies %s%s' % (seed, name)).choice([1, 2, 2, 2])
            sim = Simulation('%s%s' % (seed, name), **{
                'storages': storages, 'replicas': replicas,
                'partitions': rnd.randint(1, 5), 'masters': masters, 'show': show,
                'stateful': ['M%d%s' % (i + 1, name) for i in range(masters)] * (masters > 1),
                'amounts': AMOUNTS._replace(chunk_rows=rnd.choice([3, 20, 2000])),
                'beside': sites[0].sim if sites else None, 'site': name,
                'run': choose_run('%s%s' % (seed, name)), **shape})
            if retains:
                keep_history(sim, Random('retention %s' % sim.seed))
            if pruning is not None:
                sim.policies = sim.policies._replace(prunes=True)
                sim.amounts = sim.amounts._replace(
                    holds=sim.amounts.holds._replace(standby=pruning))
            if readers:
                sim.use_readers(*choose_readers(Random('readers ' + sim.seed), sim.storage_names))
            if not shape and Random('rebuilds ' + sim.seed).random() < .5:
                Rebuilds(sim, rnd, period=1)
            self._configure(sim, name)
            sites.append(Site(sim.start(), name, rnd))
        self.a, self.b = self.serving, self.following = sites
        self.b.collections = self.a.collections
        self.run_for = self.a.sim.run_for
        self.switchovers = Switchovers(self, Random('switchovers %s' % seed))
        self.a.on_commit = self.b.on_commit = self.switchovers.committing
        make = partial(kind, batch=batch or rnd.choice([1, 3, 1000]))
        for here, there in (self.a, self.b), (self.b, self.a):
            here.hosts = [SimulatedHost('%d%s' % (i + 1, here.name), here.sim, there.sim, make)
                          for i in range(rnd.randint(1, 2))]
            here.do(here.work())
        self.heal()

    def _configure(self, sim: Simulation, name: str) -> None:
        """Let a subclass change a cluster before it starts."""

    def close(self) -> None:
        for host in *self.a.hosts, *self.b.hosts:
            host.kill()

    @property
    def counts(self) -> Counter[str]:
        return Counter(self.a.world.counts + self.b.world.counts)

    # -- what can happen --------------------------------------------------------------------------
    def cut_line(self, only: Site | None = None) -> None:
        """Keep the admin nodes of both sites, or `only` of one, from reaching the other site."""
        for here, there in (self.a, self.b), (self.b, self.a):
            for host in here.hosts if only in (None, here) else ():
                for name in there.world.permanent():
                    there.world.network.cut(host.upstream_machine, name)
                    there.world.network.cut(name, host.upstream_machine)

    def heal(self) -> None:
        for site in self.a, self.b:
            site.world.heal()
            for host in site.hosts:
                host.start()

    def _kill_node(self) -> None:
        site = self._rnd.choice([self.a, self.b])
        site.sim.kill(self._rnd.choice(site.sim.master_names + site.sim.storage_names))

    def _kill_follower(self) -> None:
        self._rnd.choice(self.following.hosts).kill()

    def _reset(self) -> None:
        world, name = self._rnd.choice(self._rnd.choice(self.following.hosts).machines)
        world.reset(name)

    def _recent(self) -> int:
        return self._rnd.choice(self.serving.tids[-8:] or [0])

    def _pack(self) -> None:
        if self._recent():
            self.serving.do(self.serving.pack(self._recent()))

    def _truncate(self) -> None:
        """Keep completed collections, also a worker's: a standby may still have that garbage."""
        table = table_of(self.serving)
        collected = max(self.serving.collected, table.last_pack.collected if table else 0)
        tid = max(self._recent(), collected) if self._rnd.random() < .9 else 0
        if self.serving.ask(Truncate(tid))[0] is not None:
            self.serving.tids = [kept for kept in self.serving.tids if kept <= tid]
            self.serving.world.counts['truncations'] += 1

    def switch(self) -> str:
        """Fail over by hand: the previous upstream keeps committing for a while, then becomes the
        standby.  Return its answer."""
        old, new = self.serving, self.following
        new.sim.restart()
        new.order(STOP)
        self.swap()
        self.run_for(self._rnd.random())
        old.writes = False
        self.heal()
        self.run_for(3)
        new.world.counts['switches'] += 1
        return self.fail_back()

    def swap(self) -> None:
        old, new = self.following, self.serving = self.serving, self.following
        new.writes, new.tids, new.collected = True, [], max(new.collected, old.collected)

    def fail_back(self) -> str:
        old = self.following
        self.accept_data()
        for _ in range(20):             # a passing refusal may hide the lasting one
            failure = old.ask(START)[1]
            if failure is None:
                break
            # If both were promoted while they were empty, the old site looks like a drill.
            shares_nothing = 'the only copy' in failure and self._was_promoted_empty()
            if 'replicate from scratch' in failure or shares_nothing:
                old.order(Truncate(0))
                old.world.counts['copies made anew'] += 1
                break
            self.run_for(1)
        return old.order(START)

    def _was_promoted_empty(self) -> bool:
        primary = self.serving.sim.primary()
        return primary is not None and primary.tables.in_force.upstream.whole == 0

    def accept_data(self) -> None:
        """Make do with what the serving site had when its promotion was forced."""
        primary = self.serving.sim.primary()
        if primary is None or primary.tables.newest.restoring:
            self.serving.order(ResumePolicies(False, None, accepts_data=True))

    # -- a whole run ------------------------------------------------------------------------------
    def run(self, steps: int = 25) -> list[str]:
        rnd, self.a.writes = self._rnd, True
        self.run_for(rnd.random() * 3)
        if rnd.random() < .5:
            self._pack()
        self.b.order(START)
        for _ in range(steps):
            self._disturb()
        return self.judge()

    def _disturb(self) -> None:
        rnd = self._rnd
        kinds: list[Callable[[], Any]] = [
            self.cut_line, self._kill_node, self._kill_follower, self._reset, self._truncate,
            *[self._pack, self.heal] * 3]
        switches: list[Callable[[], Any]] = [
            self.switch, self.switchovers.take_over, *[self.switchovers.switch_over] * 2]
        fault = rnd.choice(switches) if rnd.random() < .12 else rnd.choice(kinds)
        self.a.world.counts['fault: ' + fault.__name__.strip('_')] += fault != self.heal
        fault()
        self.run_for(rnd.choice([.01, .1, 1, 3]) * rnd.random())

    def result(self, violations: list[str]) -> Result:
        result = Result(SimpleNamespace(seed=self.seed, sim=self.a.sim))
        result.violations, result.counts = violations, self.counts
        result.commits = result.attempts = result.counts.pop('commits', 0)
        return result

    def judge(self) -> list[str]:
        """Verify that both sites have the same data once all faults have ended."""
        self.heal()
        self.run_for(3)
        self.serving.writes = False
        for _ in range(30):
            self.run_for(2)
            differences = self._differences()
            if not differences:
                break
        return [*self.a.world.violations, *self.b.world.violations, *differences]

    def _differences(self) -> list[str]:
        sims = self.serving.sim, self.following.sim
        primaries = [sim.primary() for sim in sims]
        if None in primaries or not all(primary.serving.packing.is_over() for primary in primaries):
            return ['a cluster does not run, or packs for ever']
        lag = primaries[1].serving.standby.lag()
        if lag.trouble or lag.transactions != 0 or primaries[1].tables.in_force.whole is not None:
            return ['the follower does not catch up: %s' % (lag,)]
        theirs, ours = [sim.past() for sim in sims]
        packed = max(ours.pack.tid, theirs.pack.tid, ours.pack.collected, theirs.pack.collected)
        pruned = max(ours.prunable, theirs.prunable)
        return [*theirs.different, *ours.different, *['%s differ' % what for what, same in (
            ('transactions',
             _described(theirs, theirs, pruned) == _described(ours, theirs, pruned)),
            ('policies', len({primary.tables.in_force.policies for primary in primaries}) == 1),
            ('packs', ours.pack.tid >= theirs.pack.tid),
            ('records', _since(theirs, packed) == _since(ours, packed)),
            ('chunks', {chunk for chunk in theirs.chunks.items() if chunk[0][1] > packed}
             <= ours.chunks.items())) if not same]]


def run_two_sites(seed: int, show: Any = None) -> Result:
    retains = Random('retention %s' % seed).random() < SHARE
    pruning = Random('pruning %s' % seed).choice([None, None, 0, 0, 1, 3600])
    sites = TwoSites(seed, show, readers=True, retains=retains, pruning=pruning)
    sites.a.reserves = sites.b.reserves = Random('retries %s' % seed).random() < .5
    with closing(sites), closing(sites.a.sim), closing(sites.b.sim):
        rnd = Random('roamer %s' % seed)
        roamer = Roamer(sites, rnd, fallback=rnd.random() < .5)
        roamer.run_wild()
        violations = sites.run()
        violations = violations or roamer.judge()
    return sites.result(violations)


def _described(past: Any, upstream: Any, pruned: int) -> dict[int, Any]:
    """Return the transactions that neither site may have pruned."""
    needed = {tid for _, tid in _since(upstream, pruned)}
    return {tid: tuple(oids) for tid, (_, oids) in past.transactions.items()
            if tid > pruned or tid in needed}


def _since(past: Any, packed: int) -> dict[tuple[int, int], bytes | None]:
    """Return the records needed to read the history from that tid on."""
    return {(oid, tid): data for (oid, tid), data in past.data.items()
            if tid > packed or data is not None and past.before(oid, packed + 1)[0] == tid}

"""Days in the life of a cluster that nobody operates: its policies alone keep it healthy.

    create      with the policies of a new cluster, `keep-history` and `collect-every`
    live        applications commit; every few hours there is an incident, and records rot
    after each  redundancy is back within `rebuild-after` and a margin, and then the status is OK
    at the end  nothing is lost or rotten, and no history, garbage, member or note has piled up

Monitoring reads the status.  Nobody sends any other command.
"""
from collections.abc import Callable, Iterator
from random import Random
from typing import Any

from ..client.core.holds import Hold
from ..client.exception import NEOStorageError
from ..cluster.formatting import duration
from ..cluster.ids import time_of
from ..cluster.monitoring import health
from ..cluster.table.policies import NEW_CLUSTER, POLICIES
from ..ctl.node import Ctl
from ..protocol.limits import AMOUNTS, CollectLimits, HoldLimits, PackCadence
from ..protocol.packets import DescribeCluster
from ..protocol.types import NodeKind
from . import collect_every, oracles
from .application import load, unpack
from .calm import Calm
from .census import Census
from .collecting import Trees
from .incidents import Incidents
from .lulls import skip_heartbeats
from .process import EPOCH
from .rebuilds import Rebuilds
from .simulation import Simulation
from .workers import Workers
from .workloads import Bank, Blobs, Chains, Counters, Deletions, Keepsakes, Pairs

HOUR, DAY = 3600, 86400
THINK = 600                     # mean seconds between two transactions of a client
BURST = 8                       # transactions of each client around each step of an incident
SNAPSHOT = HOUR                 # for which a snapshot stays open, at most
NOTICE = 40                     # seconds to notice a loss, elect a primary, and copy
MOST_NOTES = 10                 # each policy has one or two
MONITOR = 'O1'


class Failed(Exception):
    """The run cannot continue: a violation has been recorded."""


class Sparse(Workers):
    """Each client commits every `pause` seconds on average, and in bursts."""

    def __init__(self, sim: Any, rnd: Random, pause: float) -> None:
        super().__init__(sim, Calm(sim.world), rnd)     # type: ignore[no-untyped-call]
        self.threads, self.think, self.hang, self.pause = 1, .2, False, pause
        self.trees, self.bank = Trees(Random(rnd.random())), Bank(Random(rnd.random()))
        self.workloads = [self.trees, self.bank, *[kind(Random(rnd.random())) for kind in (
            Blobs, Chains, Counters, Deletions, Keepsakes, Pairs)]]
        self.waiting_for_setup = list(self.workloads)

    def _worker(self, application: Any, rnd: Random, workloads: Any) -> Iterator[Any]:
        while not self.stopping:
            yield self.pause * rnd.uniform(0, 2)
            yield from self._transactions(application, rnd, 1)

    def burst(self) -> None:
        for application in self.sim.applications.values():
            if not application.process.dead:
                application.spawn(self._transactions(application, Random(self.rnd.random()), BURST))

    def _transactions(self, application: Any, rnd: Random, count: int) -> Iterator[Any]:
        for _ in range(count):
            yield rnd.expovariate(1 / self.think)
            if not (self.stopping or self.waiting_for_setup
                    or application.client.last_tid < self.ready_tid):
                yield from self._attempt(
                    application, self._transact(application, rnd, [self.trees, *self.workloads]))

    def hold_snapshot(self, application: Any, seconds: float) -> Iterator[Any]:
        """Keep a snapshot open for so long.  Then it must still be readable."""
        client, world = application.client, self.sim.world
        tid = client.last_tid
        hold = Hold(tid, object())
        client.holds.connections = lambda: [hold]
        yield seconds
        try:
            for oid in self.bank.oids:
                yield from load(application, oid, tid + 1)
            world.counts['snapshots held'] += 1
        except NEOStorageError as error:
            if world.in_force.packed > tid:
                world.violation('a pack has passed the open snapshot %d: %r' % (tid, error))
        client.holds.connections = list


class Unattended:
    """With a `speed` above 1, all periods and days are that many times shorter.  Unless it has
    `all_heartbeats`, it skips those of an idle cluster (lulls.py).  `say` receives the progress,
    `show` the trace, and `overrides` replace arguments of Simulation."""

    def __init__(self, seed: int, days: float, speed: int = 1, all_heartbeats: bool = False,
                 say: Callable[[str], None] = lambda line: None,
                 show: Callable[[str], None] | None = None, **overrides: Any) -> None:
        self.seed, self.days, self.speed, self.all_heartbeats = seed, days, speed, all_heartbeats
        self._say = say
        rnd = self.rnd = Random('unattended %s' % seed)
        sim = self.sim = Simulation(seed, show=show, **{
            'storages': rnd.randint(4, 6), 'replicas': rnd.randint(1, 2), 'clients': 2,
            'partitions': rnd.choice([6, 12]), 'masters': 3, 'stateful': ('M1', 'M2', 'M3'),
            'amounts': self._amounts(), **overrides})
        self.world = sim.world
        self.world.intact = sim.verifies_addresses = True
        assert NEW_CLUSTER.rebuild_after and NEW_CLUSTER.check_every
        self.period = NEW_CLUSTER.rebuild_after // speed
        self.limit = self.period * 1.1 + NOTICE     # a failover loses a tenth at most
        self.keep = rnd.choice([0, 0, HOUR, DAY]) // speed
        self.collect = rnd.choice([6 * HOUR, DAY]) // speed
        self.check = rnd.choice([DAY, NEW_CLUSTER.check_every if days >= 7 else DAY]) // speed
        sim.policies = NEW_CLUSTER._replace(
            keep_history=self.keep, collect_every=self.collect, check_every=self.check)
        self.rebuilds = Rebuilds(sim, rnd, self.period)     # for its oracles: it never begins
        self.workers = Sparse(sim, Random(rnd.random()), THINK / speed)
        sim.on_application = self.workers.give
        self.collectors = collect_every.Workers(sim, self.workers.trees, [], sim.amounts.collect)
        self.census = Census(sim)
        self.incidents = Incidents(sim, Random(rnd.random()), self.census, self.period,
                                   self.workers.burst)
        sim.add_operator(MONITOR, lambda machine, rnd: Ctl(rnd, sim.admin, DescribeCluster()),
                         lambda process: None)
        self.world.table_oracles.append(self._early_packs)
        self.longest = 0.0              # seconds without full redundancy
        self.skipped = 0.0              # seconds without heartbeats
        self._redundant_at: float | None = None     # when it last was

    def _amounts(self) -> Any:
        if self.speed == 1:
            return AMOUNTS
        holds, packs, speed = HoldLimits(), PackCadence(), self.speed
        return AMOUNTS._replace(
            holds=holds._replace(snapshot=holds.snapshot / speed, storage=holds.storage / speed),
            packs=packs._replace(shortest=10, longest=packs.longest / speed),
            collect=CollectLimits(*[max(10, limit / speed) for limit in CollectLimits()]))

    def say(self, text: str) -> None:
        minutes = int(self.world.now * self.speed) // 60
        self._say('day %d, %02d:%02d  %s' % (minutes // 1440 + 1, minutes // 60 % 24, minutes % 60,
                                             text))
        self.world.trace.note('UNATTENDED ' + text)

    # -- the run ----------------------------------------------------------------------------------
    def run(self) -> list[str]:
        """Return the violations."""
        try:
            self._create()
            self._live()
            self._end()
        except Failed:
            pass
        finally:
            self.sim.close()
        violations: list[str] = self.world.violations
        return violations

    def _create(self) -> None:
        sim = self.sim.start()
        settings = ['%s %s' % (name, policy.text(policy.of(sim.policies)))
                    for name, policy in POLICIES.items()]
        self.say('%d storages, %d partitions, replicas %d; %s' % (
            len(sim.storage_names), sim.partitions, sim.replicas, ', '.join(settings)))
        self._require(lambda: self.workers.waiting_for_setup, NOTICE, 'the first commits')
        self._redundant_at = self.world.now

    def _live(self) -> None:
        rnd, world, end = self.rnd, self.world, self.days * DAY / self.speed
        while world.now < end:
            application = self.sim.applications[rnd.choice(['C1', 'C2'])]
            application.spawn(self.workers.hold_snapshot(
                application, rnd.uniform(0, SNAPSHOT) / self.speed))
            for _ in range(2):
                self._pass(rnd.uniform(.5, 1.5) * HOUR / self.speed)
                if rnd.random() < .6:
                    self.incidents.rot()
            if world.now < end:
                self._incident()

    def _incident(self) -> None:
        longest, self.longest = self.longest, 0.0
        self.say(self.incidents.strike())
        self._require(lambda: self.incidents.running, 10 * self.period + NOTICE, 'the fault ends')
        self._require(self._unsettled, self.limit + NOTICE, 'the cluster settles')
        self._require_ok()
        commits = self.sim.history.commits.copy()
        self._require(lambda: self._without_commits(commits), NOTICE, 'every client commits')
        self.say('  OK; %s without full redundancy' % duration(self.longest))
        self.longest = max(self.longest, longest)

    def _without_commits(self, before: Any) -> list[str]:
        applications, commits = self.sim.applications.values(), self.sim.history.commits
        idle = [app.label for app in applications if commits[app.label] == before[app.label]]
        if idle and not any(app.busy for app in applications):
            self.workers.burst()
        return idle

    def _end(self) -> None:
        self.say('no more faults')
        self._require(self.incidents.rotten, self.check + self.limit, 'all rot is repaired')
        self.workers.stopping = True
        self._pass((SNAPSHOT + 2 * THINK) / self.speed + self._cadence() + NOTICE)
        self._require(self._is_busy, NOTICE, 'the last pack ends')
        description = self._require_ok()
        past = self.sim.past()
        self.records = len(past.data) + len(past.chunks)
        for complaint in (*self.census.complaints(), *self._piled_up(description),
                          *oracles.judge(self.sim.history, past, self.workers.workloads),
                          *self._old_history(past), *self._garbage(past)):
            self.world.violation(complaint)

    # -- time -------------------------------------------------------------------------------------
    def _pass(self, seconds: float, stop: Callable[[], object] = bool) -> None:
        """Let time pass, or less until `stop()`; watch the redundancy every second."""
        world = self.world
        until = world.now + seconds
        while world.now < until and not stop():
            if not self.all_heartbeats:
                self.skipped += skip_heartbeats(self.sim, until)
                self._watch()
            world.run_for(1)
            self._watch()
            if world.violations:
                raise Failed

    def _require(self, obstacle: Callable[[], object], seconds: float, what: str) -> None:
        self._pass(seconds, lambda: not obstacle())
        if found := obstacle():
            self.world.violation('not within %s: %s (%s); %s' % (
                duration(seconds), what, found, self.collectors.status()))
            raise Failed

    def _watch(self) -> None:
        now = self.world.now
        if self._redundant_at is None:
            return
        if self._is_redundant():
            self._redundant_at = now
            return
        self.longest = max(self.longest, now - self._redundant_at)
        if now - max(self._redundant_at, self.incidents.harmed) > self.limit:
            self.world.violation('the redundancy is not restored within %s: %s; %s' % (
                duration(self.limit), self.world.in_force, self.collectors.status()))
            raise Failed

    def _is_redundant(self) -> bool:
        primary = self.sim.primary()
        if primary is None:
            return False
        nodes = filter(None, map(self.world.node, self.sim.storage_names))
        running = {node.id for node in nodes} & primary.members.storages.keys()
        return all(len(running.intersection(ids)) > self.sim.replicas
                   for ids in primary.tables.in_force.readable)

    def _unsettled(self) -> object:
        """Return what is left of an incident."""
        primary = self.sim.primary()
        if primary is None:
            return 'no primary'
        table, added = primary.tables.newest, primary.members.added()
        if primary.tables.pending or table.out_of_date or any(
                len(cells) != table.replicas + 1 for cells in table.rows):
            return table
        return self.rebuilds.unfinished(primary) or (
            len(added) != len(self.sim.storage_names) and added
            or set(added) ^ primary.members.storages.keys())

    def _is_busy(self) -> bool:
        serving = self.sim.primary().serving
        return bool(self.world.node(collect_every.NAME) or not serving.pruning.is_over())

    def _require_ok(self) -> Any:
        """Wait until monitoring reports no problem, and return the description of the cluster."""
        until = self.world.now + self.limit + NOTICE
        while True:
            ctl = self.world.start(MONITOR).node
            self._require(lambda: self.world.node(MONITOR), NOTICE, 'the admin node answers')
            status, text = health.check(ctl.result) if ctl.result else (True, ctl.failure)
            if not status:
                return ctl.result
            if self.world.now > until:
                self.world.violation('the status does not become OK: %s' % text)
            self._pass(5)

    # -- oracles ----------------------------------------------------------------------------------
    def _cadence(self) -> float:
        packs = self.sim.amounts.packs
        return float(min(max(self.keep / 10, packs.shortest), packs.longest))

    def _age(self, tid: int) -> float:
        return float(EPOCH + self.world.now - time_of(tid))

    def _early_packs(self, before: Any, after: Any) -> Iterator[str]:
        if after.packed > before.packed:
            self.world.counts['automatic packs'] += 1
            if self._age(after.packed) < self.keep:
                yield 'history that is only %s old' % duration(self._age(after.packed))

    def _old_history(self, past: Any) -> Iterator[str]:
        ages = [self._age(tid) for tid in past.transactions if tid > past.pack.tid]
        if max(ages, default=0) > self.keep + self._cadence() + NOTICE:
            yield 'history that is %s old is not packed' % duration(max(ages))

    def _garbage(self, past: Any) -> Iterator[str]:
        """Every linked object exists.  Garbage stays for the history and two lists of candidates,
        and for what snapshots and incidents add to that."""
        trees, grace = self.workers.trees, self.sim.amounts.collect.grace
        root = trees.oids[0]
        linked: dict[int, Any] = {}     # head of a list -> tid up to which it was linked
        tids = past.revisions[root]
        for tid, following in zip(tids, [*tids[1:], None]):
            linked.update(dict.fromkeys(unpack(past.data[root, tid]), following))
        longest = self.keep + 2 * (grace + self.collect) + 6 * HOUR / self.speed
        for oid, head in trees.heads.items():
            if head in linked:
                exists = past.data[oid, past.revisions[oid][-1]] is not None
                if linked[head] is None and not exists:
                    yield 'object %d is linked, but was collected' % oid
                elif linked[head] and exists and self._age(linked[head]) > longest:
                    yield 'object %d has been garbage for %s' % (
                        oid, duration(self._age(linked[head])))

    def _piled_up(self, description: Any) -> Iterator[str]:
        sim, table = self.sim, self.sim.primary().tables.in_force
        ids = [node.id for node in description.nodes
               if node.kind in (NodeKind.MASTER, NodeKind.STORAGE)]
        daemons = len(sim.master_names) + len(sim.storage_names)
        if len(ids) != daemons or len(table.voters()) > daemons:
            yield 'members have piled up: %s, with the voters %s' % (ids, table.voters())
        notes = sim.primary().notes._notes.values()
        if len(notes) > MOST_NOTES or any(len(note.numbers) > 20 for note in notes):
            yield 'notes have piled up: %s' % list(notes)

    def report(self) -> list[str]:
        counts, world = self.world.counts, self.world
        figures = {
            **{what: n for what, n in sorted(counts.items()) if what.startswith('fault: ')},
            'commits': sum(self.sim.history.commits.values()),
            **{what: counts[what] for what in (
                'rebuilt copies', 'copies removed automatically', 'repairs', 'automatic packs',
                'snapshots held', 'objects collected automatically')},
            'collections': self.collectors.completed(),
            'counts of intact copies compared with doing nothing': self.census.compared}
        return [*['%10d  %s' % (n, what) for what, n in figures.items()],
                'longest time without full redundancy: %.0f s (limit: %.0f s after the last loss)'
                % (self.longest, self.limit),
                'seed %d: %.0f virtual s, %d events; heartbeats skipped for %.0f %% of the time'
                % (self.seed, world.now, world.scheduler.count, 100 * self.skipped / world.now)]

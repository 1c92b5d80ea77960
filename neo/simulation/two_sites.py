"""A cluster and its standby, with network partitions, killed nodes, packs, truncations and
switchovers: `tools/simulate --two-sites`.
"""
from collections import Counter
from collections.abc import Callable, Generator
from contextlib import closing
from functools import partial
from random import Random
from types import SimpleNamespace
from typing import Any

from ZODB.POSException import ReadOnlyError

from ..client.exception import NEOStorageError
from ..ctl.node import Ctl
from ..protocol.limits import AMOUNTS, UPSTREAM_TIMEOUT
from ..protocol.packets import Lock, SetClusterState, Truncate
from ..protocol.types import ClusterState
from ..standby.connection import Core
from ..standby.follower import Follower
from .choices import choose_readers, choose_run
from .inventory import Inventory, Thread, records_of, store
from .rebuilds import Rebuilds
from .retention import SHARE, keep_history
from .roaming import Roamer
from .run import Result
from .simulation import CLUSTER, Simulation
from .switchovers import Switchovers
from .turns import Wait, in_turns
from .world import Machine

START, STOP = (SetClusterState(state) for state in (
    ClusterState.STARTING_BACKUP, ClusterState.STOPPING_BACKUP))


class Site(Inventory):

    def __init__(self, sim: Any, name: str, rnd: Random) -> None:
        self.sim, self.name, self._rnd, self.world = sim, name, rnd, sim.world
        self.hosts: list[SimulatedHost] = []
        self.writes = False             # whether its application commits continuously
        self.tids: list[int] = []       # of what it has committed
        self.collected = 0              # below that, its packs may have removed chunks
        self.on_commit: Callable[[Site, Any], None] = lambda site, table: None
        self.with_blobs: Callable[[Site, Any, dict[int, Any]], Any] = lambda *_: ()
        self._request: Any = None
        self._ended: Any = None
        self.world.on_send = self._watch
        sim.add_operator('O1' + name, lambda machine, rnd: Ctl(rnd, sim.admin, self._request),
                         lambda process: setattr(self, '_ended', process.node))

    def _watch(self, process: Any, packet: Any) -> None:
        if type(packet) is Lock:
            serving = process.node.serving
            found = serving and serving.transactions.by_ttid.get(packet.ttid)
            table = process.node.tables.in_force
            if found and found.client.data.name.startswith('F') != table.follows:
                self.world.violation('site %s commits for the wrong client' % self.name)
            if found and not table.follows:
                self.on_commit(self, table)

    @property
    def application(self) -> Any:
        return self.sim.applications['C1' + self.name]

    def do(self, thread: Thread) -> Any:
        return self.sim.do('C1' + self.name, thread)

    def send_command(self, request: Any) -> None:
        self._request, self._ended = request, None
        self.world.start('O1' + self.name)

    def ask(self, request: Any) -> tuple[Any, str | None]:
        """Return `(answer, reason for its absence)`, as neoctl receives it."""
        self.send_command(request)
        self.sim.run_for(60, lambda: self._ended)
        return self._ended.result, self._ended.failure

    def order(self, request: Any) -> str:
        for _ in range(20):
            answer, failure = self.ask(request)
            if answer is not None:
                return str(answer.message)
            self.sim.run_for(1)
        raise AssertionError('%s: %s' % (request, failure))

    # -- the application --------------------------------------------------------------------------
    def work(self) -> Thread:
        while True:
            yield self._rnd.expovariate(5)
            try:
                yield from self.verify()
                if self.writes or self.client.table.follows:
                    yield from self.commit()
            except (NEOStorageError, ReadOnlyError):
                pass

    def commit(self) -> Thread:
        client, rnd = self.client, self._rnd
        yield client.sync()
        past, last = client.past, client.heard
        root, content = yield from self._content(last + 1)
        changes = yield from self._changes(content)
        transaction = yield client.begin()
        try:
            if past != client.past or last and not root:
                return
            yield from self.with_blobs(self, transaction, changes)
            for record in records_of(root, content, changes):
                yield store(client, transaction, record)
            conflicts = yield client.vote(transaction, (' ', b'', rnd.randbytes(4), b''))
            serves = not (transaction.table.follows or client.table.follows)
            if serves and any(base == 0 and oid for oid, base, *_ in conflicts):
                self.world.violation('site %s gives an oid that is in use: %s' % (
                    self.name, conflicts))
            if not conflicts:
                tid = yield client.finish(transaction)
                self.tids.append(tid)
                self.world.counts['commits'] += 1
        finally:
            client.abort(transaction)

    def pack(self, tid: int) -> Thread:
        self.collected = max(self.collected, self._rnd.choice([tid, self.client.heard]))
        yield self.client.order_pack(tid, min(self.collected, self.client.heard))
        self.world.counts['packs'] += 1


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
            sim = Simulation('%s%s' % (seed, name), **{
                'storages': storages, 'replicas': rnd.randrange(min(2, storages)),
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
            sites.append(Site(sim.start(), name, rnd))
        self.a, self.b = self.serving, self.following = sites
        self.run_for = self.a.sim.run_for
        self.switchovers = Switchovers(self, Random('switchovers %s' % seed))
        self.a.on_commit = self.b.on_commit = self.switchovers.committing
        make = partial(kind, batch=batch or rnd.choice([1, 3, 1000]))
        for here, there in (self.a, self.b), (self.b, self.a):
            here.hosts = [SimulatedHost('%d%s' % (i + 1, here.name), here.sim, there.sim, make)
                          for i in range(rnd.randint(1, 2))]
            here.do(here.work())
        self.heal()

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
                    there.world.network.cut(host.machines[1][1], name)
                    there.world.network.cut(name, host.machines[1][1])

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
        tid = max(self._recent(), self.serving.collected) if self._rnd.random() < .9 else 0
        if self.serving.ask(Truncate(tid))[0] is not None:
            self.serving.tids = [it for it in self.serving.tids if it <= tid]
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
        for _ in range(20):             # a passing refusal may hide the lasting one
            failure = old.ask(START)[1]
            if failure is None:
                break
            if 'replicate from scratch' in failure:
                old.order(Truncate(0))
                old.world.counts['copies made anew'] += 1
                break
            self.run_for(1)
        return old.order(START)

    # -- a whole run ------------------------------------------------------------------------------
    def run(self, steps: int = 25) -> list[str]:
        rnd, self.a.writes = self._rnd, True
        kinds: list[Callable[[], Any]] = [
            self.cut_line, self._kill_node, self._kill_follower, self._reset, self._truncate,
            *[self._pack, self.heal] * 3]
        switches: list[Callable[[], Any]] = [
            self.switch, self.switchovers.take_over, *[self.switchovers.switch_over] * 2]
        self.run_for(rnd.random() * 3)
        if rnd.random() < .5:
            self._pack()
        self.b.order(START)
        for _ in range(steps):
            fault = rnd.choice(switches) if rnd.random() < .12 else rnd.choice(kinds)
            self.a.world.counts['fault: ' + fault.__name__.strip('_')] += fault != self.heal
            fault()
            self.run_for(rnd.choice([.01, .1, 1, 3]) * rnd.random())
        return self.judge()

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
        if None in primaries or not all(it.serving.packing.is_over() for it in primaries):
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
            ('policies', len({it.tables.in_force.policies for it in primaries}) == 1),
            ('packs', ours.pack.tid >= theirs.pack.tid),
            ('records', _since(theirs, packed) == _since(ours, packed)),
            ('chunks', {it for it in theirs.chunks.items() if it[0][1] > packed}
             <= ours.chunks.items())) if not same]]


def run_two_sites(seed: int, show: Any = None) -> Result:
    retains = Random('retention %s' % seed).random() < SHARE
    pruning = Random('pruning %s' % seed).choice([None, None, 0, 0, 1, 3600])
    sites = TwoSites(seed, show, readers=True, retains=retains, pruning=pruning)
    with closing(sites), closing(sites.a.sim), closing(sites.b.sim):
        rnd = Random('roamer %s' % seed)
        roamer = Roamer(sites, rnd, fallback=rnd.random() < .5)
        roamer.run_wild()
        violations = sites.run()
        violations = violations or roamer.judge()
    result = Result(SimpleNamespace(seed=seed, sim=sites.a.sim))
    result.violations, result.counts = violations, sites.counts
    result.commits = result.attempts = result.counts.pop('commits', 0)
    return result


def _described(past: Any, upstream: Any, pruned: int) -> dict[int, Any]:
    """Return the transactions that neither site may have pruned."""
    needed = {tid for _, tid in _since(upstream, pruned)}
    return {tid: tuple(oids) for tid, (_, oids) in past.transactions.items()
            if tid > pruned or tid in needed}


def _since(past: Any, packed: int) -> dict[tuple[int, int], bytes | None]:
    """Return the records needed to read the history from that tid on."""
    return {(oid, tid): data for (oid, tid), data in past.data.items()
            if tid > packed or data is not None and past.before(oid, packed + 1)[0] == tid}


class Session:
    def __init__(self, process: Any, wait: Wait) -> None:
        self.core, self._process, self._wait = process.node, process, wait

    def call(self, method: Callable[..., Any], *args: Any) -> Any:
        self.core.now = self._process.now()
        self._process.wake()
        return method(self.core, *args)

    def run(self, method: Callable[..., Any], *args: Any) -> Any:
        return self._wait(self.call(method, *args))


class SimulatedHost:
    """The host of `here`, a standby of `there`.  `kept` lists `(after, last)` of each range of
    rescued transactions; saving one takes `keeping` seconds."""

    def __init__(self, name: str, here: Any, there: Any, make: Callable[..., Follower]) -> None:
        self.machines = (here.world, 'F' + name), (there.world, 'U' + name)
        self.kept: list[tuple[int, int]] = []
        self.keeping = 0.0
        self._world, self._make = here.world, make
        self._processes: list[Any] = []
        self._thread: Generator[Any, Any, Any] | None = None
        self._awaited: Any = None
        for sim, (world, machine) in zip((here, there), self.machines):
            world.add(Machine(machine, None, self._core_of(sim), permanent=False))

    @staticmethod
    def _core_of(sim: Any) -> Callable[..., Core]:
        return lambda machine, rnd: Core(rnd, CLUSTER, sim.masters, 0, UPSTREAM_TIMEOUT,
                                         sim.amounts, machine.name)

    def start(self) -> None:
        if self._thread is None:
            self._processes = [world.start(name) for world, name in self.machines]
            for process in self._processes:
                process.after_step = self._after_step
            self._thread = in_turns(self._run)
            self._world.scheduler.after(.01, self._go_on, self._thread, None)

    def kill(self) -> None:
        thread, self._thread, self._awaited = self._thread, None, None
        for world, name in self.machines:
            world.kill(name)
        if thread is not None:
            thread.close()

    def _run(self, wait: Wait) -> None:
        self._wait = wait
        self._make(self, *[Session(process, wait) for process in self._processes]).run()

    def _go_on(self, thread: Generator[Any, Any, Any], operation: Any) -> None:
        while thread is self._thread:
            if operation is not None and operation.error is not None:
                operation = thread.throw(operation.error)
            else:
                operation = thread.send(operation and operation.result)
            if isinstance(operation, float):
                self._world.scheduler.after(operation, self._go_on, thread, None)
                return
            if not operation.done:
                self._awaited = operation
                return

    def _after_step(self) -> None:
        for process in self._processes:
            process.node.completed.clear()
        if self._awaited is not None and self._awaited.done:
            operation, self._awaited = self._awaited, None
            self._world.scheduler.after(self._world.rnd.random() * .005, self._go_on, self._thread,
                                        operation)

    # -- as a Host --------------------------------------------------------------------------------
    def now(self) -> float:
        return float(self._processes[0].now())

    def sleep(self, seconds: float) -> None:
        self._wait(seconds)

    def log(self, level: int, message: str) -> None:
        self._world.counts['gaps closed'] += 'deleted or replaced' in message
        self._world.logged(self._processes[0], level, message)

    def keep(self, after: int, last: int) -> str:
        if self.keeping:
            self.sleep(self.keeping)
        self.kept.append((after, last))
        return 'a file'

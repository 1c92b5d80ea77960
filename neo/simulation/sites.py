"""One site of the two-site simulation: its cluster, its application and its standby hosts."""
from collections.abc import Callable, Generator
from random import Random
from typing import Any, Protocol

from ZODB.POSException import ReadOnlyError

from ..client.commit.reservations import Loss, Reservation
from ..client.commit.reserving import Retry
from ..client.exception import NEOStorageError
from ..client.session.access import Session
from ..cluster.nodes.roles import FOLLOWER
from ..cluster.table.collecting import WORKER
from ..ctl.node import Ctl
from ..protocol.limits import RETRY_RESERVATION, UPSTREAM_TIMEOUT
from ..protocol.packets import Lock
from ..protocol.types import ClientKind
from ..standby.connection import Core
from ..standby.follower import Follower
from .inventory import Inventory, Thread, records_of, store
from .simulation import CLUSTER
from .turns import Wait, in_turns
from .world import Machine


class Site(Inventory):

    def __init__(self, sim: Any, name: str, rnd: Random) -> None:
        self.sim, self.name, self._rnd, self.world = sim, name, rnd, sim.world
        self.hosts: list[SimulatedHost] = []
        self.writes = False             # whether its application commits continuously
        self.reserves = False           # whether those commits are retries
        self.tries_standby = True       # whether it tries to while the site is a standby
        self.tids: list[int] = []       # of what it has committed
        self.collections = set()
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
            if found and found.client.data.name.startswith(FOLLOWER + 'F') != table.follows:
                self.world.violation('site %s commits for the wrong client' % self.name)
            if found and found.client.data.name == WORKER:
                self.collections.add(packet.tid)
            if found and not table.follows:
                self.on_commit(self, table)

    @property
    def application(self) -> Any:
        return self.sim.applications['C1' + self.name]

    def do(self, thread: Thread) -> Any:
        return self.sim.do('C1' + self.name, thread)

    def kill_primary(self) -> None:
        primary = self.sim.primary()
        self.sim.kill(primary.name if primary else self.sim.master_names[0])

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
                if self.writes and self.reserves:
                    yield from self.retry()
                elif self.writes or self.tries_standby and self.client.table.follows:
                    yield from self.commit()
            except (NEOStorageError, ReadOnlyError):
                pass

    def retry(self) -> Thread:
        """Commit as after a conflict on object 0.  A site's only writer meets no real one."""
        loss = Loss(frozenset([0]), frozenset(), 0.0)
        retry = Retry(self.application.access, loss, RETRY_RESERVATION)
        try:
            yield from self.application.run(retry.reserve)
            self.world.counts['reservations granted'] += bool(retry.reservation.result)
            yield from self.commit(retry.reservation)
        finally:
            retry.release()

    def commit(self, reservation: Reservation | None = None) -> Thread:
        client, rnd = self.client, self._rnd
        yield client.sync()
        past, last = client.past, client.heard
        root, content = yield from self._content(last + 1)
        changes = yield from self._changes(content)
        transaction = yield client.begin()
        transaction.reservation = reservation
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
        collected = yield from self.collectable(tid, self._rnd.choice([tid, self.client.heard]))
        self.collected = max(self.collected, collected)
        yield self.client.order_pack(tid, min(self.collected, self.client.heard))
        self.world.counts['packs'] += 1


class SitePair(Protocol):
    """What switchovers and roaming applications need of the two-site simulation."""

    a: Site
    b: Site
    serving: Site
    following: Site
    run_for: Callable[..., Any]

    def cut_line(self, only: Site | None = None) -> None: ...
    def heal(self) -> None: ...
    def swap(self) -> None: ...
    def fail_back(self) -> str: ...


class ProcessRunner:
    """Gives access to the core of a process, also from outside its turns."""

    end = None

    def __init__(self, process: Any, wait: Wait) -> None:
        self._process = process
        self._wait = wait

    def call(self, function: Callable[..., Any], *args: Any) -> Any:
        self._process.node.now = self._process.now()
        self._process.wake()
        return function(*args)

    def run(self, function: Callable[..., Any], *args: Any) -> Any:
        operation = self.call(function, *args)
        self._wait(operation)
        return operation


class SimulatedHost:
    """The host of `here`, a standby of `there`.  `kept` lists `(after, last)` of each range of
    rescued transactions; saving one takes `keeping` seconds."""

    def __init__(self, name: str, here: Any, there: Any, make: Callable[..., Follower]) -> None:
        self.upstream_machine = 'U' + name
        self.machines = (here.world, 'F' + name), (there.world, self.upstream_machine)
        self.kept: list[tuple[int, int]] = []
        self.keeping = 0.0
        self._world, self._make = here.world, make
        self._processes: list[Any] = []
        self._thread: Generator[Any, Any, Any] | None = None
        self._awaited: Any = None
        for sim, (world, machine) in zip((here, there), self.machines):
            world.add(Machine(machine, None, self._core_of(sim, sim is here), permanent=False))

    @staticmethod
    def _core_of(sim: Any, is_here: bool) -> Callable[..., Core]:
        return lambda machine, rnd: Core(
            rnd, CLUSTER, sim.masters, 0, UPSTREAM_TIMEOUT, sim.amounts, FOLLOWER + machine.name,
            read_only=not is_here, client_kind=ClientKind.WORKER if is_here else ClientKind.STANDBY)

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
        sessions = [Session(process.node, ProcessRunner(process, wait))
                    for process in self._processes]
        self._make(self, *sessions).run()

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

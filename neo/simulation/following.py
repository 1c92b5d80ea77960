"""A standby's replication in the simulation; its two client cores run on separate machines."""
from collections.abc import Callable, Generator
from typing import Any

from ..protocol.limits import UPSTREAM_TIMEOUT
from ..standby.follower import Follower
from ..standby.sites import Core
from .simulation import CLUSTER
from .turns import Wait, in_turns
from .world import Machine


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
        self._world.logged(self._processes[0], level, message)

    def keep(self, after: int, last: int) -> str:
        if self.keeping:
            self.sleep(self.keeping)
        self.kept.append((after, last))
        return 'a file'

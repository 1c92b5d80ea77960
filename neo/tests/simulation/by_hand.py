"""A follower that a test calls step by step.  Virtual time passes while a call waits."""
from collections.abc import Callable
from typing import Any

from neo.client.session.access import Session
from neo.protocol.packets import Sync
from neo.simulation import two_sites
from neo.simulation.sites import ProcessRunner, SimulatedHost
from neo.simulation.two_sites import TwoSites
from neo.standby.connection import Site, State
from neo.standby.follower import Follower


class Line(Session):
    """`intercept` sees each request to the primary first.  If it returns True, none is sent."""

    intercept: Callable[[Any], Any] = staticmethod(lambda packet: False)

    def run(self, method: Callable[..., Any], *args: Any) -> Any:
        if args and hasattr(args[0], 'packet') and self.intercept(args[0].packet):
            return None, None
        return super().run(method, *args)


class ByHand(SimulatedHost):
    """The admin node of site `own`, which follows `upstream`."""

    def __init__(self, own: two_sites.Site, upstream: two_sites.Site) -> None:
        super().__init__('9' + own.name, own.sim, upstream.sim, Follower)
        self.said: list[str] = []
        self.slept: list[float] = []
        self._processes = [world.start(name) for world, name in self.machines]
        for process in self._processes:
            process.after_step = self._after_step
        self._wait = self._run_until
        self.lines = [Line(process.node, ProcessRunner(process, self._wait))
                      for process in self._processes]
        self.here, self.there = map(Site, self.lines)
        self.restart()

    def restart(self, batch: int = 2) -> None:
        self.follower = Follower(self, self.lines[0], self.lines[1], batch)

    def _run_until(self, operation: Any) -> Any:
        if isinstance(operation, float):
            self.slept.append(operation)
            return self._world.run_for(operation)
        assert operation.done or self._world.run_for(60, lambda: operation.done)
        if operation.error is not None:
            raise operation.error
        return operation.result

    def log(self, level: int, message: str) -> None:
        self.said.append(message)

    def states(self) -> tuple[State, State]:
        return self.here.ask(Sync())[1], self.there.ask(Sync())[1]

    def rounds(self, count: int) -> None:
        self.follower.run(iter([False] * count + [True]).__next__)


def small_sites() -> TwoSites:
    """Two sites of one storage each, without followers."""
    sites = TwoSites(1, storages=1, replicas=0, partitions=1, masters=1, stateful=())
    sites.close()
    sites.a.hosts, sites.b.hosts = [], []
    return sites


def commit(site: two_sites.Site, count: int = 1) -> None:
    for _ in range(count):
        site.sim.wait(site.do(site.commit()))


def changed(state: State, **table: Any) -> State:
    """Return this state with other values in its partition table."""
    return state._replace(table=state.table.next(**table))

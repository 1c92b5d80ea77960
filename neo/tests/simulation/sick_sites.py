"""A site of three machines under a steady load, whose machines can get sick."""
from collections.abc import Iterator
from contextlib import suppress
from random import Random
from typing import Any

from neo.cluster.monitoring import health
from neo.protocol.packets import DescribeCluster
from neo.simulation.application import GaveUp
from neo.simulation.sickness import Sickness
from neo.simulation.simulation import Simulation

from .clusters import Neoctl, letters, poll

PACE = .2                       # seconds from one commit of a client to its next


class Site:
    """Machine m1 has M1, which is the primary, and S1; likewise m2 and m3."""

    def __init__(self, masters: int = 3, **options: Any) -> None:
        self.lines: list[str] = []
        options = dict(storages=3, replicas=2, partitions=3, clients=2) | options
        sim: Any = Simulation(masters=masters, stateful=('M1', 'M2', 'M3', 'M4'), **options)
        self.sim = sim
        sim.world.logged = lambda process, level, text: self.lines.append(text)
        sim.verifies_addresses = sim.measures_delays = True
        for name in sim.storage_names:
            sim.world.machines[name].topology = 'm' + name[1:]
        self.sickness = Sickness(sim, Random(sim.seed))
        self.neoctl = Neoctl(sim)
        self.commits: list[float] = []      # when each ended
        self.errors: list[Exception] = []   # of those that failed
        self.done = 0                       # transactions of `attempt`
        self._is_loaded = False

    def start(self, is_loaded: bool = True) -> 'Site':
        self.sim.start()
        self.sim.wait(self.sim.commit('C1', **{'o%d' % oid: 0 for oid in range(6)}))
        self.sim.run_for(.1)                # until C2 has heard of that
        self._is_loaded = is_loaded
        for number, client in enumerate(('C1', 'C2')):
            self.sim.do(client, self._load(client, range(3 * number, 3 * number + 3)))
        self.sim.run_for(5)
        return self

    def _load(self, client: str, oids: range) -> Iterator[Any]:
        while self._is_loaded:
            began = self.sim.world.now
            outcome = self.sim.commit(client, **{'o%d' % oid: len(self.commits) for oid in oids})
            while not outcome.done:
                yield .02
            if outcome.error is None:
                self.commits.append(self.sim.world.now)
            else:
                self.errors.append(outcome.error)
            yield max(0.0, began + PACE - self.sim.world.now)

    def attempt(self, work: Any) -> Iterator[Any]:
        """Commit, and count that unless there is a conflict."""
        with suppress(GaveUp):
            yield from work.commit()
            self.done += 1

    def rate(self, seconds: float = 10) -> float:
        """Let time pass, and return the commits of that time as a share of the wanted ones."""
        before = len(self.commits)
        self.sim.run_for(seconds)
        return (len(self.commits) - before) / (2 * seconds / PACE)

    def describe(self) -> Any:
        return self.neoctl.ask(DescribeCluster())

    def check(self) -> str:
        status, text = health.check(self.describe())
        return '%s: %s' % (health.NAMES[status], text)

    def logged(self, text: str) -> list[str]:
        return [line for line in self.lines if text in line]

    def bypassed(self) -> set[str]:
        primary = self.sim.primary()
        return set(primary.announcements.bypassed) if primary else set()

    def becomes_bypassed(self, id: str, seconds: float = 30) -> bool:
        return bool(self.sim.run_for(seconds, lambda: id in self.bypassed()))

    def recovers(self, seconds: float = 60) -> None:
        """Cure all machines, and check that everything returns to normal, with all oracles."""
        self.sickness.cure()
        assert poll(self.sim, seconds, lambda: self.check().startswith('OK')), self.check()
        assert letters(self.sim) <= {'U', '.'}
        assert not self._is_loaded or self.rate(2) > .8
        self._is_loaded = False
        self.sim.run_for(3)
        assert not self.sim.judge()

"""What happens to a site that nobody operates, and what a technician does to its hardware.

Storage n shares its machine with master n, if there is one.  An incident is a generator that yields
the seconds until its next step.
"""
from collections.abc import Callable, Iterator
from itertools import combinations
from random import Random
from typing import Any

from .census import Census, Key, intact, is_rotten, rot
from .disk import Disk
from .workloads import Keepsakes

ZONES = 3
Steps = Iterator[float]


class Incidents:
    """Outages last a multiple of `period`, which is `rebuild-after`.  `on_step` is called a second
    before each step, and `harmed` is when a storage last lost its copies or went away."""

    def __init__(self, sim: Any, rnd: Random, census: Census, period: int,
                 on_step: Callable[[], None]) -> None:
        self.sim, self.world, self.rnd, self.census = sim, sim.world, rnd, census
        self.period, self.on_step = period, on_step
        self.running = 0
        self.harmed = 0.0
        self._rotten: list[tuple[Any, Key]] = []
        self._kinds: list[Callable[[], str]] = []
        self._zones = [sim.storage_names[zone::ZONES] for zone in range(ZONES)]
        for zone, names in enumerate(self._zones, 1):
            for name in names:
                self.world.machines[name].topology = 'zone%d/%s' % (zone, name.lower())

    def strike(self) -> str:
        """Begin the next incident, and return its description.  All kinds take turns."""
        if not self._kinds:
            self._kinds = [self._two_at_once, self._zone, self._restart, self._failover,
                           self._power_cut, *[
                               lambda kind=kind: self._one(kind)    # type: ignore[misc]
                               for kind in (*self._of_storages(), self.lost_disk)]]
            self.rnd.shuffle(self._kinds)
        return self._kinds.pop()() or self._restart()

    def _of_storages(self) -> list[Callable[[str], Steps]]:
        return [self.lost_disk, self.lost_machine, self.short_outage, self.long_outage,
                self.unmounted_disk, self.cut_link]

    def _begin(self, kind: Callable[..., Steps], *names: str, after: float = 0) -> str:
        what = kind.__name__.replace('_', ' ')
        self.world.counts['fault: ' + what] += 1
        self.running += 1
        self._later(after, kind(*names))
        return ' '.join([what, *names])

    def _later(self, seconds: float, steps: Steps) -> None:
        self.world.scheduler.after(max(0, seconds - 1), self.on_step)
        self.world.scheduler.after(max(1, seconds), self._step, steps)

    def _step(self, steps: Steps) -> None:
        self._compare()
        seconds = next(steps, None)
        self.census.reset()
        if seconds is None:
            self.running -= 1
        else:
            self._later(seconds, steps)

    def _compare(self) -> None:
        for complaint in self.census.complaints():
            self.world.violation(complaint)

    # -- what the redundancy tolerates ------------------------------------------------------------
    def _can_lose(self, names: tuple[str, ...] | list[str]) -> bool:
        """Return whether the others have a quorum, room for all copies, and every record."""
        left = len(self.sim.storage_names) - len(names)
        if sum(len(self._machine(name)) > 1 for name in names) > 1 or left <= max(
                self.sim.replicas, len(names) - 1):
            return False
        disks = [self.world.machines[name].disk for name in names]
        ids = {disk.id() for disk in disks}
        return not any(ids.issuperset(cells) for cells in self.world.in_force.readable) and (
            self.census.count().keys() == self.census.count(disks).keys())

    def _victims(self, choices: list[Any]) -> Any:
        self.rnd.shuffle(choices)
        return next(filter(self._can_lose, choices), ())

    def _one(self, kind: Callable[[str], Steps]) -> str:
        names = self._victims(list(combinations(self.sim.storage_names, 1)))
        return self._begin(kind, *names) if names else ''

    def _two_at_once(self) -> str:
        """Strike a second storage at about the time when the first one's copies are rebuilt."""
        names = self._victims(list(combinations(self.sim.storage_names, 2)))
        return ', then '.join([
            self._begin(self.rnd.choice(self._of_storages()), name, after=after) for name, after
            in zip(names, (0, self.period + self.rnd.uniform(-1, 1)))])

    def _zone(self) -> str:
        kind = self.rnd.choice([self.long_outage, self.lost_machine])
        return ', '.join([self._begin(kind, name) for name in self._victims(self._zones[:])])

    def _restart(self) -> str:
        return self._begin(self.restart, self.rnd.choice(self.world.permanent()))

    def _failover(self) -> str:
        return self._begin(self.failover)

    def _power_cut(self) -> str:
        return self._begin(self.power_cut)

    # -- incidents --------------------------------------------------------------------------------
    def _machine(self, storage: str) -> list[str]:
        return [name for name in (storage, 'M' + storage[1:]) if name in self.world.machines]

    def _periods(self, least: float, most: float) -> float:
        return self.period * self.rnd.uniform(least, most)

    def _long(self) -> float:
        """Return an outage that outlasts the rebuild, mostly not by much: its heartbeats cost."""
        return self._periods(1, 8 if self.rnd.random() < .1 else 2)

    def _kill(self, names: list[str], silently: bool = False) -> None:
        self.harmed = self.world.now
        for name in names:
            self.world.kill(name, silently=silently)

    def _mount(self, name: str, disk: Any = None) -> None:
        """Give the machine this disk, or an empty one."""
        machine = self.world.machines[name]
        disk = disk or Disk(Random(self.rnd.random()))
        disk.pruned = machine.disk.pruned       # the oracles' notes outlive the disk
        self._rotten = [rotten for rotten in self._rotten
                        if rotten[0] is not machine.disk or rotten[0] in self.census.unmounted]
        machine.disk = disk

    def lost_disk(self, name: str) -> Steps:
        self._kill([name])
        self._mount(name)
        yield self._periods(0, 1.5)
        self.sim.restart(name)

    def lost_machine(self, name: str) -> Steps:
        names = self._machine(name)
        self._kill(names, silently=True)
        self._mount(name)
        for master in names[1:]:
            self.world.machines[master].store.lose()
        yield self._long()
        self.sim.restart(*names)

    def _outage(self, name: str, seconds: float) -> Steps:
        self._kill(self._machine(name), silently=self.rnd.random() < .5)
        yield seconds
        self.sim.restart(*self._machine(name))

    def short_outage(self, name: str) -> Steps:
        return self._outage(name, self._periods(0, 1.05))

    def long_outage(self, name: str) -> Steps:
        return self._outage(name, self._long())

    def unmounted_disk(self, name: str) -> Steps:
        disk = self.world.machines[name].disk
        self._kill([name])
        self.census.unmounted.append(disk)
        self._mount(name)
        self.sim.restart(name)
        yield self.rnd.choice([self._periods(.1, 1), self.period + self.rnd.random(),
                               self._periods(1, 2)])
        self._kill([name])
        self._mount(name, disk)
        self.census.unmounted.remove(disk)
        self.sim.restart(name)

    def cut_link(self, name: str) -> Steps:
        inside = self._machine(name)
        ways = [way for one in inside for other in self.world.machines if other not in inside
                for way in ((one, other), (other, one))]
        self.harmed = self.world.now
        for way in ways:
            self.world.network.cut(*way)
        yield self._periods(.1, 1.5)
        for way in ways:
            self.world.network.mend(*way)

    def restart(self, *names: str) -> Steps:
        self._kill(list(names), silently=self.rnd.random() < .5)
        yield self.rnd.uniform(1, 10)
        self.sim.restart(*names)

    def failover(self) -> Steps:
        return self.restart(self.sim.primary().name)

    def power_cut(self) -> Steps:
        return self.restart(*[name for name in self.world.permanent() if name[0] != 'C'])

    # -- rot --------------------------------------------------------------------------------------
    def rot(self) -> None:
        """Corrupt one copy of a record, most often of one that nobody reads, or of metadata.  All
        rot is on one disk at a time, so that there is always a disk that can be lost."""
        self._compare()
        rnd, rotten = self.rnd, self.rotten()
        disk = rotten[0][0] if rotten else self.world.machines[
            rnd.choice(self.sim.storage_names)].disk
        table, id = self.world.in_force, disk.id()
        copies, elsewhere = self.census.count(), self.census.count([disk])
        unread = {attempt.tid for attempt in self.sim.history.attempts
                  if attempt.kind == Keepsakes.kind}
        is_metadata, is_unread = rnd.random() < .3, rnd.random() < .7
        keys = sorted([key for key in intact(disk) if copies[key] > elsewhere[key] > 0
                       and (key[1] is None) == is_metadata and (key[0] in unread) == is_unread
                       and (is_metadata or disk.can_break(*key))])
        if keys and id in table.storages():
            self._rotten.append((disk, rnd.choice(keys)))
            rot(*self._rotten[-1])
            self.world.counts['fault: rotten ' + ('metadata' if is_metadata else 'record')] += 1
            self.world.trace.note('FAULT %s is rotten on %s' % (self._rotten[-1][1], id))
            self.census.reset()

    def rotten(self) -> list[tuple[Any, Key]]:
        """Return the rot that is left.  The rest was repaired, or removed by a pack."""
        for disk, key in [rotten for rotten in self._rotten if not is_rotten(*rotten)]:
            self._rotten.remove((disk, key))
            self.world.counts['repairs'] += key in intact(disk)
        return self._rotten

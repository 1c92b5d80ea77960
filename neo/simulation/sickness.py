"""Machines that are slow or flap, rather than dead (docs/design/slow-machines.md)."""
from collections.abc import Callable, Iterable
from random import Random
from typing import Any

from ..protocol.packets import Lock

RETRANSMISSION = 0.2            # seconds after which TCP first repeats a lost packet
RELAPSE_LOOK = .25              # seconds after which a relapsing disk follows its load
LONGEST_HOLD = 300.0            # seconds after its cure in which a storage of these runs returns


class Sickness:
    """Makes machines sick until `cure`.  Nothing here draws from the world's own randomness."""

    def __init__(self, sim: Any, rnd: Random) -> None:
        self._sim, self._world, self._rnd = sim, sim.world, rnd
        self._cures: list[Callable[[], object]] = []
        self._generation = 0            # counts the cures, which end the cycles
        sim.world.packet_oracles.append(self._watch)

    def cure(self) -> None:
        self._generation += 1
        cures, self._cures = self._cures, []
        for cure in cures:
            cure()

    # -- the kinds ------------------------------------------------------------------------------
    def slow_disk(self, name: str, seconds: float) -> None:
        """Let each durable commit take so long."""
        machine = self._world.machines[name]
        machine.sync_time = seconds
        self._cures.append(lambda: setattr(machine, 'sync_time', 0.0))

    def stutter(self, name: str, stopped: float = 1.8, running: float = 0.2) -> None:
        """Let a process run only part of the time, as one that swaps."""
        self._cycle(lambda: self._world.freeze(name), stopped,
                    lambda: self._world.thaw(name), running)

    def lose_packets(self, names: Iterable[str], share: float = 0.2) -> None:
        """Give these nodes one bad link to all others."""
        inside, network = frozenset(names), self._world.network

        def retransmissions(source: str, target: str) -> float:
            lost = 0
            while (source in inside) != (target in inside) and self._rnd.random() < share:
                lost += 1
            return RETRANSMISSION * ((1 << lost) - 1)
        network.detours.append(retransmissions)
        self._cures.append(lambda: network.detours.remove(retransmissions))

    def flap(self, names: Iterable[str], down: float = 10.0, up: float = 10.0) -> None:
        """Let the link between these nodes and all others go down again and again."""
        inside, network = list(names), self._world.network
        ways = [way for name in inside for other in self._world.machines if other not in inside
                for way in ((name, other), (other, name))]

        def change(function: Callable[[str, str], None]) -> None:
            for way in ways:
                function(*way)
            for name in self._world.machines:
                self._world.disturb(name)
        self._cycle(lambda: change(network.cut), down, lambda: change(network.mend), up)

    def relapse(self, name: str, seconds: float) -> None:
        """Let a disk be slow only while commits use it, as one that has spent its IOPS.  It passes
        each probation."""
        machine, generation = self._world.machines[name], self._generation

        def follow_load(was_bypassed: bool) -> None:
            if generation != self._generation:
                return
            primary = self._sim.primary()
            is_bypassed = was_bypassed
            if primary is not None:
                is_bypassed = machine.disk.id() in primary.announcements.bypassed
            if is_bypassed and not was_bypassed:
                self._world.counts['bypasses of a relapsing disk'] += 1
            machine.sync_time = 0.0 if is_bypassed else seconds
            self._world.scheduler.after(RELAPSE_LOOK, follow_load, is_bypassed)
        self._note('relapsing disk', name)
        self.slow_disk(name, seconds)
        follow_load(False)

    def _cycle(self, begin: Callable[[], object], bad: float, end: Callable[[], object],
               good: float) -> None:
        generation = self._generation

        def worsen() -> None:
            if generation == self._generation:
                begin()
                self._cures.append(end)
                self._world.scheduler.after(bad, improve)

        def improve() -> None:
            if generation == self._generation:
                self._cures.remove(end)
                end()
                self._world.scheduler.after(good, worsen)
        worsen()

    # -- in a random run ------------------------------------------------------------------------
    def begin(self, seconds: float) -> None:
        """Strike once or twice within the first half of so many seconds."""
        for _ in range(self._rnd.choice([1, 1, 2])):
            self._world.scheduler.after(self._rnd.uniform(0, seconds / 2), self._strike,
                                        self._generation)

    def _strike(self, generation: int) -> None:
        if generation != self._generation:
            return
        rnd, primary = self._rnd, self._sim.primary()
        name = rnd.choice(self._sim.storage_names)
        if primary is not None and rnd.random() < .25:
            name = primary.name
        kind = rnd.choice(['slow disk', 'stutter', 'packet loss', 'flapping'])
        self._note(kind, name)
        if kind == 'slow disk':
            self.slow_disk(name, rnd.choice([.3, 2, 7]))
        elif kind == 'stutter':
            self.stutter(name, rnd.choice([.5, 1.8, 6]))
        elif kind == 'packet loss':
            self.lose_packets([name], rnd.choice([.1, .2, .3]))
        else:
            self.flap([name], rnd.choice([3, 10]), rnd.choice([3, 10]))

    def afflict(self, name: str) -> None:
        """Make this storage sick in a way that usually leads to a bypass."""
        rnd = self._rnd
        kind, = rnd.choices(['slow disk', 'stutter', 'packet loss', 'flapping', 'short stalls'],
                            [4, 4, 1, 1, 1])
        self._note(kind, name)
        if kind == 'slow disk':
            self.slow_disk(name, rnd.choice([.5, 1, 2]))
        elif kind == 'stutter':
            self.stutter(name, rnd.choice([.5, 1.8]))
        elif kind == 'packet loss':
            self.lose_packets([name], .3)
        elif kind == 'flapping':
            self.flap([name], 7, 3)
        else:
            self.flap([name], 3, 7)     # too short for a connection to time out

    def _note(self, kind: str, name: str) -> None:
        self._world.counts['fault: ' + kind] += 1
        self._world.trace.note('FAULT %s on %s' % (kind, name))

    def has_subsided(self) -> bool:
        """Return whether the primary has no reason left to exclude a node, or to hand over."""
        primary = self._sim.primary()
        if primary is None or primary.announcements.bypassed or primary.delays.asks_opinions:
            return False
        records = [primary.delays.own, *[delays for id, delays in primary.delays.others.items()
                                         if id not in self._world.dropped]]
        return not any(delays.stalls(primary.now) for delays in records)

    def _watch(self, process: Any, receiver: Any, packet: Any, request_id: int) -> None:
        """Check the promises of a bypass at each commit."""
        if type(packet) is not Lock or process.node.serving is None:
            return
        master = process.node
        bypassed = master.announcements.bypassed
        if bypassed:
            self._world.counts['locks during a bypass'] += 1
        if len({master.members.machine_of(id) for id in bypassed}) > 1:
            self._world.violation('%s bypasses several machines: %s' % (process.label, bypassed))
        if readable := bypassed.intersection(master.tables.newest.readers()):
            self._world.violation('%s is bypassed, and readable' % ', '.join(sorted(readable)))
        if receiver.node.id in bypassed and master.members.storages.get(receiver.node.id):
            self._world.violation('a commit waits for %s, which is bypassed' % receiver.label)

"""Runs with sick machines that are steered towards one promise of a bypass, or of the floor.

    loss       two failures lead to the floor, and then any one disk is lost (lost_disk.py)
    relapse    a disk passes each probation, and is slow again (missing_copies.py)
    stop       a storage is stopped in good order during a bypass, and no commit fails

Left to chance, few runs have a bypass at all, and hardly any has these events during one.
"""
from collections.abc import Callable
from random import Random
from typing import Any

from ..protocol.limits import AMOUNTS, WAIT_TIMEOUT
from ..protocol.packets import Finish, Lock, Tweak, Unlock, Vote
from .calm import Calm
from .commands import Commands
from .lost_disk import LostDisk
from .missing_copies import MissingCopies
from .sickness import Sickness

NO_PLOT = 'none'
SHARES = {NO_PLOT: 25, 'loss': 50, 'relapse': 10, 'stop': 15}
REBUILD_AFTER = {'loss': (None, None, None, 8, 12), 'relapse': (8, 25, 35), 'stop': (None, None, 8)}
# The packets of a commit at which a second failure may strike.
MOMENTS = Vote.Answer, Finish, Lock, Lock.Answer, Lock.Answer, Finish.Answer, Unlock
EVENTS = 70_000                 # after so many, a plot waits for nothing more
WARM_UP = 3.0                   # seconds in which the primary learns the usual delays
VERDICT = 40.0                  # seconds for which a bypass is awaited
RELAPSES = 100.0                # seconds: the first two probations, and a part of the third
CATCH_UP = 400                  # events from a restart to the end of a short catch-up
GOING_ON = 10.0                 # seconds from a planned stop to the end of the wait at the floor
STEP = .1                       # seconds between two looks for a moment that matters


def choose_plot(seed: object) -> str:
    return Random('plots %s' % seed).choices(list(SHARES), list(SHARES.values()))[0]


def cluster_for_plot(kind: str, options: dict[str, Any], rnd: Random) -> dict[str, Any]:
    """Return these options of Simulation, changed so that a bypass is possible, and matters."""
    storages = max(options['storages'], 4 if kind == 'relapse' else 3)      # one for a rebuild
    return options | {'storages': storages, 'autostart': storages,
                      'partitions': max(options['partitions'], storages),
                      'clients': min(options['clients'], 2),
                      'amounts': AMOUNTS._replace(fill_rows=rnd.choice([7, 30, AMOUNTS.fill_rows]))}


class Plot:
    """`play` takes the place of the random strikes of `sickness`.  `faults` go on beside it."""

    def __init__(self, kind: str, sim: Any, rnd: Random, sickness: Sickness,
                 missing_copies: MissingCopies, workers: Any, faults: Any) -> None:
        self.kind = kind
        self._sim, self._world, self._rnd = sim, sim.world, rnd
        self._sickness, self._missing_copies = sickness, missing_copies
        self._workers, self._faults = workers, faults
        self._commands = Commands(sim)
        self.loss: LostDisk | None = None       # once its victim is chosen
        self._sick = ''                 # id of the storage
        self._last_event = 0

    def play(self) -> None:
        """Return after the cure, or at the moment for `lose_disk`."""
        self._world.counts['plots: ' + self.kind] += 1
        self._last_event = self._world.scheduler.count + EVENTS
        if self._warm_up():
            {'loss': self._approach_loss, 'relapse': self._relapse,
             'stop': self._stop_a_storage}[self.kind]()
        if self.loss is None:
            self._sickness.cure()

    def _wait(self, seconds: float, condition: Callable[[], object] = bool) -> bool:
        """Let time pass until `condition()`, and return whether it holds."""
        world = self._world

        def is_over() -> bool:
            return bool(world.violations) or world.scheduler.count > self._last_event
        world.run_for(seconds, lambda: bool(condition()) or is_over())
        return bool(condition()) and not world.violations

    def _poll(self, seconds: float, condition: Callable[[], bool]) -> bool:
        """Like `_wait`, for a condition that is too expensive to evaluate after each event."""
        for _ in range(int(seconds / STEP)):
            if condition():
                return True
            self._wait(STEP)
        return False

    def _warm_up(self) -> bool:
        think = self._workers.think
        self._workers.think = .1
        self._wait(WARM_UP)
        self._workers.think = think
        if not self._wait(VERDICT, self._sim.running):
            return False
        self._sick = self._rnd.choice(self._world.in_force.storages())
        return True

    def _machine(self, id: str) -> Any:
        return self._sim.storage_machines()[id]

    def _is_bypassed(self) -> bool:
        primary = self._sim.primary()
        return primary is not None and self._sick in primary.announcements.bypassed

    def _other_storage(self) -> str:
        """Return one that shares a partition with the sick storage, if there is one."""
        table = self._world.in_force
        partners = {id for partition in table.rows_of(self._sick) for id in table.rows[partition]}
        ids = partners - {self._sick} or set(self._sim.storage_machines()) - {self._sick}
        return str(self._rnd.choice(sorted(ids)))

    def _await_bypass(self) -> bool:
        self._sickness.afflict(self._machine(self._sick).name)
        if not self._wait(VERDICT, self._is_bypassed):
            return False
        self._world.counts['plots with a bypass: ' + self.kind] += 1
        return True

    def _fail_over(self) -> None:
        primary = self._sim.primary()
        if primary is not None:
            self._world.counts['fault: failover of a plot'] += 1
            self._world.kill(primary.name)
            self._world.scheduler.after(1, self._world.start, primary.name)

    # -- loss -----------------------------------------------------------------------------------
    def _approach_loss(self) -> None:
        rnd = self._rnd
        if rnd.random() < .5:
            self._take_away(self._sick)
        elif not self._await_bypass():
            return
        self._wait(rnd.choice([.02, 1, 8]) * rnd.random())
        if rnd.random() < .2 and not self._sim.policies.rebuild_after:
            self._commands.give(Tweak((rnd.choice([self._sick, self._other_storage()]),), False))
        second = self._other_storage()
        self._workers.think = rnd.choice([.05, .3])
        self._await_packet(rnd.choice(MOMENTS))
        self._take_away(second)
        if rnd.random() < .3:
            self._wait(rnd.choice([0, .01, 1]) * rnd.random())
            self._fail_over()
        self._workers.think = 1.0
        if self._wait(10, self._is_at_floor):
            self._world.counts['plots at the floor'] += 1
        self._wait(rnd.choice([0, .1, 3, 12]) * rnd.random())
        self.loss = LostDisk(self._sim, rnd, self._commands, self._choose_victim(second))

    def _take_away(self, id: str) -> None:
        """It returns when the faults end."""
        machine = self._machine(id)
        self._world.counts['fault: absence in a plot'] += 1
        self._world.kill(machine.name, 'it stays away', silently=self._rnd.random() < .3)
        machine.detained = True

    def _await_packet(self, kind: type) -> None:
        counts = self._world.counts
        seen: list[Any] = []

        def watch(sender: Any, receiver: Any, packet: Any, request_id: int) -> None:
            if type(packet) is kind:
                seen.append(packet)
        self._world.packet_oracles.append(watch)
        if self._wait(5, lambda: seen):
            counts['second failures at ' + kind.__qualname__] += 1
        self._world.packet_oracles.remove(watch)

    def _is_at_floor(self) -> bool:
        return any(len(ids) == 1 for ids in self._world.in_force.readable)

    def _choose_victim(self, second: str) -> str:
        """Most often, return a storage that has the only readable copy of a partition."""
        table = self._world.in_force
        last = [ids[0] for ids in table.readable if len(ids) == 1]
        if last and self._rnd.random() < .7:
            return str(self._rnd.choice(last))
        return str(self._rnd.choice([second, *table.storages()]))

    def lose_disk(self, loss: LostDisk) -> None:
        """Strike, once all other faults have ended: the absent storages are just starting."""
        self._last_event = self._world.scheduler.count + self._rnd.choice(
            [0, self._rnd.randrange(CATCH_UP)])
        self._wait(5)
        loss.strike()
        self._world.run_for(self._rnd.choice([0, 1, 6]))
        self._sickness.cure()
        loss.recover()

    # -- relapse --------------------------------------------------------------------------------
    def _relapse(self) -> None:
        self._missing_copies.relapsing = self._sick
        self._sickness.relapse(self._machine(self._sick).name, self._rnd.choice([.5, 2]))
        for _ in range(self._rnd.choice([0, 0, 1, 2])):
            self._world.scheduler.after(self._rnd.uniform(5, RELAPSES - 20), self._fail_over)
        self._world.run_for(RELAPSES, lambda: bool(self._world.violations))
        self._missing_copies.relapsing = None

    # -- stop -----------------------------------------------------------------------------------
    def _stop_a_storage(self) -> None:
        if not self._await_bypass():
            return
        self._faults.end()              # they would excuse a failed commit
        self._wait(self._rnd.uniform(0, 8))
        if not self._poll(10, self._is_only_problem):
            return
        calm, self._workers.calm = self._workers.calm, Calm(self._world)
        self._workers.calm.begin()      # it reports each failure, and nobody asks it about delays
        self._wait(1)
        machine = self._machine(self._rnd.choice([self._sick, *[self._other_storage()] * 3]))
        machine.detained = True
        machine.process.stop()
        self._world.counts['stops during a bypass'] += 1
        is_cured = self._rnd.random() < .5
        if is_cured:
            self._sickness.cure()
        self._world.run_for(GOING_ON)
        if is_cured and (self._is_at_floor() or not self._sim.running()):
            self._world.violation('commits still wait %.0f s after the stop of %s, although the'
                                  ' bypassed storage is cured' % (GOING_ON, machine.name))
        machine.detained = False
        self._world.start(machine.name)
        self._wait(WAIT_TIMEOUT)
        self._workers.calm = calm

    def _is_only_problem(self) -> bool:
        """Return whether the sick storage is bypassed, and all else is as it should be."""
        if not self._is_bypassed():
            return False
        primary = self._sim.primary()
        table = primary.tables.in_force
        are_running = all(self._world.node(name) for name in self._world.permanent())
        others = set(table.storages()) - {self._sick}
        return (are_running and not primary.tables.pending and others.isdisjoint(table.out_of_date)
                and others.issubset(primary.members.storages))

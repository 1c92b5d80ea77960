"""Runs with sick machines that are steered towards one promise of a bypass.

    loss       another machine is lost forever (second_failure.py)
    relapse    a disk passes each probation, and is slow again (missing_copies.py)
    work       maintenance or a drain is announced, before or during a bypass (planned_work.py)
    stop       a storage is stopped in good order during a bypass (planned_work.py)

Left to chance, few runs have a bypass at all, and hardly any has these events during one.
"""
from collections.abc import Callable
from random import Random
from typing import Any

from ..protocol.limits import AMOUNTS
from ..protocol.packets import Retire, SetBypassSlow, SetMaintenance, Tweak
from .bypass_watch import BypassWatch, storage_machines
from .commands import Commands
from .missing_copies import MissingCopies
from .planned_work import PlannedWork, stop_bypassed_storage, stop_other_storage
from .rebuilds import Rebuilds
from .second_failure import SecondFailure
from .set_aside import SetAside
from .sickness import Sickness

NO_PLOT = 'none'
SHARES = {NO_PLOT: 30, 'loss': 40, 'relapse': 10, 'work': 10, 'stop': 10}
REBUILD_AFTER = {'loss': (None, None, None, 8, 12), 'relapse': (8, 25, 35), 'work': (None, None, 8),
                 'stop': (None, None, 8)}
EVENTS = 70_000                 # after so many, a plot waits for nothing more
WARM_UP = 3.0                   # seconds in which the primary learns the usual delays
VERDICT = 40.0                  # seconds for which a bypass is awaited
RELAPSES = 100.0                # seconds: the first two probations, and a part of the third
CATCH_UP = 20                   # events
STEP = .1                       # seconds between two looks for a moment that matters


def choose_plot(seed: object) -> str:
    return Random('plots %s' % seed).choices(list(SHARES), list(SHARES.values()))[0]


def cluster_for_plot(options: dict[str, Any], rnd: Random) -> dict[str, Any]:
    """Return these options of Simulation, changed so that a bypass is possible, and matters."""
    return options | {'replicas': rnd.choice([1] * 9 + [2]), 'autostart': options['storages'],
                      'partitions': max(options['partitions'], options['storages']),
                      'clients': min(options['clients'], 2),
                      'amounts': AMOUNTS._replace(fill_rows=rnd.choice([7, 30, AMOUNTS.fill_rows]))}


class BypassOracles:
    """The oracles that only watch.  Every run with sick machines has them."""

    def __init__(self, sim: Any, rebuilds: Rebuilds | None) -> None:
        self.watch = BypassWatch(sim)
        self.missing_copies = MissingCopies(sim)
        self.watch.observers += [self.missing_copies, PlannedWork(sim)]
        if rebuilds is not None:
            rebuilds.once_bypassed = self.missing_copies.once_bypassed


class Plot:
    """`play` takes the place of the random strikes of `sickness`.  `faults` go on beside it."""

    def __init__(self, kind: str, sim: Any, rnd: Random, sickness: Sickness,
                 oracles: BypassOracles, workers: Any, faults: Any) -> None:
        self.kind = kind
        self._sim, self._world, self._rnd = sim, sim.world, rnd
        self._sickness, self._oracles = sickness, oracles
        self._workers, self._faults = workers, faults
        self._commands = Commands(sim)
        self._set_aside = SetAside(sim)
        self.failure = SecondFailure(sim, rnd, self._set_aside, self._commands)
        self._sick = ''                 # id of the storage
        self._last_event = 0
        if kind == 'loss':
            oracles.watch.observers.append(self._set_aside)

    @property
    def loses_a_machine(self) -> bool:
        return bool(self.failure.victim)

    def play(self) -> None:
        """Return after the cure, or at the moment for `lose_machine`."""
        self._world.counts['plots: ' + self.kind] += 1
        self._last_event = self._world.scheduler.count + EVENTS
        if self._warm_up():
            {'loss': self._approach_loss, 'relapse': self._relapse, 'work': self._announce_work,
             'stop': self._stop_a_storage}[self.kind]()
        if not self.loses_a_machine:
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

    @property
    def _sick_machine(self) -> Any:
        return storage_machines(self._sim)[self._sick]

    def _is_bypassed(self) -> bool:
        primary = self._sim.primary()
        return primary is not None and self._sick in primary.announcements.bypassed

    def _other_storage(self) -> str:
        """Return one that shares a partition with the sick storage, if there is one."""
        table = self._world.in_force
        partners = {id for partition in table.rows_of(self._sick) for id in table.rows[partition]}
        ids = partners - {self._sick} or set(storage_machines(self._sim)) - {self._sick}
        return str(self._rnd.choice(sorted(ids)))

    def _fall_sick(self) -> None:
        self._sickness.afflict(self._sick_machine.name)

    def _await_bypass(self) -> bool:
        self._fall_sick()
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
        if not self._await_bypass():
            return
        moment = self._rnd.choice(['first instants', 'bypass', 'bypass', 'catch-up'])
        if moment == 'first instants':
            self._wait(self._rnd.choice([.001, .02, .5]) * self._rnd.random())
        elif moment == 'bypass':
            self._meddle()
            self._wait(self._rnd.uniform(0, 10))
        else:
            self._wait(self._rnd.uniform(0, 8))
            self._approach_catch_up()
        if self._poll(10, lambda: self.failure.choose_victim(self._workers.ready_tid)):
            self._world.counts['second failures in: ' + moment] += 1

    def _approach_catch_up(self) -> None:
        if self._rnd.random() < .5:
            # The storage is still sick, so its catch-up takes a while.
            self._commands.give(SetBypassSlow(False))
            self._wait(self._rnd.choice([.01, 1, 3]) * self._rnd.random())
            return
        self._sickness.cure()
        self._wait(2 * VERDICT, lambda: self._sim.running() and not self._is_bypassed())
        # The copy is only seconds behind, so its catch-up takes few events.
        last = self._world.scheduler.count + self._rnd.randrange(CATCH_UP)
        self._wait(1, lambda: self._world.scheduler.count >= last)

    def _meddle(self) -> None:
        """In some runs, change the primary or the table during the bypass."""
        self._wait(self._rnd.uniform(0, 5))
        chance = self._rnd.random()
        if chance < .2:
            self._fail_over()
        elif chance < .4 and not self._sim.policies.rebuild_after:
            leaving = self._rnd.choice([self._sick, self._other_storage()])
            if self._commands.give(Tweak((leaving,), False)) is None:
                self._world.counts['tweaks during a bypass'] += 1

    def lose_machine(self) -> bool:
        """Strike, once all other faults have ended.  Return whether the run can continue."""
        self.failure.strike()
        self._world.run_for(self._rnd.choice([0, 1, 6]))
        self._sickness.cure()
        return self.failure.recover()

    # -- relapse --------------------------------------------------------------------------------
    def _relapse(self) -> None:
        self._oracles.missing_copies.relapsing = self._sick
        self._sickness.relapse(self._sick_machine.name, self._rnd.choice([.5, 2]))
        for _ in range(self._rnd.choice([0, 0, 1, 2])):
            self._world.scheduler.after(self._rnd.uniform(5, RELAPSES - 20), self._fail_over)
        self._world.run_for(RELAPSES, lambda: bool(self._world.violations))
        self._oracles.missing_copies.relapsing = None

    # -- planned work ---------------------------------------------------------------------------
    def _announce_work(self) -> None:
        is_first = self._rnd.random() < .5
        if not is_first:
            if not self._await_bypass():
                return
            self._wait(self._rnd.uniform(0, 5))
        id = self._other_storage()
        # Otherwise a drain is over before any verdict, or the rebuilds' oracle blames the policy.
        may_drain = not is_first and not self._sim.policies.rebuild_after
        begin: object
        end: object
        if may_drain and self._rnd.random() < .5:
            begin = Retire((id,), cancel=False, drained=True)
            end = Retire((id,), cancel=True)
        else:
            begin = SetMaintenance(id, 60)
            end = SetMaintenance(id, 0)
        failure = self._commands.give(begin)
        if is_first and failure is None:
            self._world.counts['sickness during planned work'] += 1
            self._fall_sick()
        self._wait(20 if is_first else 10)
        self._sickness.cure()
        self._faults.end()
        self._commands.insist(end)

    def _stop_a_storage(self) -> None:
        if not self._await_bypass():
            return
        self._faults.end()              # they would excuse a site that is down
        self._wait(self._rnd.uniform(0, 8))
        if not self._poll(10, self._is_only_problem):
            return
        chance = self._rnd.random()
        if chance < .25:
            stop_bypassed_storage(self._sim, self._sick_machine)
            return
        can_catch_up = chance < .8
        if can_catch_up:
            self._sickness.cure()
        machine = storage_machines(self._sim)[self._other_storage()]
        stop_other_storage(self._sim, machine, can_catch_up)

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

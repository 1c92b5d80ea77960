"""At the floor, or on the way back from it, one disk is lost forever.

Invariant: the survivors start, by force at worst, and have every acknowledged commit.
"""
from collections.abc import Iterator
from random import Random
from typing import Any

from ..cluster.ids import term_of
from ..protocol.packets import DropStorage, ForceStart
from ..protocol.types import MAX_TID
from .commands import Commands
from .history import was_removed

NOTICE = 15.0                   # seconds in which the survivors find each other after the cure
WITH_MASTER = .3                # of the lost machines have a master too, if there are several


class LostDisk:

    def __init__(self, sim: Any, rnd: Random, commands: Commands, victim: str) -> None:
        self._sim, self._world, self._rnd = sim, sim.world, rnd
        self._commands = commands
        self._victim = victim           # id of the storage
        self._machine = sim.storage_machines()[victim]
        self._last_heard = 0            # the highest tid that a client knew of before the force

    def strike(self) -> None:
        """Lose the machine.  No other fault may follow."""
        sim = self._sim
        names = [self._machine.name]
        if len(sim.master_names) > 2 and self._rnd.random() < WITH_MASTER:
            names.append(self._rnd.choice(sim.master_names))
        is_silent = self._rnd.random() < .5
        for name in names:
            self._world.trace.note('FAULT %s is lost forever' % name)
            self._world.kill(name, 'it is lost', is_silent)
            self._world.machines[name].detained = True
            self._world.machines[name].permanent = False
        self._world.counts['fault: lost disk'] += 1

    def recover(self) -> None:
        """Do what the operator would."""
        world = self._world
        if world.run_for(NOTICE, self._goes_on):
            world.counts['lost disks: the cluster went on'] += 1
        else:
            self._last_heard = max(filter(None, self._sim.history.told()))
            failure = self._commands.insist(ForceStart())
            if failure is not None and not self._goes_on():
                world.violation('only %s is lost, and the others do not start: %s'
                                % (self._victim, failure))
                return
            world.counts['lost disks: forced start'] += 1
        for complaint in self.complaints():
            world.violation(complaint)
        self._drop_victim()

    def _goes_on(self) -> bool:
        primary = self._sim.primary()
        return primary is not None and self._victim not in primary.tables.in_force.readers()

    def complaints(self) -> Iterator[str]:
        """The other oracles excuse whatever a forced start has removed."""
        cuts = self._world.in_force.cuts
        for attempt in self._sim.history.attempts:
            term = attempt.term if attempt.ttid is None else term_of(attempt.ttid)
            if attempt.told is not None and was_removed(cuts, attempt.tid, term):
                yield 'only %s is lost, and the forced start has removed %s' % (
                    self._victim, attempt)

    def widen_cuts(self, past: Any) -> None:
        """Let the oracles know of all that the forced start has removed.  Its cut ends at the last
        tid that the survivors knew of, and readers may have seen a later, unacknowledged one."""
        acknowledged = [attempt.tid for attempt in self._sim.history.attempts
                        if attempt.told is not None]
        last_kept = max([tid for tid in [*past.transactions, *acknowledged]
                         if tid <= self._last_heard], default=0)
        past.cuts = tuple(cut._replace(tid=last_kept, last=self._last_heard) if cut.tid == MAX_TID
                          else cut._replace(last=max(cut.last, self._last_heard))
                          for cut in past.cuts)

    def _drop_victim(self) -> None:
        """Let the cluster and the later phases of the run do without the lost storage."""
        sim = self._sim
        self._world.dropped.add(self._victim)
        failure = self._commands.insist(DropStorage(self._victim))
        if failure is not None:
            self._world.violation('the lost %s cannot be dropped: %s' % (self._victim, failure))
        sim.storage_names.remove(self._machine.name)
        # The oracles need the metadata of pruned transactions, which only this disk may have seen.
        self._world.machines[sim.storage_names[0]].disk.pruned |= self._machine.disk.pruned

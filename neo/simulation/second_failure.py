"""During a bypass, or the catch-up after it, another machine is lost forever.

Invariant: the survivors start, by force at worst, and lose only the commits that the bypassed copy
had not replicated.  The rest of the run then judges what remains, as after a truncation.
"""
from random import Random
from typing import Any

from ..cluster.table.partition_table import PartitionTable
from ..cluster.table.stored import of_stored
from ..protocol.packets import DropStorage, ForceStart
from ..protocol.types import MAX_TID
from .bypass_watch import storage_machines
from .commands import Commands
from .set_aside import SetAside

NOTICE = 15.0                   # seconds in which the survivors find each other after the cure
WITH_MASTER = .3                # of the lost machines have a master too, if there are several


class SecondFailure:

    def __init__(self, sim: Any, rnd: Random, set_aside: SetAside, commands: Commands) -> None:
        self._sim, self._world, self._rnd = sim, sim.world, rnd
        self._set_aside, self._commands = set_aside, commands
        self.victim = ''                # id of the storage
        self._survivors: list[str] = []
        self._last_heard = 0            # the highest tid that a client knew of before the force

    def choose_victim(self, lowest: int) -> bool:
        """Choose a storage whose loss the cluster must survive now, and return whether there is
        one.  The workloads need the commits up to the tid `lowest`."""
        primary = self._sim.primary()
        if primary is None:
            return False
        tables = primary.tables.in_force, primary.tables.newest
        aside = {id for _, id in self._set_aside.copies}
        ids = storage_machines(self._sim).keys()
        promises = {id: self._set_aside.promise(tables, ids - {id}) or 0
                    for id in tables[0].readers() if id not in aside}
        # The loss of a storage that shares no partition with the bypassed one proves little.
        candidates = [id for id, kept in promises.items() if lowest <= kept < MAX_TID]
        if primary.announcements.bypassed and set(promises.values()) == {MAX_TID}:
            candidates = list(promises)         # there is a third copy, or a rebuilt one
        if candidates:
            self.victim = self._rnd.choice(candidates)
        return bool(candidates)

    def strike(self) -> None:
        """Lose the machine.  No other fault may follow."""
        sim = self._sim
        machines = storage_machines(sim)
        names = [machines.pop(self.victim).name]
        self._survivors = list(machines)
        if len(sim.master_names) > 2 and self._rnd.random() < WITH_MASTER:
            names.append(self._rnd.choice(sim.master_names))
        is_silent = self._rnd.random() < .5
        for name in names:
            self._world.trace.note('FAULT %s is lost forever' % name)
            self._world.kill(name, 'it is lost', is_silent)
            self._world.machines[name].detained = True
            self._world.machines[name].permanent = False
        self._world.counts['fault: second failure'] += 1
        self._set_aside.read_disks(may_crash=False)

    def recover(self) -> bool:
        """Do what the operator would, and check the loss.  Return whether the cluster runs."""
        if self._world.run_for(NOTICE, self._goes_on):
            self._world.counts['second failures: the cluster went on'] += 1
        elif not self._force():
            return False
        self._drop_victim()
        return True

    def _goes_on(self) -> bool:
        primary = self._sim.primary()
        return primary is not None and self.victim not in primary.tables.in_force.readers()

    def _force(self) -> bool:
        world = self._world
        # A person's pack, or an earlier fault, may have taken effect only after the loss.
        kept = self._set_aside.promise([self._newest_table()], self._survivors)
        if kept is None:
            world.counts['second failures: excused afterwards'] += 1
            return False
        acknowledged = [attempt.tid for attempt in self._sim.history.attempts
                        if attempt.told is not None]
        self._last_heard = max(filter(None, self._sim.history.told()))
        failure = self._commands.insist(ForceStart())
        if failure is not None:
            world.violation('%s is lost, and the bypassed copy does not replace it: %s'
                            % (self.victim, failure))
            return False
        world.counts['second failures: forced start'] += 1
        last = min([cut.tid for cut in world.in_force.cuts], default=MAX_TID)
        lost = [tid for tid in acknowledged if tid > last]
        world.counts['commits lost by a forced start'] += len(lost)
        if lost and min(lost) <= kept:
            world.violation('the forced start has removed %d, although the bypassed copy had'
                            ' everything up to %d' % (min(lost), kept))
        return True

    def widen_cuts(self, past: Any) -> None:
        """Let the oracles know of all that the forced start has removed.  Its cut ends at the last
        tid that the survivors knew of, and clients may have heard of later ones."""
        past.cuts = tuple(cut._replace(last=max(cut.last, self._last_heard)) for cut in past.cuts)

    def _newest_table(self) -> PartitionTable:
        """Return the table from which the survivors start: it need not have been committed."""
        tables = [self._world.in_force]
        machines = storage_machines(self._sim)
        for id in self._survivors:
            with machines[id].disk.unobserved() as engine:
                if stored := of_stored(engine.get('table')):
                    tables.append(PartitionTable.unpack(stored))
        newest: PartitionTable = max(tables, key=lambda table: table.key)
        return newest

    def _drop_victim(self) -> None:
        """Let the cluster and the later phases of the run do without the lost storage."""
        sim = self._sim
        self._world.dropped.add(self.victim)
        failure = self._commands.insist(DropStorage(self.victim))
        if failure is not None:
            self._world.violation('the lost %s cannot be dropped: %s' % (self.victim, failure))
        machines = storage_machines(sim)
        lost = machines[self.victim]
        self._set_aside.copies.clear()
        sim.storage_names.remove(lost.name)
        # The oracles need the metadata of pruned transactions, which only this disk may have seen.
        machines[self._survivors[0]].disk.pruned |= lost.disk.pruned

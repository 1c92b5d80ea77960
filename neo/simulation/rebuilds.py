"""Runs with a short `rebuild-after`: maintenance is announced, disks are swapped for empty ones and
back, and an oracle compares each automatic change with doing nothing."""
from collections.abc import Collection, Iterator
from random import Random
from typing import Any

from ..cluster.table.partition_table import PartitionTable
from ..ctl.node import Ctl
from ..protocol.packets import SetMaintenance
from .disk import Disk, RealDisk

PERIODS = 1, 1, 2, 4            # of rebuild-after, in seconds
LOOK = .2                       # seconds between two looks at a storage whose disk is to be swapped


class Swaps:
    """Gives a machine an empty disk, or one that it had before, as a lost mount does."""

    def __init__(self, sim: Any, rnd: Random) -> None:
        self.sim, self.rnd = sim, rnd
        self.hidden: dict[str, list[Disk]] = {}     # by machine; the last one was hidden last

    def is_needed(self, name: str) -> bool:
        """Return whether the cluster may be unable to start without this machine's disk."""
        primary = self.sim.primary()
        return (primary is None or bool(primary.tables.pending)
                or primary.tables.in_force.key < self.sim.world.in_force.key
                or self.sim.world.machines[name].disk.id() in primary.tables.readers())

    def swap(self, name: str, back: bool = False) -> None:
        """Swap the disk of a machine on which no storage runs."""
        machine, hidden = self.sim.world.machines[name], self.hidden.setdefault(name, [])
        disk = hidden.pop() if back and hidden else Disk(Random(self.rnd.random()))
        disk.pruned = machine.disk.pruned       # the oracles' notes outlive the disk
        hidden.append(machine.disk)
        machine.disk = disk
        disk.full = False
        self.sim.world.counts['fault: swapped disk'] += 1
        self.sim.world.trace.note('FAULT %s has the disk of %s' % (name, disk.id() or 'nobody'))


class Rebuilds:
    """`is_alone`: no operator moves partitions.  With `swaps`, disks are swapped too."""

    def __init__(self, sim: Any, rnd: Random, period: int | None = None, is_alone: bool = True,
                 swaps: bool = False) -> None:
        self.sim, self.rnd, self.is_alone = sim, rnd, is_alone
        self.period = period or rnd.choice(PERIODS)
        self.swaps = Swaps(sim, rnd)
        self.active = False
        self.once_bypassed: Collection[str] = ()    # ids: their stand-ins stay for a day
        self._kinds = [self._announce, self._take_away, *[self._swap_disk] * (2 * swaps)]
        self._name = 'O5' + sim.storage_names[0].removeprefix('S1')     # one for each site
        self._request: SetMaintenance | None = None
        sim.policies = sim.policies._replace(rebuild_after=self.period)
        sim.world.table_oracles.append(self._complaints)
        sim.add_operator(self._name, lambda machine, rnd: Ctl(rnd, sim.admin, self._request),
                         lambda process: None)

    # -- faults ---------------------------------------------------------------------------------
    def begin(self) -> None:
        self.active = True
        self._later(self._strike)

    def end(self) -> None:
        self.active = False

    def _later(self, function: Any, *arguments: Any, seconds: float | None = None) -> None:
        def call() -> None:
            if self.active:
                function(*arguments)
        self.sim.world.scheduler.after(
            seconds or self.rnd.expovariate(1 / (1.5 * self.period)), call)

    def _strike(self) -> None:
        name = self.rnd.choice(self.sim.storage_names)
        if not self.sim.world.machines[name].detained:
            self.rnd.choice(self._kinds)(name)
        self._later(self._strike)

    def _announce(self, name: str) -> None:
        self._request = SetMaintenance(self.rnd.choice([name, name.lower(), 'M1']),
                                       self.rnd.choice([0, 1, 3]))
        self.sim.world.start(self._name)

    def _detain(self, name: str) -> None:
        self.sim.world.kill(name, 'it stays away')
        self.sim.world.machines[name].detained = True

    def _release(self, name: str) -> None:
        self.sim.world.machines[name].detained = False
        self.sim.world.start(name)

    def _take_away(self, name: str) -> None:
        self._detain(name)
        self._later(self._release, name)

    def _swap_disk(self, name: str) -> None:
        self._detain(name)
        self._later(self._swap_if_spare, name, seconds=LOOK)

    def _swap_if_spare(self, name: str) -> None:
        if not self.swaps.is_needed(name):
            self.swaps.swap(name, back=self.rnd.random() < .6)
        self._release(name)

    # -- oracles --------------------------------------------------------------------------------
    def unfinished(self, master: Any) -> Any:
        """Return what must not remain once all machines run, if anything does."""
        table = master.tables.newest
        absent = [id for id in master.members.added() if id not in master.members.storages]
        surplus = [cell for cell in table.rebuild.stand_ins
                   if table.rows[cell.row].keys().isdisjoint(self.once_bypassed)]
        return (surplus or table.rebuild.replacements) and table.rebuild or table.maintenance or (
            self.swaps.hidden and absent)

    def _complaints(self, before: PartitionTable, after: Any) -> Iterator[str]:
        """Doing nothing would have kept the operator's cells.  So only stand-ins and replaced
        cells may go, only if enough copies remain, and never with the last intact record."""
        if after is None or after.term != before.term or before.cuts != after.cuts:
            return
        counts, replaced = self.sim.world.counts, dict(before.rebuild.replacements)
        counts['rebuilt copies'] += len({*after.rebuild.stand_ins} - {*before.rebuild.stand_ins})
        for partition, cells in enumerate(before.rows):
            for id in sorted(cells.keys() - after.rows[partition].keys() - self.sim.world.dropped):
                is_automatic = id in replaced or (partition, id) in before.rebuild.stand_ins
                copies = set(after.readable[partition])
                if after.ptid > before.ptid + 1:    # a second table may have outdated another copy
                    copies |= after.rows[partition].keys() & before.readable[partition]
                # A drop can make a stand-in permanent while it is being handed over.
                may_go = is_automatic or self.sim.world.dropped
                if self.is_alone and not (may_go and len(copies) > after.replicas):
                    yield 'partition %d of %s without a command: %s, then %s' % (
                        partition, id, before, after)
                if is_automatic:
                    counts['copies removed automatically'] += 1
                    yield from self._lost_records(after, partition, id)

    def _lost_records(self, table: PartitionTable, partition: int, id: str) -> Iterator[str]:
        machines = [self.sim.world.machines[name] for name in self.sim.storage_names]
        disks = {disk.id(): disk for disk in [*[machine.disk for machine in machines], *[
            disk for hidden in self.swaps.hidden.values() for disk in hidden]]
            if not isinstance(disk, RealDisk)}
        others = [disks[other] for other in table.rows[partition] if other in disks]
        packed = max(table.packed, table.last_pack.collected)       # older records may be gone
        for attempt in self.sim.history.attempts if id in disks else ():
            for oid in (*attempt.writes, *attempt.chunks) if attempt.told is not None else ():
                place = attempt.tid, oid
                if (table.placement.of_oid(oid) == partition and disks[id].can_break(*place)
                        and attempt.tid > packed and not table.cuts
                        and not any(disk.can_break(*place) for disk in others)):
                    yield 'the last intact copy of object %d of %d, on %s' % (oid, attempt.tid, id)

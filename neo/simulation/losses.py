"""Disks that silently lose a record, when the operator knows that another copy is correct.

Once a table names the reference copy (`neoctl check PARTITION:STORAGE`), another copy of that
partition loses a record that the reference has.  The cluster must eventually restore the record to
all copies, whatever moves, dies or is corrupted meanwhile.

A loss may be forgotten: checks do not wait for a storage that is down, a new primary does not know
which copies were not compared, and a comparison may have passed the record before it was lost.  The
simulation then restores the record at the end.  After that, later checks must find a forgotten
loss, as long as a copy has the record.
"""
from collections.abc import Collection
from random import Random
from typing import Any

from ..cluster.table.floor import below_floor, floor_of
from ..cluster.table.partition_table import PartitionTable
from ..master.node import Master
from ..protocol.types import CellState, Dispute
from .calm import Calm
from .checks import Checks
from .workloads import Keepsakes

CHANCE = .7                     # for each partition with a reference copy


class Loss:

    def __init__(self, partition: int, place: tuple[int, int], record: Any,
                 cells: Collection[str]) -> None:
        self.row, self.place, self.record = partition, place, record
        self.cells = set(cells)         # ids of storages that may have copied from the wrong one …
        self.condemned: set[str] = set()        # … and of those that know that they are wrong


class Losses:

    def __init__(self, sim: Any, rnd: Random, checks: Checks) -> None:
        self.sim, self.rnd, self.checks = sim, rnd, checks
        self.active = False
        self.calm: Calm | None = None           # of a run that judges the speed of transactions
        self._is_below_floor = False
        self._open: dict[int, Loss] = {}        # by partition: losses with a dispute in the table
        self._over: list[Loss] = []             # the others …
        self._forgotten: list[Loss] = []        # … and those of them that the cluster forgot
        sim.world.intact = False
        sim.world.on_table = self._table_in_force
        checks.is_right = self._is_right

    def begin(self) -> None:
        self.active = True

    def end(self) -> None:
        self.active = False
        self.put_back()

    # -- what becomes of them -------------------------------------------------------------------
    def _table_in_force(self, master: Master) -> None:
        table = master.tables.base
        self._excuse_waits(table)
        named = {dispute.row: dispute for dispute in table.disputes}
        for partition, loss in list(self._open.items()):
            cells = table.rows[partition]
            loss.condemned.update(id for id in cells if cells[id] == CellState.CORRUPTED)
            if partition in named:
                loss.cells.update(cells)
            else:
                self._close(partition, [id for id in loss.cells - loss.condemned if id in cells])
        if self.active:
            for partition, dispute in named.items():
                if (dispute.right is not None and self.checks.named.get(partition) == dispute.right
                        and partition not in self._open and self.rnd.random() < CHANCE):
                    self._lose(master, dispute, dispute.right)
        else:
            self._put_back_last_copies(table)

    def _excuse_waits(self, table: PartitionTable) -> None:
        """Records are also lost in runs that are calm otherwise.  If two copies of a partition are
        found wrong, its commits have to wait until a later table has one of them back."""
        if self._is_below_floor and self.calm is not None:
            self.calm.excuse_waits()
        self._is_below_floor = bool(below_floor(table, floor_of(table, None)))

    def _close(self, partition: int, ids: list[str]) -> None:
        """Close the loss, because the partition no longer has to be compared."""
        loss = self._open.pop(partition)
        self._over.append(loss)
        if self._lacking(loss, ids):
            self._forgotten.append(loss)
            self.sim.world.counts['losses forgotten'] += 1
            self.sim.world.trace.note('FORGOTTEN is the loss of %d at %d' % loss.place[::-1])

    def _lose(self, master: Master, dispute: Dispute, right: str) -> None:
        partition, table = dispute.row, master.tables.base
        places = [place for place in self._places(dispute.last)
                  if table.placement.of_oid(place[1]) == partition and self._has(right, place)]
        there = [id for id in table.readable[partition]
                 if id != right and id in master.members.storages]
        if not places or not there:
            return
        place, id = self.rnd.choice(places), self.rnd.choice(there)
        disk = self._disks()[id]
        record = disk.lose_record(*place) if self._has(id, place) else None
        if record is not None:
            self._open[partition] = Loss(partition, place, record, table.rows[partition])
            self.sim.history.lost.add(place[::-1])
            self.sim.world.counts['fault: lost record'] += 1
            self.sim.world.trace.note('FAULT %s has lost object %d of %d, which %s has' % (
                id, *place[::-1], dispute.right))

    def _places(self, last: int) -> list[tuple[int, int]]:
        """Return the places of records that no client reads, up to that tid."""
        return [(attempt.tid, oid) for attempt in self.sim.history.attempts
                if attempt.kind == Keepsakes.kind and attempt.told is not None
                and attempt.tid <= last for oid in attempt.writes]

    # -- disks ----------------------------------------------------------------------------------
    def _disks(self) -> dict[str, Any]:
        machines = [self.sim.world.machines[name] for name in self.sim.storage_names]
        for machine in machines:
            if machine.process is None:
                machine.disk.opened()       # without what was not committed
        return {machine.disk.id(): machine.disk for machine in machines}

    def _has(self, id: str, place: tuple[int, int]) -> bool:
        disk = self._disks().get(id)
        return disk is not None and bool(disk.can_break(*place))

    def _lacking(self, loss: Loss, ids: Collection[str]) -> list[str]:
        disks = self._disks()
        return [id for id in ids if id in disks and not disks[id].is_there(*loss.place)]

    def _is_right(self, partition: int, id: str) -> bool:
        return not any(self._lacking(loss, [id]) for loss in [*self._open.values(), *self._over]
                       if loss.row == partition)

    def put_back(self) -> None:
        """Restore the records whose loss the cluster has forgotten."""
        for loss in self._forgotten:
            self._restore(loss, self.sim.world.in_force)

    def _put_back_last_copies(self, table: PartitionTable) -> None:
        """Restore the forgotten records that no check can find any more.  A tweak rightly removes a
        surplus copy that was found equal, even if the remaining one has lost a record since."""
        for loss in self._forgotten:
            readable = table.readable[loss.row]
            if len(self._lacking(loss, readable)) == len(readable):
                self._restore(loss, table)

    def _restore(self, loss: Loss, table: PartitionTable) -> None:
        disks = self._disks()
        for id in self._lacking(loss, table.rows[loss.row]):
            disks[id].put_record(loss.record)

    def left(self) -> list[tuple[str, int, int]]:
        """Return `[(storage id, tid, oid)]` for records missing from readable copies."""
        table = self.sim.world.in_force
        return [(id, *loss.place) for loss in [*self._open.values(), *self._over]
                for id in self._lacking(loss, table.readable[loss.row])]

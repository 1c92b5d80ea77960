"""What the copies that a bypass has set aside are still good for, according to their own disks."""
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Any

from ..cluster.table.partition_table import PartitionTable
from ..cluster.table.stored import of_stored
from ..protocol.packets import OrderPack
from ..protocol.types import MAX_TID
from .bypass_watch import storage_machines

MARGIN = 1.0                    # seconds by which the primary may date an absence earlier


@dataclass
class Copy:
    """The cell of a storage that was bypassed, until its partition has a second copy again."""
    # The highest tid up to which its disk has called it complete.  The present value would not
    # do: a pack that passes the copy resets that.
    reached: int = 0
    passed: int = 0             # by a pack that did not have to wait for it


class SetAside:
    """An observer for BypassWatch."""

    def __init__(self, sim: Any) -> None:
        self._sim = sim
        self.copies: dict[tuple[int, str], Copy] = {}   # by partition and storage id
        self._connected: dict[str, float] = {}          # when each storage was last seen
        self._ordered = 0       # the highest tid of a pack that a person has requested
        sim.world.packet_oracles.append(self._on_packet)

    def _on_packet(self, sender: Any, receiver: Any, packet: Any, request_id: int) -> None:
        # The worker of `collect-every` sends the same request, and is no person.
        if type(packet) is OrderPack and sender.name in self._sim.applications:
            self._ordered = max(self._ordered, packet.tid, packet.collected)

    def __call__(self, primary: Any, seconds: float) -> None:
        table = primary.tables.in_force
        bypassed = primary.announcements.bypassed
        for partition, id in list(self.copies):
            is_returning = id in bypassed and id in table.readable[partition]
            if not is_returning and _has_second_copy(table, partition):
                del self.copies[partition, id]
        for id in sorted(bypassed):
            self._add_cells(table, id)
        self._excuse_absences(primary)
        self.read_disks()

    def _add_cells(self, table: PartitionTable, id: str) -> None:
        for partition in table.rows_of(id):
            if id in table.readable[partition]:
                self.copies.setdefault((partition, id), Copy())
            elif not _has_second_copy(table, partition):
                # It was behind already, so the earlier packs are not the fault of the bypass.
                self.copies.setdefault((partition, id), Copy(passed=table.packed))

    def _excuse_absences(self, primary: Any) -> None:
        now = self._sim.world.now
        limit = self._sim.amounts.holds.storage - MARGIN
        for (_, id), copy in self.copies.items():
            if now - self._connected.get(id, now) > limit:
                copy.passed = max(copy.passed, primary.tables.newest.packed)
        self._connected.update(dict.fromkeys(primary.members.storages, now))

    def read_disks(self, may_crash: bool = True) -> None:
        """Note how far the copies reach.  If their storages `may_crash`, only what is durable
        counts."""
        for id in {id for _, id in self.copies}:
            with storage_machines(self._sim)[id].disk.unobserved() as engine:
                if may_crash and engine.changed:
                    continue
                complete = _complete_up_to(engine, id)
            for partition, tid in complete.items():
                if copy := self.copies.get((partition, id)):
                    copy.reached = max(copy.reached, tid)

    def promise(self, tables: Iterable[PartitionTable], survivors: Collection[str]) -> int | None:
        """Return the tid up to which these storages must keep every commit, whichever of these
        tables counts.  Return None if they need not be able to start at all."""
        kept = MAX_TID
        for table in tables:
            for partition, readable in enumerate(table.readable):
                if not any(id in survivors for id in readable):
                    kept = min(kept, max(self._usable(partition, id) for id in survivors))
        return kept or None

    def _usable(self, partition: int, id: str) -> int:
        copy = self.copies.get((partition, id))
        if copy is None or copy.reached < max(copy.passed, self._ordered):
            return 0
        return copy.reached


def _has_second_copy(table: PartitionTable, partition: int) -> bool:
    """With `replicas 0`, a person has given up the second copy."""
    return len(table.readable[partition]) > min(table.replicas, 1)


def _complete_up_to(engine: Any, id: str) -> dict[int, int]:
    """Return, by partition, the tid up to which this database says that it lacks nothing."""
    complete = {partition: tid for tid, partitions in engine.get('cells') or ()
                for partition in partitions}
    stored = of_stored(engine.get('in_force'))
    if stored is None:
        return complete
    # In the first instants it has not heard of the bypass, and takes its cells for readable.
    cells = PartitionTable.unpack(stored).cells_of([id])
    readable = {partition for partition, _ in cells}.difference(complete)
    acknowledged = max([mark.tid for mark in engine.told() if mark.row in readable], default=0)
    certain = min([acknowledged, *[locked.first - 1 for locked in engine.locked()]])
    return complete | dict.fromkeys(readable, certain)

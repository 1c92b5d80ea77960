"""Counts the intact copies of every record, and compares them with doing nothing.

An operator who does nothing keeps the copies that the last fault has left.  The cluster may have
fewer only of what a pack removes, and of what had more copies than configured.
"""
from collections import Counter
from collections.abc import Collection, Iterator
from typing import Any

from .disk import WRONG

Key = tuple[int, int | None]    # tid and oid of a record; no oid: a transaction's metadata


def intact(disk: Any) -> set[Key]:
    """Return what is readable there.  A transaction in doubt is no copy yet: a storage that has
    been left behind drops it, and replicates it if it was committed."""
    engine = disk.engine
    in_doubt = {transaction.tid for transaction in engine._locked.values()}
    keys = [*[(tid, oid) for (oid, tid), record in engine._data.items() if record[1] != WRONG],
            *[(tid, None) for tid in engine._transactions]]
    return {key for key in keys if key[0] not in in_doubt and key not in engine.broken}


def rot(disk: Any, key: Key) -> None:
    if key[1] is None:
        disk.engine.broken.add(key)
    else:
        disk.break_record(*key)


def is_rotten(disk: Any, key: Key) -> bool:
    return bool(key in disk.engine.broken and key[0] in disk.engine._transactions
                if key[1] is None else disk.is_broken(*key))


class Census:

    def __init__(self, sim: Any) -> None:
        self._sim = sim
        self.unmounted: list[Any] = []      # disks that still exist, but that no machine uses
        self.compared = 0                   # how many counts were compared with the baseline
        self._baseline: Counter[Key] = Counter()
        sim.world.table_oracles.append(
            lambda before, after: self.complaints() if before.rows != after.rows else ())

    def _disks(self) -> list[Any]:
        return [self._sim.world.machines[name].disk for name in self._sim.storage_names
                ] + self.unmounted

    def count(self, without: Collection[Any] = ()) -> Counter[Key]:
        """Count the intact copies of all that was acknowledged, in the cells of the table."""
        table, counts = self._sim.world.in_force, Counter[Key]()
        acknowledged = {attempt.tid for attempt in self._sim.history.attempts if attempt.told}
        of_oid, of_tid = table.placement.of_oid, table.placement.of_tid
        for disk in self._disks():
            if disk not in without:
                id = disk.id()
                partitions = {partition for partition, cells in enumerate(table.rows)
                              if id in cells}
                counts.update([(tid, oid) for tid, oid in intact(disk) if tid in acknowledged
                               and (of_tid(tid) if oid is None else of_oid(oid)) in partitions])
        return counts

    def reset(self) -> None:
        """Take the present copies as the baseline: a fault has just destroyed some."""
        self._baseline = self.count()

    def complaints(self) -> Iterator[str]:
        counts, most = self.count(), self._sim.replicas + 1
        self.compared += len(self._baseline)
        fewer = [key for key, count in self._baseline.items() if counts[key] < min(count, most)]
        for key in self._kept(fewer)[:3]:
            yield 'intact copies of (tid, oid) %s: %d are left, but doing nothing keeps %d' % (
                key, counts[key], self._baseline[key])

    def _kept(self, keys: Collection[Key]) -> list[Key]:
        """Return those that no pack may have removed.  Other oracles judge packs exactly."""
        if not keys:
            return []
        table = self._sim.world.in_force
        deleted = {oid for attempt in self._sim.history.attempts
                   for oid, (_, data) in attempt.writes.items() if data is None}
        collected = {oid for attempt in self._sim.history.attempts for oid in attempt.collected}
        oldest: dict[int, int] = {}         # the revision that the last pack keeps
        records = {(tid, oid) for disk in self._disks() for oid, tid in disk.engine._data}
        for tid, oid in records:
            if oldest.get(oid, 0) < tid <= table.packed:
                oldest[oid] = tid

        def stays(tid: int, oid: int) -> bool:
            return oid not in collected and (
                tid > table.packed or oid not in deleted and tid >= oldest.get(oid, 0))
        recorded = {tid for tid, oid in records if stays(tid, oid)}
        return [(tid, oid) for tid, oid in keys if (
            tid > table.pruned or tid in recorded if oid is None else stays(tid, oid))]
